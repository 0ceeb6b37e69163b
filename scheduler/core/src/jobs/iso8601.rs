//! Parses ISO 8601 schedules and durations, in the forms that Chronos accepts through Joda-Time.

use jiff::fmt::temporal::{Pieces, SpanParser};
use jiff::tz::Offset;
use jiff::{Span, SpanRelativeTo, Unit};
use statemachine::Time;

use super::calendar::{Calendar, time_of};
use crate::model::{Recurrence, Schedule};

const PERIOD_MIN_MS: u64 = 1000;

/// Java's abbreviations, as Joda-Time resolves them. Its `EST` and `MST` observe daylight saving time.
const JAVA_ZONES: [(&str, &str); 27] = [
    ("ACT", "Australia/Darwin"),
    ("AET", "Australia/Sydney"),
    ("AGT", "America/Argentina/Buenos_Aires"),
    ("ART", "Africa/Cairo"),
    ("AST", "America/Anchorage"),
    ("BET", "America/Sao_Paulo"),
    ("BST", "Asia/Dhaka"),
    ("CAT", "Africa/Harare"),
    ("CNT", "America/St_Johns"),
    ("CST", "America/Chicago"),
    ("CTT", "Asia/Shanghai"),
    ("EAT", "Africa/Addis_Ababa"),
    ("ECT", "Europe/Paris"),
    ("EST", "America/New_York"),
    ("IET", "America/Indiana/Indianapolis"),
    ("IST", "Asia/Kolkata"),
    ("JST", "Asia/Tokyo"),
    ("MIT", "Pacific/Apia"),
    ("MST", "America/Denver"),
    ("NET", "Asia/Yerevan"),
    ("NST", "Pacific/Auckland"),
    ("PLT", "Asia/Karachi"),
    ("PNT", "America/Phoenix"),
    ("PRT", "America/Puerto_Rico"),
    ("PST", "America/Los_Angeles"),
    ("SST", "Pacific/Guadalcanal"),
    ("VST", "Asia/Ho_Chi_Minh"),
];

/// Translates the name that Java has for a time zone, such as `PST` or `GMT+2`. Other names stay.
pub fn java_zone(name: &str) -> String {
    if let Some((_, known)) = JAVA_ZONES.iter().find(|(alias, _)| *alias == name) {
        return (*known).to_owned();
    }
    match name.strip_prefix("GMT").and_then(|it| it.split_at_checked(1)) {
        Some((sign @ ("+" | "-"), offset)) => format!("{sign}{}", padded(offset)),
        _ => name.to_owned(),
    }
}

/// Parses `R[n]/[start]/period`. As in Chronos, `zone` overrides the offset of the start, and no start means `now`.
pub fn parse_interval(text: &str, zone: Option<&str>, now: Time) -> Result<Schedule, String> {
    let syntax = || "expected R[n]/[start]/period, such as R/2026-01-01T03:00:00Z/P1D".to_owned();
    let [count, start, period] = text.trim().split('/').collect::<Vec<_>>()[..] else {
        return Err(syntax());
    };
    let count = count.strip_prefix('R').ok_or_else(syntax)?;
    let repetitions =
        (!count.is_empty()).then(|| count.parse()).transpose().map_err(|_| syntax())?;
    let period = if period == "P" { "PT0S" } else { period };
    if parse_duration_ms(period)? < PERIOD_MIN_MS && repetitions.is_none_or(|it| it > 1) {
        return Err("the period must be at least one second".into());
    }
    let zone = zone.map(java_zone);
    let (start, zone) = match start {
        "" => (now, zone.unwrap_or_else(|| "UTC".into())),
        start => parse_start(start, zone)?,
    };
    let rule = Recurrence::Interval { start, period: period.into(), repetitions };
    Ok(Schedule { zone: zone.into(), rule })
}

fn parse_start(text: &str, zone: Option<String>) -> Result<(Time, String), String> {
    let invalid = |error: jiff::Error| format!("invalid start time: {error}");
    let text = completed(text).unwrap_or_else(|| text.to_owned());
    let pieces = Pieces::parse(&text).map_err(invalid)?;
    let offset = pieces.to_numeric_offset();
    let own = offset.filter(|it| *it != Offset::UTC).map(|it| it.to_string());
    let name = zone.or(own).unwrap_or_else(|| "UTC".into());
    let civil = pieces.date().to_datetime(pieces.time().unwrap_or_default());
    let start =
        Calendar::zone(&name)?.to_ambiguous_zoned_datetime(civil).compatible().map_err(invalid)?;
    Ok((time_of(&start).ok_or("the start must not be before 1970")?, name))
}

/// Rewrites a partial, ordinal or week date, and fields of one digit, as a calendar date with a time.
fn completed(text: &str) -> Option<String> {
    let (date, rest) = text.split_once(['T', 't']).unwrap_or((text, ""));
    let (time, offset) = rest.split_at(rest.find(['Z', 'z', '+', '-']).unwrap_or(rest.len()));
    let (full, format) = match date.split('-').collect::<Vec<_>>()[..] {
        [year] if year.len() == 4 => (format!("{date}-1-1"), "%Y-%m-%d"),
        [_, week] if week.starts_with('W') => (format!("{date}-1"), "%G-W%V-%u"),
        [_, week, _] if week.starts_with('W') => (date.to_owned(), "%G-W%V-%u"),
        [_, day] if day.len() == 3 => (date.to_owned(), "%Y-%j"),
        [_, _] => (format!("{date}-1"), "%Y-%m-%d"),
        _ => (date.to_owned(), "%Y-%m-%d"),
    };
    let date = jiff::fmt::strtime::parse(format, full).ok()?.to_date().ok()?;
    Some(format!("{date}T{}{offset}", padded(time)))
}

/// Gives each field at least two digits before its fraction.
fn padded(text: &str) -> String {
    let pad = |field: &str| {
        let digits = field.find(['.', ',']).unwrap_or(field.len());
        format!("{}{field}", "0".repeat(2_usize.saturating_sub(digits)))
    };
    text.split(':').map(pad).collect::<Vec<_>>().join(":")
}

/// Parses an ISO 8601 duration, with months of 30 days.
pub fn parse_duration_ms(text: &str) -> Result<u64, String> {
    let span = parse_span(text)?;
    let days = i64::from(span.get_years()) * 365 + i64::from(span.get_months()) * 30;
    let rest =
        span.years(0).months(0).total((Unit::Millisecond, SpanRelativeTo::days_are_24_hours()));
    let rest = rest.map_err(|error| format!("invalid duration: {error}"))?;
    Ok(rest as u64 + days as u64 * 86_400_000)
}

pub(super) fn parse_span(text: &str) -> Result<Span, String> {
    let span = SpanParser::new().parse_span(text).ok().filter(|it| !it.is_negative());
    span.ok_or_else(|| "expected an ISO 8601 duration such as PT30M or P1D".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(text: &str, zone: Option<&str>) -> String {
        let schedule = parse_interval(&format!("R1/{text}/P"), zone, Time(0)).expect(text);
        let calendar = Calendar::new(&schedule).expect("valid");
        calendar.format(calendar.after(Time(0)).expect("a slot"))
    }

    /// The expected values are those of Joda-Time.
    #[test]
    fn starts_are_read_as_in_chronos() {
        for text in
            ["2008-03", "2008-03-01", "2008-03-01T", "2008-03-01TZ", "2008-061", "2008-W09-6"]
        {
            assert_eq!(start(text, None), "2008-03-01T00:00:00+00:00");
        }
        for (text, expected) in [
            ("2008", "2008-01-01T00:00:00+00:00"),
            ("2008-W09", "2008-02-25T00:00:00+00:00"),
            ("2008-3-1T2:3:4Z", "2008-03-01T02:03:04+00:00"),
            ("2008-03-01t13z", "2008-03-01T13:00:00+00:00"),
            ("2008-03-01T13:00-0200", "2008-03-01T13:00:00-02:00"),
            ("2008-03-01T13:00:00,5+02", "2008-03-01T13:00:00.500+02:00"),
        ] {
            assert_eq!(start(text, None), expected);
        }
    }

    #[test]
    fn zones_have_their_java_meaning() {
        let offsets = [("BST", "+06:00"), ("EST", "-04:00"), ("GMT+2", "+02:00")];
        for (zone, offset) in offsets.into_iter().chain([("GMT-5:30", "-05:30"), ("GMT", "+00:00")])
        {
            let expected = format!("2008-07-01T13:00:00{offset}");
            assert_eq!(start("2008-07-01T13:00:00-01:00", Some(zone)), expected);
        }
        for (_, name) in JAVA_ZONES {
            assert_eq!(Calendar::check_zone(name), Ok(()));
        }
    }
}
