//! The steps of a run: the checks in each, its duration, and how busy the processors were.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

use crate::process::run;
use crate::programs::checkout;

/// A line of a test's output with this beginning is printed in the report even if the test passes.
const MEASURED: &str = "measured: ";

#[derive(Serialize, Deserialize)]
pub(crate) struct Tally {
    #[serde(skip, default = "Instant::now")]
    begun: Instant,
    steps: Vec<Step>,
    /// The measurements of the tests.
    pub(crate) measured: Vec<String>,
    /// The names of failed checks.
    pub(crate) failures: Vec<String>,
    /// The names of the tests that have passed, also in a step that was stopped.
    pub(crate) successes: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct Step {
    name: String,
    /// The time from the beginning of the run to the beginning of the step.
    after: Duration,
    time: Duration,
    /// `None`: not measured.
    load: Option<Load>,
    passed: u64,
    failed: u64,
}

/// The state at the beginning of a step.
pub(crate) struct Beginning {
    at: Instant,
    processors: Option<Processors>,
}

impl Beginning {
    pub(crate) fn now() -> Self {
        Self { at: Instant::now(), processors: Processors::read() }
    }
}

/// The time of all processors together since the machine was started, in ticks.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Processors {
    count: u32,
    worked: u32,
    /// Time in which a process wanted to run, but the host of this virtual machine used the processor for others.
    withheld: u32,
    all: u32,
}

/// The average number of busy processors, and of those that the host withheld.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct Load {
    busy: f64,
    withheld: f64,
}

impl Processors {
    fn read() -> Option<Self> {
        Self::parse(&fs::read_to_string("/proc/stat").ok()?)
    }

    fn parse(text: &str) -> Option<Self> {
        let count = text.lines().filter(|line| line.starts_with("cpu")).count().checked_sub(1)?;
        // user, nice, system, idle, iowait, irq, softirq, steal. The fields after these are included in user already.
        let ticks = text.lines().next()?.split_whitespace().skip(1).take(8);
        let ticks: Vec<u64> = ticks.map(|field| field.parse().ok()).collect::<Option<_>>()?;
        let (idle, withheld) = (ticks.get(3)? + ticks.get(4)?, *ticks.get(7)?);
        let all: u64 = ticks.iter().sum();
        // Only differences matter, so it does no harm that these two can overflow and begin at 0 again.
        let short = |ticks: u64| u32::try_from(ticks & u64::from(u32::MAX)).ok();
        let worked = short(all - idle - withheld)?;
        let count = u32::try_from(count).ok()?;
        Some(Self { count, worked, withheld: short(withheld)?, all: short(all)? })
    }

    fn since(self, before: Self) -> Load {
        let all = f64::from(self.all.wrapping_sub(before.all).max(1)) / f64::from(self.count);
        let share = |now: u32, before: u32| f64::from(now.wrapping_sub(before)) / all;
        Load { busy: share(self.worked, before.worked), withheld: share(self.withheld, before.withheld) }
    }
}

impl Load {
    fn words(self) -> String {
        let Self { busy, withheld } = self;
        if withheld < 0.1 { format!("{busy:.1}") } else { format!("{busy:.1}, {withheld:.1} withheld") }
    }
}

impl Tally {
    pub(crate) fn new() -> Self {
        Self {
            begun: Instant::now(),
            steps: Vec::new(),
            measured: Vec::new(),
            failures: Vec::new(),
            successes: Vec::new(),
        }
    }

    /// Adds a step that has just ended.
    pub(crate) fn done(&mut self, name: &str, begun: &Beginning, (passed, failed): (u64, u64)) {
        let load = begun.processors.and_then(|before| Some(Processors::read()?.since(before)));
        let (after, time) = (begun.at.duration_since(self.begun), begun.at.elapsed());
        self.steps.push(Step { name: name.to_owned(), after, time, load, passed, failed });
    }

    /// Adds a step with its duration from another run.
    pub(crate) fn count(&mut self, name: &str, time: Duration, (passed, failed): (u64, u64)) {
        let after = self.begun.elapsed();
        self.steps.push(Step { name: name.to_owned(), after, time, load: None, passed, failed });
    }

    /// Adds the steps of another tally, whose times count from `begun`.
    pub(crate) fn include(&mut self, other: Self, begun: Instant) {
        let later = begun.duration_since(self.begun);
        self.steps.extend(other.steps.into_iter().map(|step| Step { after: step.after + later, ..step }));
        self.measured.extend(other.measured);
        self.failures.extend(other.failures);
        self.successes.extend(other.successes);
    }

    /// Does some work as one check.
    pub(crate) fn check(&mut self, name: &str, work: impl FnOnce() -> Result<()>) {
        let begun = Beginning::now();
        let outcome = work();
        self.done(name, &begun, if outcome.is_ok() { (1, 0) } else { (0, 1) });
        if let Err(error) = outcome {
            self.failed(format!("{name}: {error:#}"));
        }
    }

    /// Counts the error that has ended a run as a failed check, so that the report is not lost with it.
    pub(crate) fn ended(&mut self, outcome: Result<()>) {
        if outcome.is_err() {
            self.check("the run has ended early", || outcome);
        }
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.sums().1 > 0
    }

    /// Prints a failure at once, and again in the report.
    pub(crate) fn failed(&mut self, what: String) {
        println!("{what}");
        self.failures.push(what);
    }

    /// The numbers of passed and failed checks.
    pub(crate) fn sums(&self) -> (u64, u64) {
        self.steps.iter().fold((0, 0), |(passed, failed), step| (passed + step.passed, failed + step.failed))
    }

    /// Runs a command, prints its output, and counts the tests in it.
    pub(crate) fn step(
        &mut self,
        name: &str,
        deadline: Duration,
        stop: &AtomicBool,
        command: &mut Command,
    ) -> Result<()> {
        println!("== {name}");
        let begun = Beginning::now();
        let mut child = command
            .current_dir(checkout()?)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .process_group(0)
            .spawn()
            .with_context(|| format!("cannot run {command:?}"))?;
        let output = child.stdout.take().context("a piped child has an output")?;
        // A step that is stopped cannot wait for the reader, since another process may still hold the pipe.
        let (sender, results) = channel();
        let reader = std::thread::spawn(move || {
            listen(output, |line| {
                println!("{line}");
                if let Some((name, result)) =
                    line.strip_prefix("test ").and_then(|line| line.split_once(" ... "))
                {
                    drop(sender.send((name.to_owned(), result.to_owned())));
                }
            })
        });
        let status = loop {
            if let Some(status) = child.try_wait()? {
                break status;
            }
            if stop.load(Ordering::Relaxed) || begun.at.elapsed() > deadline {
                end(&mut child)?;
                for (name, result) in results.try_iter() {
                    match result.as_str() {
                        "ok" => self.successes.push(name),
                        "FAILED" => self.failures.push(name),
                        _ => {}
                    }
                }
                self.done(name, &begun, (0, 1));
                bail!("{name} was stopped after {:.0} s", begun.at.elapsed().as_secs_f64());
            }
            std::thread::sleep(Duration::from_millis(100));
        };
        // These count even if the output cannot be printed.
        self.successes.extend(results.into_iter().filter(|(_, result)| result == "ok").map(|(name, _)| name));
        let told = reader.join().map_err(|_| anyhow::anyhow!("reading the output panicked"))?;
        // A command without tests counts as one check. If a command fails without a failed test, that counts as a
        // failure, too.
        let counts = match (status.success(), told.passed, told.failed) {
            (true, 0, 0) => (1, 0),
            (false, passed, 0) => (passed, 1),
            (_, passed, failed) => (passed, failed),
        };
        self.done(name, &begun, counts);
        if !status.success() && told.failures.is_empty() {
            self.failures.push(name.to_owned());
        }
        self.measured.extend(told.measured);
        self.failures.extend(told.failures);
        Ok(())
    }

    /// Runs commands at the same time, each as a step.
    pub(crate) fn steps_at_once(
        &mut self,
        deadline: Duration,
        stop: &AtomicBool,
        steps: &mut [(&str, Command)],
    ) -> Result<()> {
        let Some(((name, command), others)) = steps.split_first_mut() else { return Ok(()) };
        self.at_once(
            |tally| tally.step(name, deadline, stop, command),
            |tally| tally.steps_at_once(deadline, stop, others),
        )
    }

    /// Does two pieces of work at the same time, each with steps of its own.
    pub(crate) fn at_once<T: Send>(
        &mut self,
        first: impl FnOnce(&mut Self) -> Result<()>,
        second: impl FnOnce(&mut Self) -> Result<T> + Send,
    ) -> Result<T> {
        let mut other = Self { begun: self.begun, ..Self::new() };
        let (first, second) = std::thread::scope(|scope| {
            let second = scope.spawn(|| second(&mut other));
            (first(self), second.join())
        });
        self.include(other, self.begun);
        first.and(second.map_err(|_| anyhow::anyhow!("a step panicked"))?)
    }

    /// Prints all steps. Returns an error if a check has failed.
    pub(crate) fn report(&self) -> Result<()> {
        println!();
        for line in &self.measured {
            println!("{line}");
        }
        // The table comes last, because users look at the end of the output.
        println!("\n{}", self.table());
        for name in &self.failures {
            println!("failed: {name}");
        }
        let (passed, failed) = self.sums();
        println!("{passed} passed, {failed} failed");
        std::io::stdout().flush()?;
        if failed > 0 {
            bail!("{failed} checks failed")
        }
        Ok(())
    }

    /// The table, in Markdown.
    fn table(&self) -> String {
        let minutes = |time: Duration| time.as_secs_f64() / 60.0;
        let mut steps: Vec<&Step> = self.steps.iter().collect();
        steps.sort_by_key(|step| step.after);
        let mut table =
            "| step | begun after, min | took, min | processors busy | passed | failed |\n|---|---|---|---|---|---|\n"
                .to_owned();
        for Step { name, after, time, load, passed, failed } in steps {
            let busy = load.map_or_else(String::new, Load::words);
            table += &format!(
                "| {name} | {:.1} | {:.1} | {busy} | {passed} | {failed} |\n",
                minutes(*after),
                minutes(*time)
            );
        }
        let (passed, failed) = self.sums();
        table + &format!("| **all** | | **{:.1}** | | {passed} | {failed} |\n", minutes(self.begun.elapsed()))
    }
}

/// Kills a command and all processes that it has started.
fn end(child: &mut Child) -> Result<()> {
    run(&["kill", "-9", "--", &format!("-{}", child.id())])?;
    child.wait()?;
    Ok(())
}

/// The results in a command's output.
#[derive(Debug, Default, PartialEq)]
struct Told {
    passed: u64,
    failed: u64,
    measured: Vec<String>,
    /// Failed tests, each with the message of its first panic.
    failures: Vec<String>,
}

/// The part of the failed tests' output to which a line belongs.
#[derive(Clone, Copy, Default)]
enum Within {
    #[default]
    Elsewhere,
    /// The output of the failed test with this number.
    Output(usize),
    /// After `panicked at …:` of that test; the second number counts the lines of the message so far.
    Panic(usize, usize),
}

/// This many lines of a panic are repeated in the report; all of them are in the output above.
const REASON_LINES: usize = 3;
/// The greatest length of each line, since some messages contain a whole status.
const REASON_CHARS: usize = 300;

/// Passes on every line of the output, adds up the `test result:` lines, and collects measurements and failed tests
/// with their reasons.
fn listen(output: impl std::io::Read, mut hand_on: impl FnMut(&str)) -> Told {
    let lines = BufReader::new(output).lines().map_while(Result::ok);
    let mut within = Within::Elsewhere;
    lines.fold(Told::default(), |mut told, line| {
        hand_on(&line);
        let (passed, failed) = test_result(&line).unwrap_or_default();
        told.passed += passed;
        told.failed += failed;
        told.measured.extend(line.strip_prefix(MEASURED).map(str::to_owned));
        let failure = line.strip_prefix("test ").and_then(|line| line.strip_suffix(" ... FAILED"));
        told.failures.extend(failure.map(str::to_owned));
        let output_of = line.strip_prefix("---- ").and_then(|line| line.strip_suffix(" stdout ----"));
        within = match within {
            _ if output_of.is_some() => {
                let failure = told.failures.iter().position(|failure| Some(failure.as_str()) == output_of);
                failure.map_or(Within::Elsewhere, Within::Output)
            }
            Within::Output(failure) if line.contains(" panicked at ") => Within::Panic(failure, 0),
            Within::Panic(failure, count)
                if count < REASON_LINES
                    && !["stack backtrace:", "note: "].iter().any(|end| line.starts_with(end)) =>
            {
                if let Some(failure) = told.failures.get_mut(failure) {
                    let line: String = line.chars().take(REASON_CHARS).collect();
                    *failure = format!("{failure}{} {line}", if count == 0 { ":" } else { "" });
                }
                Within::Panic(failure, count + 1)
            }
            Within::Panic(..) => Within::Elsewhere,
            other @ (Within::Elsewhere | Within::Output(_)) => other,
        };
        told
    })
}

/// The numbers in `test result: ok. 9 passed; 0 failed; 0 ignored; …`.
fn test_result(line: &str) -> Option<(u64, u64)> {
    let (_, counts) = line.trim().strip_prefix("test result: ")?.split_once(". ")?;
    let number =
        |word: &str| counts.split("; ").find_map(|count| count.strip_suffix(word)?.trim().parse().ok());
    Some((number(" passed")?, number(" failed")?))
}

#[cfg(test)]
mod tests {
    use super::{Load, Processors, Told, listen, test_result};

    #[test]
    fn only_result_lines_are_added_up() {
        assert_eq!(
            test_result("test result: FAILED. 8 passed; 2 failed; 0 ignored; 0 measured"),
            Some((8, 2))
        );
        assert_eq!(test_result("test a_test ... ok"), None);
        let output = "x\nmeasured: 3 s\ntest a::b ... FAILED\ntest c ... ok\ntest result: ok. 3 passed; 0 failed; 0 ignored\n\
            ---- c stdout ----\nthread 'c' panicked at x.rs:1:1:\nas it must\n\
            ---- a::b stdout ----\nmore\nthread 'a::b' panicked at x.rs:2:1:\nit waited\nin vain\nstack backtrace:\n  0: x\n\
            thread 'a::b' panicked at x.rs:3:1:\nthat follows\n\
            test result: ok. 4 passed; 1 failed; 0 ignored\n";
        let (measured, failures) = (vec!["3 s".to_owned()], vec!["a::b: it waited in vain".to_owned()]);
        let told = Told { passed: 7, failed: 1, measured, failures };
        let mut said = String::new();
        assert_eq!(listen(output.as_bytes(), |line| said = format!("{said}{line}\n")), told);
        assert_eq!(said, output);
    }

    #[test]
    fn busy_processors_are_counted() {
        let at = |line: &str| Processors::parse(&format!("{line}\ncpu0 1\ncpu1 1\nintr 5\n")).unwrap();
        let before = at("cpu  100 10 50 1000 40 0 0 0 7 0");
        let after = at("cpu  200 10 75 1040 50 0 0 25 7 0");
        // On the two processors 125 of 200 ticks were busy, and the host used 25 for other machines.
        assert_eq!(after.since(before), Load { busy: 1.25, withheld: 0.25 });
        assert_eq!(after.since(before).words(), "1.2, 0.2 withheld");
        assert_eq!(Processors::parse(""), None);
    }
}
