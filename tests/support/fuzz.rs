//! Runs a test of a parser with many seeds: fixed ones, or new ones for `QUORATE_FUZZ_MINUTES` under a limit on memory.
//! `QUORATE_FUZZ_SEED` repeats one.

use std::hash::{BuildHasher as _, RandomState};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, setrlimit};

/// The process ends if it takes more. Its inputs have less than a thousandth of this.
const MEMORY: u64 = 512 << 20;
/// An input that takes longer has made the parser run on.
const LONGEST: Duration = Duration::from_mins(2);

/// Calls `accepts` with at least `rounds` seeds. Some inputs must be accepted and some refused, or the damage tests little.
pub fn fuzz(what: &str, rounds: u64, mut accepts: impl FnMut(u64) -> bool) {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect(name));
    if let Some(seed) = number("QUORATE_FUZZ_SEED") {
        accepts(seed);
        return;
    }
    let minutes = number("QUORATE_FUZZ_MINUTES");
    let first = minutes.map_or(1, |_| RandomState::new().hash_one(()) >> 1);
    if minutes.is_some() {
        println!("{what}: seeds from {first}");
        setrlimit(Resource::Data, Rlimit { current: Some(MEMORY), maximum: Some(MEMORY) }).unwrap();
    }
    let (end, mut done, mut accepted) = (Instant::now() + Duration::from_mins(minutes.unwrap_or(0)), 0, 0);
    while done < rounds || Instant::now() < end {
        let (seed, begun) = (first + done, Instant::now());
        let verdict =
            catch_unwind(AssertUnwindSafe(|| accepts(seed))).ok().filter(|_| begun.elapsed() < LONGEST);
        accepted += u64::from(verdict.unwrap_or_else(|| panic!("QUORATE_FUZZ_SEED={seed} fails")));
        done += 1;
    }
    println!("measured: {done} damaged {what}, of which {accepted} were accepted");
    assert!(accepted > done / 20 && done - accepted > done / 5, "{accepted} of {done} were accepted");
}
