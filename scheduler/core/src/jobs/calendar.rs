//! Computes the slots of a schedule. The time zone database is compiled in, and no clock is read.

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule};
use jiff::fmt::temporal::DateTimeParser;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use jiff::{Span, Timestamp, ZonedDateTime};
use statemachine::Time;

use super::iso8601::parse_span;
use crate::model::{Recurrence, Schedule};

/// The abbreviations that the database lacks, and that cron schedules and stored intervals may have.
const ZONE_ALIASES: [(&str, &str); 6] = [
    ("PST", "America/Los_Angeles"),
    ("CST", "America/Chicago"),
    ("JST", "Asia/Tokyo"),
    ("IST", "Asia/Kolkata"),
    ("AET", "Australia/Sydney"),
    ("ECT", "Europe/Paris"),
];

/// A parsed [`Schedule`].
#[derive(Debug)]
pub struct Calendar {
    zone: TimeZone,
    rule: Rule,
}

#[derive(Debug)]
enum Rule {
    Cron(Box<Cron>),
    Interval(Interval),
}

#[derive(Debug)]
struct Interval {
    start: ZonedDateTime,
    period: Span,
    repetitions: u64,
}

impl Calendar {
    /// Parses a schedule, or returns what is wrong with it.
    pub fn new(schedule: &Schedule) -> Result<Self, String> {
        let zone = Self::zone(&schedule.zone)?;
        let rule = match &schedule.rule {
            Recurrence::Cron(expression) => {
                // Like `30 2 * * *`, a list of times such as `30 2,14 * * *` runs once when the clocks change.
                let parser =
                    CronParser::builder().fixed_time_rule(FixedTimeRule::NoWildcard).build();
                let cron = parser.parse(expression);
                Rule::Cron(Box::new(
                    cron.map_err(|error| format!("invalid cron expression: {error}"))?,
                ))
            }
            Recurrence::Interval { start, period, repetitions } => Rule::Interval(Interval {
                start: zoned(*start, &zone).ok_or("the start is out of range")?,
                period: parse_span(period)?,
                repetitions: repetitions.unwrap_or(u64::MAX),
            }),
        };
        Ok(Self { zone, rule })
    }

    /// Checks the name of a time zone.
    pub fn check_zone(name: &str) -> Result<(), String> {
        Self::zone(name).map(drop)
    }

    pub(super) fn zone(name: &str) -> Result<TimeZone, String> {
        let alias = ZONE_ALIASES.iter().find(|(alias, _)| *alias == name);
        let offset = name.strip_prefix("GMT").filter(|it| it.starts_with(['+', '-']));
        let known = alias.map(|(_, it)| *it).or(offset).unwrap_or(name);
        let database = TimeZoneDatabase::bundled();
        let zone = if known.starts_with(['+', '-']) {
            DateTimeParser::new().parse_time_zone_with(&database, known)
        } else {
            database.get(known)
        };
        let zone = zone.ok().filter(|it| !it.is_unknown());
        zone.ok_or_else(|| {
            format!("unknown time zone '{name}'; expected a name such as Europe/Berlin")
        })
    }

    /// Returns the first slot after `time`.
    pub fn after(&self, time: Time) -> Option<Time> {
        match &self.rule {
            Rule::Cron(cron) => {
                let next = cron.find_next_occurrence(&self.whole_second(time)?, false).ok()?;
                time_of(&next).filter(|it| *it > time)
            }
            Rule::Interval(interval) => interval.slot(interval.count_until(time)),
        }
    }

    /// Returns the last slot that is not after `time`.
    pub fn until(&self, time: Time) -> Option<Time> {
        match &self.rule {
            Rule::Cron(cron) => {
                time_of(&cron.find_previous_occurrence(&self.whole_second(time)?, true).ok()?)
            }
            Rule::Interval(interval) => interval.slot(interval.count_until(time).checked_sub(1)?),
        }
    }

    /// Iterates over `first` and the slots after it.
    pub fn starting_at(&self, first: Option<Time>) -> impl Iterator<Item = Time> {
        std::iter::successors(first, |it| self.after(*it))
    }

    /// Returns the number of slots from `next` on, unless there is no last one.
    pub fn remaining(&self, next: Time) -> Option<u64> {
        let Rule::Interval(interval) = &self.rule else { return None };
        let used = interval.count_until(Time(next.0.saturating_sub(1)));
        (interval.repetitions < u64::MAX).then(|| interval.repetitions.saturating_sub(used))
    }

    /// Formats a time with the offset that the schedule's zone has then.
    pub fn format(&self, time: Time) -> String {
        let format = if time.0.is_multiple_of(1000) { "%FT%T%:z" } else { "%FT%T%.3f%:z" };
        zoned(time, &self.zone).map_or_default(|it| it.strftime(format).to_string())
    }

    fn whole_second(&self, time: Time) -> Option<ZonedDateTime> {
        zoned(Time(time.0 - time.0 % 1000), &self.zone)
    }
}

/// Extends a finite schedule whose start is overdue, so that its repetitions count from the latest slot that is due
/// and after `handled`. Chronos runs such a job at once, and counts down from there.
pub fn count_from_latest_slot(schedule: &mut Schedule, now: Time, handled: Time) {
    let Ok(Calendar { rule: Rule::Interval(mut interval), .. }) = Calendar::new(schedule) else {
        return;
    };
    if let Recurrence::Interval { repetitions: Some(count @ 1..), .. } = &mut schedule.rule {
        // A shorter period is valid only without repetition, and would not bound the number of slots.
        interval.repetitions = 2;
        if interval.slot(1) < interval.slot(0).map(|it| it.after_ms(1000)) {
            return;
        }
        interval.repetitions = u64::MAX;
        let passed = interval.count_until(now).saturating_sub(1).max(interval.count_until(handled));
        *count = count.saturating_add(passed);
    }
}

impl Interval {
    /// Every slot is computed from the start, so the 31st does not become the 28th for good after February.
    fn slot(&self, number: u64) -> Option<Time> {
        let number = i64::try_from(number).ok().filter(|_| number < self.repetitions)?;
        time_of(&self.start.checked_add(self.period.checked_mul(number).ok()?).ok()?)
    }

    /// Counts the slots that are not after `time`.
    fn count_until(&self, time: Time) -> u64 {
        let is_due = |number: u64| self.slot(number).is_some_and(|it| it <= time);
        let (mut low, mut high) = (0, 1);
        while is_due(high - 1) {
            (low, high) = (high, high * 2);
        }
        // Slots below `low` are due, and slot `high - 1` is not.
        while low + 1 < high {
            let middle = (low + high - 1) / 2;
            if is_due(middle) {
                low = middle + 1;
            } else {
                high = middle + 1;
            }
        }
        low
    }
}

fn zoned(time: Time, zone: &TimeZone) -> Option<ZonedDateTime> {
    let timestamp = Timestamp::from_millisecond(time.0.try_into().ok()?).ok()?;
    Some(ZonedDateTime::new(timestamp, zone.clone()))
}

pub(super) fn time_of(zoned: &ZonedDateTime) -> Option<Time> {
    zoned.timestamp().as_millisecond().try_into().ok().map(Time)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::parse_interval;

    fn time(text: &str) -> Time {
        Time(text.parse::<Timestamp>().expect("a time").as_millisecond() as u64)
    }

    fn check(rule: &str, zone: &str, from: &str, expected: &[&str]) {
        let schedule = if rule.starts_with('R') {
            parse_interval(rule, Some(zone).filter(|it| !it.is_empty()), time(from)).expect("valid")
        } else {
            Schedule { zone: zone.into(), rule: Recurrence::Cron(rule.into()) }
        };
        let calendar = Calendar::new(&schedule).expect("valid");
        let slots: Vec<_> = calendar.starting_at(calendar.after(time(from))).take(3).collect();
        assert_eq!(
            slots.iter().map(|it| calendar.format(*it)).collect::<Vec<_>>(),
            expected,
            "{rule}"
        );
        for slot in slots {
            assert_eq!(calendar.until(slot.after_ms(1500)), Some(slot), "{rule}");
        }
    }

    #[test]
    fn a_daily_time_runs_once_when_the_clocks_change() {
        let spring =
            ["2026-03-28T02:30:00+01:00", "2026-03-29T03:00:00+02:00", "2026-03-30T02:30:00+02:00"];
        check("30 2 * * *", "Europe/Berlin", "2026-03-28T00:00:00Z", &spring);
        let autumn =
            ["2026-10-24T02:30:00+02:00", "2026-10-25T02:30:00+02:00", "2026-10-26T02:30:00+01:00"];
        check("30 2 * * *", "Europe/Berlin", "2026-10-24T00:00:00Z", &autumn);
        check("R/2026-01-01T02:30:00Z/P1D", "Europe/Berlin", "2026-10-24T00:00:00Z", &autumn);
        let shifted = [spring[0], "2026-03-29T03:30:00+02:00", spring[2]];
        check("R/2026-01-01T02:30:00Z/P1D", "Europe/Berlin", "2026-03-28T00:00:00Z", &shifted);
    }

    #[test]
    fn hours_are_elapsed_time_and_months_are_calendar_months() {
        let hours = ["2026-03-08T13:00:00-07:00", "2026-03-09T13:00:00-07:00"];
        check("R3/2026-03-07T12:00:00Z/PT24H", "PST", "2026-03-08T00:00:00Z", &hours);
        let months =
            ["2026-01-31T00:00:00+02:00", "2026-02-28T00:00:00+02:00", "2026-03-31T00:00:00+02:00"];
        check("R/2026-01-31T00:00:00+02:00/P1M", "", "2026-01-01T00:00:00Z", &months);
        check("0 0 30 2 *", "UTC", "2026-01-01T00:00:00Z", &[]);
    }

    #[test]
    fn malformed_intervals_are_rejected() {
        for text in [
            "",
            "R",
            "R/x/P1D",
            "R//1D",
            "R-1//P1D",
            "R//PT0S",
            "R//-P1D",
            "R/1960-01-01/P1D",
            "5//P1D",
        ] {
            assert!(parse_interval(text, None, Time(1)).is_err(), "{text}");
        }
        assert!(Calendar::check_zone("Mars/Olympus").is_err());
    }
}
