//! Logs of the long-running subcommands: JSON in a Pod, text on a terminal.

use std::io::IsTerminal as _;

use tracing_subscriber::EnvFilter;

/// Format of the log.
#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// Text on a terminal, JSON otherwise.
    Auto,
    /// Text for people.
    Text,
    /// One JSON object per line.
    Json,
}

/// Starts logging to standard error. The level is info unless RUST_LOG sets another one.
pub(crate) fn start(format: Format) -> anyhow::Result<()> {
    let filter = EnvFilter::builder().with_default_directive(tracing::Level::INFO.into());
    let filter = filter.from_env()?;
    let mut log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    if !std::io::stderr().is_terminal() {
        log = log.with_ansi(false);
    }
    let json = match format {
        Format::Auto => !std::io::stderr().is_terminal(),
        Format::Text => false,
        Format::Json => true,
    };
    let started = if json { log.json().with_span_list(false).try_init() } else { log.try_init() };
    started.map_err(|error| anyhow::anyhow!("could not start logging: {error}"))
}
