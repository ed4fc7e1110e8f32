//! The flag `-o json` of commands whose result a script may read.

use serde_json::Value;

use crate::terminal;

#[derive(clap::Args, Clone, Copy, Debug, Default)]
pub(crate) struct Output {
    /// Output format. With json, standard output has one JSON object (from `top`, one for each interval), and progress goes to standard error.
    #[arg(short = 'o', long = "output", value_name = "FORMAT", default_value = "text")]
    format: Format,
}

#[derive(clap::ValueEnum, Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Format {
    #[default]
    Text,
    Json,
}

impl Output {
    pub(crate) fn is_json(self) -> bool {
        self.format == Format::Json
    }

    /// Prints text for people: to standard error if standard output is reserved for JSON.
    pub(crate) fn text(self, text: &str) -> anyhow::Result<()> {
        if self.is_json() {
            terminal::print_error(text.trim_end());
            return Ok(());
        }
        terminal::print(text)
    }

    /// Like [`Self::text`], but wraps the text to the terminal.
    pub(crate) fn sentences(self, text: &str) -> anyhow::Result<()> {
        self.text(&terminal::wrap_to_terminal(text))
    }

    /// Prints the result for scripts, if it was requested.
    pub(crate) fn json(self, result: &Value) -> anyhow::Result<()> {
        if self.is_json() { terminal::print(&format!("{result:#}\n")) } else { Ok(()) }
    }

    /// This flag, for a command that runs in a Pod. It is left out for text, because the image of an earlier release may lack it.
    pub(crate) fn arguments(self) -> Vec<String> {
        self.is_json().then(|| "--output=json".to_owned()).into_iter().collect()
    }
}
