//! Times as people type them and as Quorate prints them. Pure.

use jiff::civil::{Date, Time};
use jiff::tz::{Offset, TimeZone};
use jiff::{Span, Timestamp, Zoned};

/// A time in UTC, from milliseconds since 1970.
pub(crate) fn format_utc(at: i64) -> String {
    Timestamp::from_millisecond(at).unwrap_or_default().strftime("%F %T").to_string()
}

/// Parses a time that is not after `now`. Day and zone default to those of `now`. The result has the zone in which it was read.
pub(super) fn parse_past_time(text: &str, now: &Zoned) -> Result<Zoned, String> {
    let lower = text.trim().to_lowercase();
    let unknown = || {
        format!(
            "{text} is no time such as 14:03, yesterday 14:03, 2026-12-24 14:03:00 UTC, 10 minutes ago or latest"
        )
    };
    if lower.starts_with('-') || lower.ends_with(" ago") {
        let span = lower.parse::<Span>().ok().filter(|span| span.is_negative());
        return span.and_then(|span| now.checked_add(span).ok()).ok_or_else(unknown);
    }
    let (day, rest) = parse_day(&lower);
    let (clock, zone) = rest.split_at(rest.find(|one| !"0123456789:.".contains(one)).unwrap_or(rest.len()));
    let (meridiem, zone) = ["am", "pm"]
        .into_iter()
        .find_map(|meridiem| Some((Some(meridiem), zone.trim().strip_prefix(meridiem)?)))
        .unwrap_or((None, zone));
    let zone = self::parse_zone(zone.trim(), now).ok_or_else(unknown)?;
    let today = now.with_time_zone(zone.clone()).date();
    let date = match day {
        Day::Today => today,
        Day::Yesterday => today.yesterday().map_err(|_| unknown())?,
        Day::Named(date) => date,
    };
    let time = date.to_datetime(self::parse_clock_time(clock, meridiem).ok_or_else(unknown)?);
    let time = zone.to_ambiguous_zoned(time).unambiguous().map_err(|_| {
        format!("the clocks were changed around {text}: name the zone, as in 2026-12-24T14:03:00+01:00")
    })?;
    if time > *now {
        let hint = if day == Day::Today {
            format!(". For the day before, write \"yesterday {text}\"")
        } else {
            String::new()
        };
        return Err(format!(
            "{text} is in the future: now it is {}{hint}",
            now.with_time_zone(zone).strftime("%FT%T%:z")
        ));
    }
    Ok(time)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Day {
    Today,
    Yesterday,
    Named(Date),
}

/// The day with which a text begins, and the rest.
fn parse_day(text: &str) -> (Day, &str) {
    let named = text.split_at_checked(10).and_then(|(date, rest)| {
        Some((Day::Named(Date::strptime("%F", date).ok()?), rest.strip_prefix([' ', 't'])?))
    });
    let word = |word, day| Some((day, text.strip_prefix(word)?));
    let (day, rest) = named
        .or_else(|| word("yesterday", Day::Yesterday))
        .or_else(|| word("today", Day::Today))
        .unwrap_or((Day::Today, text));
    (day, rest.trim_start())
}

/// Parses `14:03` or `9:03:10.5`; with `am` or `pm` as `meridiem`, also `2`.
fn parse_clock_time(text: &str, meridiem: Option<&str>) -> Option<Time> {
    let (hour, rest) = text.split_once(':').or(meridiem.map(|_| (text, "00")))?;
    let hour = match (hour.parse::<u8>().ok()?, meridiem) {
        (hour, None) => hour,
        (hour @ 1..=12, Some(meridiem)) => hour % 12 + if meridiem == "pm" { 12 } else { 0 },
        (_, Some(_)) => return None,
    };
    format!("{hour:02}:{rest}").parse().ok()
}

/// Reads an empty text, `z`, `utc`, `+01:00` or `utc+1`. Other abbreviations are refused, because each means several zones.
fn parse_zone(text: &str, now: &Zoned) -> Option<TimeZone> {
    let offset = match text {
        "" => return Some(now.time_zone().clone()),
        "z" | "utc" | "gmt" => return Some(TimeZone::UTC),
        other => other.strip_prefix("utc").or_else(|| other.strip_prefix("gmt")).unwrap_or(other),
    };
    let (sign, digits) =
        offset.strip_prefix('+').map(|rest| (1, rest)).or_else(|| Some((-1, offset.strip_prefix('-')?)))?;
    let (hours, minutes) = if let Some(parts) = digits.split_once(':') {
        parts
    } else if digits.len() == 4
        && let Some(parts) = digits.split_at_checked(2)
    {
        parts
    } else {
        (digits, "0")
    };
    let minutes = minutes.parse::<u8>().ok().filter(|minutes| *minutes < 60)?;
    let seconds = i32::from(hours.parse::<u8>().ok()?) * 3600 + i32::from(minutes) * 60;
    Some(TimeZone::fixed(Offset::from_seconds(sign * seconds).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> String {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let now = "2026-12-24T14:00:00Z".parse::<Timestamp>().unwrap().to_zoned(zone);
        parse_past_time(text, &now).map_or_else(|why| why, |time| time.timestamp().to_string())
    }

    #[test]
    fn a_time_without_a_zone_is_one_of_this_machine() {
        for text in ["9:03", "09:03:00", "2026-12-24 09:03", "today 9:03", "9:03am", " 9:03 AM "] {
            assert_eq!(read(text), "2026-12-24T08:03:00Z", "{text}");
        }
        assert_eq!(read("yesterday 2:20pm"), "2026-12-23T13:20:00Z");
        assert_eq!(read("12am"), "2026-12-23T23:00:00Z");
    }

    #[test]
    fn a_zone_or_a_distance_may_be_named() {
        for text in [
            "2026-12-24T13:50:00Z",
            "2026-12-24T08:50-05:00",
            "2026-12-24 13:50:00 UTC",
            "13:50Z",
            "13:50 utc",
            "14:50+01:00",
            "19:20 +0530",
            "15:50 UTC+2",
            "10 minutes ago",
            "-10m",
            "600s ago",
        ] {
            assert_eq!(read(text), "2026-12-24T13:50:00Z", "{text}");
        }
        assert_eq!(read("2026-12-24T13:50:00.123456789Z"), "2026-12-24T13:50:00.123456789Z");
    }

    #[test]
    fn what_is_unclear_or_has_not_happened_is_refused() {
        assert_eq!(
            read("15:01"),
            "15:01 is in the future: now it is 2026-12-24T15:00:00+01:00. For the day before, write \"yesterday 15:01\""
        );
        assert!(read("2026-10-25 02:30").starts_with("the clocks were changed"));
        for text in [
            "",
            "noon",
            "1403",
            "2026-12-24",
            "9:03 CST",
            "2026-12-24T09:03[Asia/Tokyo]",
            "13pm",
            "10m",
            "-99999y",
            "25:00",
            "ääääää",
        ] {
            assert!(read(text).contains("is no time such as"), "{text}");
        }
    }
}
