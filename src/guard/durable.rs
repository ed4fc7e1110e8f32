//! Writes small files that survive a crash intact: temporary file, fsync, rename, fsync of the directory.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Far above the size of the guard's own files. A larger file is not one of them, and is not read into memory.
const MAX_FILE_BYTES: u64 = 64 * 1024;

/// Result of reading one of the guard's own files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Found<T> {
    /// The file does not exist.
    Nothing,
    /// The file exists, but has an invalid format.
    Unreadable(String),
    Value(T),
}

/// Reads a file. Only "not found" counts as missing; all other errors are returned.
pub fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Found<T>> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Found::Nothing),
        Err(error) => return Err(error),
    };
    let mut bytes = Vec::new();
    file.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
    Ok(match serde_json::from_slice(&bytes) {
        Ok(value) => Found::Value(value),
        Err(error) => Found::Unreadable(error.to_string()),
    })
}

/// Writes and syncs the temporary file.
pub(crate) fn write_temporary(path: &Path, value: &impl Serialize) -> io::Result<()> {
    let mut file = File::create(path.with_extension("tmp"))?;
    file.write_all(&serde_json::to_vec(value)?)?;
    file.sync_all()
}

/// Renames the temporary file to its final name.
pub(crate) fn rename_temporary(path: &Path) -> io::Result<()> {
    fs::rename(path.with_extension("tmp"), path)
}

/// Makes file names in a directory durable.
pub(crate) fn sync_directory(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

/// Writes the temporary file, renames it, and syncs the directory.
pub fn replace_atomically(directory: &Path, name: &str, value: &impl Serialize) -> io::Result<()> {
    let path = directory.join(name);
    write_temporary(&path, value)?;
    rename_temporary(&path)?;
    sync_directory(directory)
}
