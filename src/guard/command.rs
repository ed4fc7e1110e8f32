//! The command line: passes environment and arguments on, and sets the exit code.

use std::env;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

use crate::export::{Data, export};
use crate::guard::{self, Ending};
use crate::{inspect, install, log, output};

/// `EX_USAGE` of sysexits: the arguments are invalid.
const EXIT_USAGE: u8 = 64;

/// Runs the guard with the arguments and the environment of this process.
pub fn main() -> ExitCode {
    let code = run();
    output::flush();
    code
}

fn run() -> ExitCode {
    let arguments: Vec<_> = env::args_os().skip(1).collect();
    match arguments.as_slice() {
        [verb, directory] if verb == "install" => match install::install(Path::new(directory)) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                log::error(&log::chain(&error));
                ExitCode::FAILURE
            }
        },
        [verb, volume] if verb == "inspect" => match print_evidence(Path::new(volume)) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                log::error(&format!("could not read {}: {error}", volume.display()));
                ExitCode::FAILURE
            }
        },
        [verb, volume] if verb == "export-old" => export_to_stdout(Path::new(volume), Data::SetAside),
        [verb, volume] if verb == "export" => export_to_stdout(Path::new(volume), Data::Last),
        // Keeps a container running for an export, whose output must not go to the container's log.
        [verb] if verb == "wait" => loop {
            std::thread::park();
        },
        [dashes, command @ ..] if dashes == "--" => {
            exit_like_etcd(guard::run(&|name| env::var_os(name), command))
        }
        _ => {
            log::error(
                "usage: quorate-guard -- etcd ARGUMENT…, or: quorate-guard install DIRECTORY, or: quorate-guard inspect|export|export-old VOLUME, or: quorate-guard wait",
            );
            ExitCode::from(EXIT_USAGE)
        }
    }
}

fn export_to_stdout(volume: &Path, data: Data) -> ExitCode {
    let Err(error) = export(volume, data, &mut io::BufWriter::with_capacity(1 << 20, io::stdout().lock()))
    else {
        return ExitCode::SUCCESS;
    };
    drop(writeln!(io::stderr(), "{}", log::chain(&error)));
    ExitCode::FAILURE
}

fn print_evidence(volume: &Path) -> io::Result<()> {
    let (evidence, _) = inspect::inspect(volume)?;
    writeln!(io::stdout(), "{}", serde_json::to_string(&evidence)?)
}

/// Ends like etcd. The guard raises the same signal on itself, so that its parent process sees the same status. Process
/// 1 of a container cannot end by its own signal, and exits with the shell's number instead.
fn exit_like_etcd(ending: Ending) -> ExitCode {
    match ending {
        Ending::Exit(code) => ExitCode::from(code),
        Ending::Signal(signal) => {
            output::flush();
            if std::process::id() != 1
                && let Err(error) = signal_hook::low_level::emulate_default_handler(signal)
            {
                log::error(&format!("could not end by signal {signal}: {error}"));
            }
            ExitCode::from(u8::try_from(128 + signal).unwrap_or(u8::MAX))
        }
    }
}
