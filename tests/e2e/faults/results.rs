//! The results of the fault matrix, in a file that `cargo faults` names. Each result is written as soon as it is known, and a
//! fault that has passed is not run again.
//!
//! A result has the outcome, the seconds from the end of the fault until all members vote again or the refusal is reported, and
//! then named figures.

use std::collections::BTreeMap;
use std::fs;

use super::matrix::{BASELINES, COLUMNS, Column};
use super::{FAULTS, Fault};

/// The beginning of a failed result, whose fault must be run again.
const FAILED: &str = "failed";

/// The results, by the descriptions of fault and column.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Results {
    cells: BTreeMap<(&'static str, &'static str), String>,
}

fn file() -> String {
    std::env::var("QUORATE_FAULTS_RESULTS").expect("`cargo faults` sets QUORATE_FAULTS_RESULTS")
}

impl Results {
    pub(super) fn read() -> Self {
        Self::parse(&fs::read_to_string(file()).unwrap_or_default())
    }

    pub(super) fn is_done(&self, fault: Fault, column: &Column) -> bool {
        let text = self.cells.get(&(fault.words(), column.words));
        text.is_some_and(|text| !text.is_empty() && !text.starts_with(FAILED))
    }

    pub(super) fn write(&mut self, fault: Fault, column: &Column, outcome: Result<String, String>) {
        self.record(fault, column, outcome);
        // In place, so that the file stays the user's.
        fs::write(file(), self.data()).unwrap();
    }

    fn record(&mut self, fault: Fault, column: &Column, outcome: Result<String, String>) {
        let text = outcome
            .unwrap_or_else(|why| format!("{FAILED}; {:.300}", why.lines().next().unwrap_or_default()));
        self.cells.insert((fault.words(), column.words), text.replace('\t', " "));
    }

    fn parse(data: &str) -> Self {
        let cell = |line: &str| {
            let (fault, rest) = line.split_once('\t')?;
            let (column, result) = rest.split_once('\t')?;
            let fault = FAULTS.iter().find(|known| known.words() == fault)?;
            let column = COLUMNS.iter().chain(BASELINES).find(|known| known.words == column)?;
            Some(((fault.words(), column.words), result.to_owned()))
        };
        Self { cells: data.lines().filter_map(cell).collect() }
    }

    fn data(&self) -> String {
        let mut text = format!("fault\tcluster\tresult, as of {}\n", jiff::Timestamp::now().strftime("%F"));
        for ((fault, column), result) in &self.cells {
            text += &format!("{fault}\t{column}\t{result}\n");
        }
        text
    }
}

#[test]
fn written_results_are_read_back_unchanged() {
    let mut results = Results::default();
    for (number, &fault) in FAULTS.iter().enumerate().filter(|(number, _)| number % 3 > 0) {
        for column in COLUMNS.iter().chain(BASELINES).filter(|column| column.has(fault)) {
            results.record(fault, column, Ok(format!("replaced; {number} s")));
        }
    }
    assert!(results.cells.len() > 50, "{}", results.cells.len());
    results.record(Fault::VolumeWiped, &COLUMNS[0], Err("a |\tb\nc".to_owned()));
    assert_eq!(Results::parse(&results.data()), results);
    assert!(!results.is_done(Fault::VolumeWiped, &COLUMNS[0]));
    assert_eq!(results.data().matches("\tfailed; ").count(), 1);
}

#[test]
fn the_manual_lists_every_fault_of_three_members() {
    let manual =
        fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/contributing/fault-matrix.md"))
            .unwrap();
    let first_cells = manual.lines().filter_map(|line| Some(line.strip_prefix("| ")?.split_once(" | ")?.0));
    let listed: Vec<&str> = first_cells.filter(|cell| *cell != "fault").collect();
    let faults = FAULTS.iter().filter(|fault| COLUMNS[1].has(**fault));
    assert_eq!(listed, faults.map(|fault| fault.words()).collect::<Vec<_>>());
}
