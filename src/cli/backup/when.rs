//! A moment as users name it.

use jiff::civil::{DateTime, Time};
use jiff::{Timestamp, Zoned};
use quorate_backup::rebuild::Moment;

use crate::problem::Problem;

/// A moment between two snapshots. `quorate backup follow` keeps what it takes.
#[derive(clap::Args, Debug)]
pub(crate) struct When {
    /// The state at the end of this revision of etcd: that of a backup, or any where every change is kept.
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..), conflicts_with = "at")]
    revision: Option<i64>,
    /// The state at this time, where every change is kept: such as 2026-12-24T14:03:00Z, or 14:03 for today in the time
    /// zone of this machine.
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
}

impl When {
    pub(super) fn moment(&self) -> Result<Option<Moment>, Problem> {
        let time = self.time()?.map(|time| Moment::Time(time.as_millisecond()));
        Ok(time.or(self.revision.map(Moment::Revision)))
    }

    /// The same moment for a command on another machine.
    pub(crate) fn argument(&self) -> Result<Option<String>, Problem> {
        let time = self.time()?.map(|time| format!("--at={time}"));
        Ok(time.or(self.revision.map(|revision| format!("--revision={revision}"))))
    }

    fn time(&self) -> Result<Option<Timestamp>, Problem> {
        self.at.as_ref().map(|at| past(at.trim(), &Zoned::now()).map_err(Problem::Usage)).transpose()
    }
}

/// Reads a time. Zone and day are those of `now` unless it names them.
fn past(text: &str, now: &Zoned) -> Result<Timestamp, String> {
    let local = || {
        // jiff would overlook a zone here, and take a day for its midnight.
        let clock = text.rsplit([' ', 'T']).next().unwrap_or_default();
        let is_plain = clock.contains(':') && clock.chars().all(|one| "0123456789:.".contains(one));
        let today = || Some(now.date().to_datetime(format!("{text:0>5}").parse::<Time>().ok()?));
        let time = text.parse::<DateTime>().ok().or_else(today).filter(|_| is_plain);
        let time = time.ok_or_else(|| format!("{text} is no time such as 14:03 or 2026-12-24T14:03:00Z"))?;
        now.time_zone().to_ambiguous_timestamp(time).unambiguous().map_err(|_| {
            format!("the clocks were changed around {text}: name the zone, as in 2026-12-24T14:03:00+01:00")
        })
    };
    let time = text.parse().or_else(|_| local())?;
    if time > now.timestamp() {
        return Err(format!("{text} is in the future: now it is {}", now.strftime("%FT%T%:z")));
    }
    Ok(time)
}

#[cfg(test)]
mod tests {
    use jiff::tz::TimeZone;

    use super::*;

    #[test]
    fn a_time_without_a_zone_is_one_of_this_machine() {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let now = "2026-12-24T14:00:00Z".parse::<Timestamp>().unwrap().to_zoned(zone);
        let read = |text| past(text, &now).map_or_else(|why| why, |time| time.to_string());
        for text in ["9:03", "09:03:00", "2026-12-24 09:03", "2026-12-24T08:03:00Z", "2026-12-24T03:03-05:00"]
        {
            assert_eq!(read(text), "2026-12-24T08:03:00Z", "{text}");
        }
        assert_eq!(read("15:01"), "15:01 is in the future: now it is 2026-12-24T15:00:00+01:00");
        assert!(read("2026-10-25 02:30").starts_with("the clocks were changed"));
        for text in
            ["", "noon", "1403", "2026-12-24", "09:03-05:00", "09:03Z", "2026-12-24T09:03[Asia/Tokyo]"]
        {
            assert!(read(text).contains("is no time such as"), "{text}");
        }
    }
}
