//! Exit codes.

use std::process::ExitCode;

/// Exit codes, for the help texts of the subcommands.
pub(crate) const EXIT_CODES: &str = "\
Exit codes: 0 healthy or done, 1 degraded, 2 unavailable or failed, 3 wrong usage, 4 forbidden, 5 timed out.";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// Healthy, or done.
    Done,
    /// The cluster serves, but something is wrong.
    Degraded,
    /// The cluster does not serve, or the command has failed.
    Unavailable,
    /// The command line or the input is invalid.
    Usage,
    /// Kubernetes or etcd has refused the request or the credentials.
    Forbidden,
    /// A request or a wait has timed out.
    Timeout,
    /// Any other code: that of a program which the command has run, or one of a mirror's own.
    Program(u8),
}

impl Exit {
    /// The exit code for several objects.
    pub(crate) fn worst(exits: impl Iterator<Item = Self>) -> Self {
        exits.fold(Self::Done, |worst, exit| match (worst, exit) {
            (Self::Unavailable, _) | (_, Self::Unavailable) => Self::Unavailable,
            (Self::Degraded, _) | (_, Self::Degraded) => Self::Degraded,
            (worst, _) => worst,
        })
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(match exit {
            Exit::Done => 0,
            Exit::Degraded => 1,
            Exit::Unavailable => 2,
            Exit::Usage => 3,
            Exit::Forbidden => 4,
            Exit::Timeout => 5,
            Exit::Program(code) => code,
        })
    }
}
