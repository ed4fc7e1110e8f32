//! Draws the periods of which every point in time can be restored, and the gaps in between. Pure.

use quorate_backup::timeline::{Stretch, Timeline};
use quorate_report::backup::manifest::Window;

use super::time::format_utc as time;
use crate::style::{Ink, Style, strip_control_characters};

/// Width of the bar.
const BAR_WIDTH: i64 = 38;
pub(super) const RESTORABLE_HEADING: &str = "Revisions that can be restored, and their times (UTC)";

/// The revisions, and the first and last whole second that can be restored.
pub(super) fn describe_window(&Window { first, last, since, at }: &Window) -> String {
    let revisions = if first == last { first.to_string() } else { format!("{first} to {last}") };
    let from = since.saturating_add(999) / 1000 * 1000;
    if from <= at {
        format!("{revisions} ({} to {})", time(from), time(at))
    } else {
        format!("{revisions} ({})", time(at))
    }
}

/// Describes what can be restored of a timeline.
pub(super) fn describe_timeline(timeline: &Timeline, style: &Style) -> String {
    let stretches = timeline.stretches();
    let windows: Vec<Window> = stretches.iter().map(|stretch| stretch.window).collect();
    let parent = timeline
        .parent()
        .map(|parent| format!(", restored from revision {} of {}", parent.revision, parent.cluster_id));
    let cluster = &timeline.cluster;
    let id = strip_control_characters(&timeline.describe());
    let mut text = format!(
        "\n{RESTORABLE_HEADING}, of {cluster}-{id}{}:\n{}",
        parent.unwrap_or_default(),
        draw_timeline(&windows, style)
    );
    for (from, to) in stretches.iter().flat_map(Stretch::unwatched) {
        text.push_str(&format!("    only by revision from {} to {}\n", time(from), time(to + 999)));
    }
    text
}

/// A bar from the first point in time to the last one, and a line for each of its parts.
fn draw_timeline(windows: &[Window], style: &Style) -> String {
    let (Some(first), Some(last)) = (windows.first(), windows.last()) else { return String::new() };
    let kept = style.paint(style.symbol("█", "#"), Ink::Good);
    let lost = style.paint(style.symbol("░", "-"), Ink::Warning);
    let adjacent_windows = || windows.iter().zip(windows.iter().skip(1));
    let cell = |at: i64| ((at - first.since) * BAR_WIDTH / (last.at - first.since).max(1)).min(BAR_WIDTH - 1);
    // Even the shortest gap gets a cell.
    let has_gap = |number| {
        adjacent_windows().any(|(before, after)| (cell(before.at)..=cell(after.since)).contains(&number))
    };
    let bar: String =
        (0..BAR_WIDTH).map(|number| if has_gap(number) { lost.as_str() } else { &kept }).collect();
    let mut text = format!(
        "{} {bar} {}\n  {kept} {}\n",
        time(first.since.min(first.at)),
        time(last.at),
        describe_window(first)
    );
    for (before, after) in adjacent_windows() {
        text.push_str(&format!("  {lost} none between {} and {}\n", before.last, after.first));
        text.push_str(&format!("  {kept} {}\n", describe_window(after)));
    }
    text
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;

    #[test]
    fn a_gap_is_seen_however_short_it_is() {
        let at = |second: i64| (1_790_000_000 + second) * 1000;
        let windows = [(1, 500, 0, 9_000), (520, 900, 9_005, 20_000), (2000, 2400, 27_000, 38_000)]
            .map(|(first, last, since, until)| Window { first, last, since: at(since), at: at(until) });
        let style = Style { color: false, ascii: true, width: None, now: Timestamp::UNIX_EPOCH };
        assert_eq!(
            draw_timeline(&windows, &style),
            "2026-09-21 14:13:20 #########-##########--------########## 2026-09-22 00:46:40
  # 1 to 500 (2026-09-21 14:13:20 to 2026-09-21 16:43:20)
  - none between 500 and 520
  # 520 to 900 (2026-09-21 16:43:25 to 2026-09-21 19:46:40)
  - none between 900 and 2000
  # 2000 to 2400 (2026-09-21 21:43:20 to 2026-09-22 00:46:40)
"
        );
    }
}
