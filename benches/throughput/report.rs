//! The rows in benches/results.md, and the chart.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use quorate_etcd::version::Minor;

use crate::rows::write_row;
use crate::setup::Kind;
use crate::shared::Spread;
use crate::work::{Figures, Work};

const CHART: &str = "docs/images/throughput.svg";
const HEAD: &str = "| etcd, keys | work | plain StatefulSet | tuned StatefulSet | empty spec | `OwnPort` | `OwnPort` to plain | to tuned | empty spec to plain |";

pub(crate) type Rounds = BTreeMap<Kind, Vec<Figures>>;

pub(crate) fn write(minor: Minor, keys: u32, runs: &BTreeMap<Work, Rounds>, load: &str) {
    for (work, rounds) in runs {
        let budgets = [
            (Kind::OwnPort, Kind::Plain, work.budget()),
            (Kind::OwnPort, Kind::Tuned, 0.97),
            (Kind::Empty, Kind::Plain, 1.0),
        ];
        let ratios = budgets.map(|(ours, other, budget)| {
            let Spread { median, least, most } = ratio(rounds, ours, other);
            format!("{median:.2} ({least:.2}–{most:.2}){}", if median < budget { ", missed" } else { "" })
        });
        let cells: Vec<String> = rounds.values().map(|all| cell(all)).chain(ratios).collect();
        let row = format!("| {}, {keys} | {} | {} |", minor.text(), work.name(), cells.join(" | "));
        println!("{row}");
        write_row("throughput", HEAD, &row, load, |row| {
            let mut cells = row.split(" | ");
            let (case, name) = (cells.next()?.to_owned(), cells.next()?);
            Some((case, Work::ALL.iter().position(|work| work.name() == name)?))
        });
    }
    if (minor, keys) == (Minor::V3_6, 0) {
        std::fs::write(CHART, chart(runs)).unwrap();
    }
}

fn cell(all: &[Figures]) -> String {
    let median = |of: fn(&Figures) -> f64| Spread::of(all.iter().map(of)).median;
    let (rate, p99) = (median(|one| one.rate), median(|one| one.p99_ms));
    format!(
        "{rate:.0}; {p99:.1} ms; {:.0} µs; {:.0} MiB",
        median(|one| one.cpu_us),
        median(|one| one.mebibytes)
    )
}

/// Round by round, because the speed of the machine drifts.
fn ratio(rounds: &Rounds, ours: Kind, other: Kind) -> Spread {
    let pairs = rounds.get(&ours).unwrap().iter().zip(rounds.get(&other).unwrap());
    Spread::of(pairs.map(|(ours, other)| ours.rate / other.rate))
}

fn chart(runs: &BTreeMap<Work, Rounds>) -> String {
    const BARS: [(Kind, &str); 3] =
        [(Kind::Plain, "#999"), (Kind::Empty, "#7fb2e5"), (Kind::OwnPort, "#1f66b0")];
    let (mut body, mut y) = (String::new(), 0);
    for (work, rounds) in runs {
        y += 28;
        writeln!(body, r#"<text x="10" y="{y}" font-weight="bold">{} a second</text>"#, work.name()).unwrap();
        for (kind, colour) in BARS {
            y += 20;
            let name = kind.name();
            let ratio = ratio(rounds, kind, Kind::Plain).median;
            let (width, top) = (ratio * 130.0, y - 13);
            writeln!(body, r#"<text x="20" y="{y}">{name}</text><rect x="170" y="{top}" width="{width:.0}" height="16" fill="{colour}"/>"#).unwrap();
            writeln!(body, r#"<text x="{:.0}" y="{y}">{ratio:.2}</text>"#, width + 176.0).unwrap();
        }
    }
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 640 {0}\" width=\"640\" font-family=\"sans-serif\" font-size=\"13\">\n\
         <rect width=\"640\" height=\"{0}\" fill=\"#fff\"/>\n{body}</svg>\n",
        y + 16
    )
}
