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
    let filter =
        filter.parse(with_current_targets(&std::env::var(EnvFilter::DEFAULT_ENV).unwrap_or_default()))?;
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

/// In released versions the crates were modules, such as `quorate::mirror`. A directive for one of them, or for a module in
/// it, applies to its whole crate; otherwise it would match nothing, and the log would be empty.
fn with_current_targets(directives: &str) -> String {
    let current = |directive: &str| {
        let Some(path) = directive.strip_prefix("quorate::") else { return directive.to_owned() };
        let (path, rest) = path.split_at(path.find(['=', '[']).unwrap_or(path.len()));
        match path.split("::").next().unwrap_or_default() {
            "operator" => format!("quorate_operator{rest},quorate_plan{rest}"),
            name => format!("quorate_{name}{rest}"),
        }
    };
    directives.split(',').map(current).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::with_current_targets;

    #[test]
    fn directives_for_released_targets_still_apply() {
        for (given, used) in [
            ("info,quorate::mirror::listen=debug", "info,quorate_mirror=debug"),
            ("quorate::operator=warn,kube=debug", "quorate_operator=warn,quorate_plan=warn,kube=debug"),
            ("quorate::mirror", "quorate_mirror"),
            ("quorate=debug,quorate_mirror::run=trace", "quorate=debug,quorate_mirror::run=trace"),
            ("", ""),
        ] {
            assert_eq!(with_current_targets(given), used);
        }
    }
}
