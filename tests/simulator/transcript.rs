//! Records what `kubectl get`, `kubectl quorate status` and the events show.

use jiff::Timestamp;
use quorate_api::EtcdCluster;
use serde_json::Value;

pub(crate) const COLUMNS: usize = 80;

#[derive(Clone)]
pub(crate) struct Transcript {
    begun: Timestamp,
    /// The row of `kubectl get -o wide` that was recorded last. A screen is recorded with each new row.
    row: String,
    pub(crate) text: String,
    pub(crate) screens: Vec<String>,
}

impl Transcript {
    pub(crate) fn new(begun: Timestamp) -> Self {
        Self { begun, row: String::new(), text: String::new(), screens: Vec::new() }
    }

    fn add(&mut self, now: Timestamp, line: &str) {
        self.text = format!("{}{:3} s  {line}\n", self.text, now.duration_since(self.begun).as_secs());
    }

    pub(crate) fn add_event(&mut self, event: &Value, now: Timestamp) {
        let [kind, type_, reason, note] = ["/regarding/kind", "/type", "/reason", "/note"]
            .map(|field| event.pointer(field).and_then(Value::as_str).unwrap_or_default());
        self.add(now, &format!("event of the {kind}: {type_} {reason}: {note}"));
    }

    pub(crate) fn add_status(&mut self, object: &Value, now: Timestamp) {
        let cluster: EtcdCluster = serde_json::from_value(object.clone()).unwrap();
        let status = cluster.status.clone().unwrap_or_default();
        let row =
            [status.ready, status.summary].map(|column| column.unwrap_or_else(|| "-".to_owned())).join("  ");
        if row == self.row {
            return;
        }
        self.add(now, &format!("get: {row}"));
        let screen = quorate_cli::status_screen(&cluster, now, COLUMNS);
        self.text.extend(screen.lines().map(|line| format!("       | {line}").trim_end().to_owned() + "\n"));
        self.screens.push(screen);
        self.row = row;
    }
}
