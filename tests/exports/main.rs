//! `cargo exports`: fails if the library `quorate` no longer exports what `released.txt` lists.
//!
//! cargo-semver-checks cannot do this: it skips what is `doc(hidden)` or re-exported from another crate, which is all of
//! this library.

#![expect(clippy::print_stdout, reason = "a command-line tool prints its result")]

mod crates;
mod listing;
mod signature;
#[cfg(test)]
mod tests;

use std::env;
use std::path::Path;

use anyhow::{Result, bail, ensure};

use crate::crates::Crates;
use crate::listing::Listing;

fn main() -> Result<()> {
    match env::args().skip(1).collect::<Vec<_>>().as_slice() {
        [] => check(),
        [command, checkout] if command == "list" => {
            print!("{}", Listing::of(&Crates::document(Path::new(checkout))?, None)?);
            Ok(())
        }
        _ => bail!("usage: cargo exports [list CHECKOUT]"),
    }
}

fn check() -> Result<()> {
    let released = Listing::parse(include_str!("released.txt"));
    ensure!(released.len() > 0, "released.txt is empty");
    let crates = Crates::document(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."))?;
    let breaks = released.breaks(&Listing::of(&crates, Some(&released))?);
    if !breaks.is_empty() {
        bail!(
            "programs that use the released library would no longer compile:\n\n{}\nSee \"Change the library\" in docs/reference/library.md.",
            breaks.concat()
        );
    }
    println!("all {} paths of the released library are unchanged", released.len());
    Ok(())
}
