//! The work that needs root. The user's process builds everything that a [`Job`] needs, and then runs this program as
//! root with that job as its argument.
//!
//! **Invariant:** a job compiles nothing, and creates no file in the checkout or the cache that stays root's.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use serde::{Deserialize, Serialize};

use crate::demo::OnKind;
use crate::lifecycle::{self, Blueprint};
use crate::process::{check_not_stopped, stop_flag, wait};
use crate::programs::cache;
use crate::root::Root;
use crate::state::Cluster;
use crate::stories::Plan;
use crate::tally::Tally;
use crate::{installation, kind};

/// The time that a job may take besides its stories.
const BESIDES: Duration = Duration::from_hours(1);
/// The time that a job which is stopped may take to remove its clusters.
const CLEAN_UP: Duration = Duration::from_mins(10);

#[derive(Serialize, Deserialize)]
pub(crate) enum Job {
    Up(Blueprint),
    Load { name: String, image: PathBuf },
    Stories(Plan),
    StoriesOn { name: String, plan: Plan },
    KindImage(kind::NodeImage),
    KindDemo(OnKind),
    KindStories(kind::Stories),
    Installation(installation::Stories),
    KindPart(kind::Part),
}

/// Options of the hidden command that does a job.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// The job, as JSON.
    job: String,
    /// Write the outcome into this existing file, and stop when standard input ends.
    #[arg(long)]
    report: Option<PathBuf>,
}

/// The outcome of a job with checks.
#[derive(Serialize, Deserialize)]
struct Report {
    tally: Tally,
    error: Option<String>,
    /// In sudo's own terminal Ctrl-C may reach only the job.
    stopped: bool,
}

/// The command that does a job.
pub(crate) fn command(root: &Root, job: &Job) -> Result<Command> {
    let mut command = root.command(&root.tool);
    command.arg("session").arg(serde_json::to_string(job)?);
    Ok(command)
}

/// Does a job that leaves what it has started, also if it is interrupted.
pub(crate) fn run(root: &Root, job: &Job) -> Result<()> {
    let mut child =
        command(root, job)?.stdin(Stdio::null()).spawn().context("cannot start a process as root")?;
    let status = wait("the process of root ends", job.deadline(), || Ok(child.try_wait()?))?;
    if !status.success() {
        bail!("the step that runs as root has failed ({status})");
    }
    Ok(())
}

/// Does a job with checks, and adds them to the tally.
pub(crate) fn checks(root: &Root, job: &Job, stop: &AtomicBool, tally: &mut Tally) -> Result<()> {
    check_not_stopped()?;
    let file = cache()?.join(format!("report-{}.json", std::process::id()));
    // Created here, so that it is the user's.
    File::create(&file).with_context(|| format!("cannot write {}", file.display()))?;
    let begun = Instant::now();
    let report = supervise(command(root, job)?, &file, job.deadline(), stop);
    fs::remove_file(&file)?;
    let report = report?;
    tally.include(report.tally, begun);
    stop.fetch_or(report.stopped, Ordering::Relaxed);
    report.error.map_or(Ok(()), |error| Err(anyhow!(error)))
}

fn supervise(mut command: Command, file: &Path, deadline: Duration, stop: &AtomicBool) -> Result<Report> {
    command.arg("--report").arg(file).stdin(Stdio::piped());
    let mut child = command.spawn().context("cannot start a process as root")?;
    let in_time = wait("the stories end", deadline, || {
        Ok((child.try_wait()?.is_some() || stop.load(Ordering::Relaxed)).then_some(()))
    });
    // A user cannot send a signal to a process of root, so the end of its input stops it. That also works if this
    // process is killed.
    drop(child.stdin.take());
    let status = wait("the clusters are removed", CLEAN_UP, || Ok(child.try_wait()?))?;
    in_time?;
    serde_json::from_str(&fs::read_to_string(file)?).map_err(|_| {
        anyhow!("the process of root has ended without a report ({status}); see `cargo cluster status`")
    })
}

/// Does a job in this process, which is root's.
pub(crate) fn serve(options: &Options) -> Result<()> {
    let job: Job = serde_json::from_str(&options.job).context("the job cannot be read")?;
    let mut tally = Tally::new();
    let Some(file) = &options.report else { return job.run(&AtomicBool::new(false), &mut tally) };
    let file = File::options().write(true).open(file).context("cannot write the report")?;
    let stop = stop_flag()?;
    let at_the_end = Arc::clone(&stop);
    std::thread::spawn(move || {
        // Nothing is ever written to it.
        drop(std::io::stdin().read_exact(&mut [0]));
        at_the_end.store(true, Ordering::Relaxed);
    });
    let error = job.run(&stop, &mut tally).err().map(|error| format!("{error:#}"));
    Ok(serde_json::to_writer(file, &Report { tally, error, stopped: stop.load(Ordering::Relaxed) })?)
}

impl Job {
    fn run(&self, stop: &AtomicBool, tally: &mut Tally) -> Result<()> {
        match self {
            Self::Up(blueprint) => lifecycle::up(blueprint).map(drop),
            Self::Load { name, image } => {
                lifecycle::load(&Cluster::existing(name)?, std::slice::from_ref(image))
            }
            Self::Stories(plan) => plan.run(stop, tally),
            Self::StoriesOn { name, plan } => plan.run_on(name, stop, tally),
            Self::KindImage(image) => image.load(),
            Self::KindDemo(demo) => kind::enter().and_then(|()| demo.show()),
            Self::KindStories(stories) => kind::enter().and_then(|()| stories.run()),
            Self::Installation(stories) => kind::enter().and_then(|()| stories.run()),
            Self::KindPart(part) => part.run(stop, tally),
        }
    }

    fn deadline(&self) -> Duration {
        match self {
            Self::Stories(plan) | Self::StoriesOn { plan, .. } => plan.deadline + BESIDES,
            Self::KindPart(part) => 2 * part.deadline + BESIDES,
            Self::Up(_)
            | Self::Load { .. }
            | Self::KindImage(_)
            | Self::KindDemo(_)
            | Self::KindStories(_)
            | Self::Installation(_) => BESIDES,
        }
    }
}
