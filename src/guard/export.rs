//! Writes the database of a volume's former member to standard output, for `kubectl quorate old-data`. It only reads.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use crate::config::DATA;
use crate::volume::newest_set_aside_data;

/// Which data of a volume are meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Data {
    /// Those that were put aside last, when a new member got the volume.
    SetAside,
    /// Those with which etcd ran last. The volume's member must have left.
    Last,
}

pub fn export(volume: &Path, data: Data, output: &mut impl Write) -> io::Result<()> {
    let directory = match data {
        Data::SetAside => newest_set_aside_data(volume).map_err(io::Error::other)?,
        Data::Last => Some(DATA.to_owned()),
    };
    let directory = directory.ok_or_else(|| {
        io::Error::other(
            "it has no old data: no member was rebuilt on it, the data have expired, or there was no space to keep them",
        )
    })?;
    let database = Path::new(&directory).join("member/snap/db");
    let mut file = File::open(volume.join(&database))
        .map_err(|error| io::Error::other(format!("{}: {error}", database.display())))?;
    io::copy(&mut file, output)?;
    output.flush()
}
