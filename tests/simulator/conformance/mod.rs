//! Runs the sequences of `sequences.txt` against the model of etcd. `tests/etcd/conformance` runs them against real
//! processes of every minor. The file holds each step with its answer, and both must give exactly that answer.

mod modelled;

use std::collections::BTreeMap;

use expect_test::expect_file;
use quorate_real_etcd::conformance::{minor_text, sequences, transcript};

use self::modelled::Modelled;

const SEQUENCES: &str = include_str!("sequences.txt");

/// The text of the file with these answers.
fn written(transcripts: &BTreeMap<&str, Vec<String>>) -> String {
    let mut lines = Vec::new();
    let mut answers = [].iter();
    for line in SEQUENCES.lines() {
        if let Some(title) = line.strip_prefix("## ") {
            answers = transcripts.get(title).map_or([].iter(), |transcript| transcript.iter());
        }
        match line.strip_prefix("    ") {
            Some(step) => lines.push(answers.next().cloned().unwrap_or_else(|| format!("    {step}"))),
            None => lines.push(line.to_owned()),
        }
    }
    lines.join("\n") + "\n"
}

#[test]
fn the_model_answers_as_written() {
    let mut differences = Vec::new();
    let mut transcripts = BTreeMap::new();
    for sequence in sequences(SEQUENCES) {
        for minor in &sequence.minors {
            let answers = transcript(&mut Modelled::new(*minor), &sequence.lines, false).given;
            let first = transcripts.entry(sequence.title).or_insert_with(|| answers.clone());
            if *first != answers {
                differences.push(format!("{} on {}: {answers:#?}", sequence.title, minor_text(*minor)));
            }
        }
    }
    assert!(differences.is_empty(), "the minors differ: {}", differences.join("\n"));
    expect_file!["sequences.txt"].assert_eq(&written(&transcripts));
}
