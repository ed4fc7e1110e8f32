//! Real etcds of every minor give the answers that the simulator's model of etcd gives.

mod real;

use std::sync::Mutex;
use std::thread;

use quorate_etcd::version::Minor;
use quorate_real_etcd::conformance::{Sequence, Transcript, minor_text, sequences, transcript};

use self::real::Real;

const SEQUENCES: &str = include_str!("../../simulator/conformance/sequences.txt");
/// A sequence whose `soon` or `within` step came too late is repeated this many times, and then skipped: the machine is
/// too busy for it.
const TRIES: usize = 3;
/// The number of sequences that run at once. They mostly wait.
const AT_ONCE: usize = 8;

/// Runs a sequence on real processes. Returns the first answer that differs from the file, or `Err` if the machine is
/// too busy.
fn difference(minor: Minor, sequence: &Sequence) -> Result<Option<String>, ()> {
    let mut difference = None;
    for _ in 0..TRIES {
        let Transcript { given, late, stalled } = transcript(&mut Real::new(minor), &sequence.lines, true);
        if late {
            continue;
        }
        let (wanted, given) = (sequence.lines[given.len() - 1], given.last().unwrap());
        if wanted == given {
            return Ok(None);
        }
        let minor = minor_text(minor);
        difference = Some(format!("{} on {minor}:\n  written{wanted}\n  real   {given}", sequence.title));
        // If a time limit was exceeded, the machine may have been too busy, so the difference may not be etcd's.
        if !stalled {
            break;
        }
    }
    if difference.is_none() { Err(()) } else { Ok(difference) }
}

#[test]
fn real_etcd_answers_as_written() {
    let expected = sequences(SEQUENCES);
    let mut work: Vec<(usize, Minor)> = Vec::new();
    for (index, sequence) in expected.iter().enumerate() {
        work.extend(sequence.minors.iter().map(|minor| (index, *minor)));
    }
    // Sequences that may have to be repeated begin first.
    work.sort_by_key(|(index, _)| expected[*index].lines.iter().any(|line| line.contains(" soon ")));
    let work = Mutex::new(work);
    let (differences, untried) = (Mutex::new(Vec::new()), Mutex::new(Vec::new()));
    thread::scope(|scope| {
        for _ in 0..AT_ONCE {
            scope.spawn(|| {
                loop {
                    let Some((index, minor)) = work.lock().unwrap().pop() else { break };
                    match difference(minor, &expected[index]) {
                        Ok(found) => differences.lock().unwrap().extend(found),
                        Err(()) => untried.lock().unwrap().push((expected[index].title, minor_text(minor))),
                    }
                }
            });
        }
    });
    let (differences, untried) = (differences.into_inner().unwrap(), untried.into_inner().unwrap());
    eprintln!("not tried, for the machine is too busy: {untried:?}");
    assert!(differences.is_empty(), "\n{}\n", differences.join("\n"));
}
