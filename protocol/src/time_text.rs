//! Parses points in time: `2026-11-20 14:02`, RFC 3339, `14:02`, `10m ago`, `in 2h`, `@1795183320` and `now`.
//!
//! A time without an offset is in UTC, and a time without a date is on the current day.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::duration_text;

const MILLISECOND: Duration = Duration::from_millis(1);

/// A point in time, and the precision that it was written with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timestamp {
    /// The start of the named day, minute, second or millisecond.
    pub since_epoch: Duration,
    /// The length of that unit.
    pub precision: Duration,
}

/// Parses an absolute time, or one relative to `now`.
pub fn parse(text: &str, now: SystemTime) -> Result<Timestamp, String> {
    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    relative(text.trim(), now)
        .map(|since_epoch| Timestamp { since_epoch, precision: MILLISECOND })
        .or_else(|| absolute(&text.trim().to_ascii_uppercase(), now))
        .ok_or_else(|| {
            format!(
                "invalid time '{text}': expected a form such as '2026-11-20 14:02' (UTC), \
             2026-11-20T14:02:03+01:00, '10m ago' or 'in 2h'"
            )
        })
}

fn relative(text: &str, now: Duration) -> Option<Duration> {
    if let Some(past) = text.strip_suffix(" ago").or_else(|| text.strip_prefix('-')) {
        now.checked_sub(duration_text::parse(past).ok()?)
    } else if let Some(future) = text.strip_prefix("in ").or_else(|| text.strip_prefix('+')) {
        now.checked_add(duration_text::parse(future).ok()?)
    } else if let Some(seconds) = text.strip_prefix('@') {
        Duration::try_from_secs_f64(seconds.parse().ok()?).ok()
    } else {
        text.eq_ignore_ascii_case("now").then_some(now)
    }
}

fn absolute(text: &str, now: Duration) -> Option<Timestamp> {
    let text = ["Z", "UTC", "GMT"]
        .iter()
        .find_map(|zone| text.strip_suffix(zone))
        .unwrap_or(text)
        .trim_end();
    let (text, offset) = match (text.find(':'), text.rfind(['+', '-'])) {
        (Some(colon), Some(sign)) if sign > colon => {
            (text[..sign].trim_end(), offset_seconds(&text[sign..])?)
        }
        _ => (text, 0),
    };
    let today = humantime::format_rfc3339(UNIX_EPOCH + shift(now, offset)?).to_string();
    let (date, clock) = match text.split_once(['T', ' ']) {
        Some((date, clock)) => (date, clock.trim_start()),
        None if text.contains(':') => (today.get(..10)?, text),
        None => (text, ""),
    };
    let (clock, precision) = match clock.split(':').collect::<Vec<_>>()[..] {
        [""] => ("00:00:00".to_owned(), Duration::from_hours(24)),
        ["", ..] => return None,
        [hour, minute] => (format!("{hour:0>2}:{minute}:00"), Duration::from_secs(60)),
        [hour, minute, second] => {
            let precision = if second.contains('.') { MILLISECOND } else { Duration::from_secs(1) };
            (format!("{hour:0>2}:{minute}:{second}"), precision)
        }
        _ => return None,
    };
    let rfc3339 =
        Some(format!("{}T{clock}Z", date.replace('/', "-"))).filter(|it| it.is_ascii())?;
    let local = humantime::parse_rfc3339(&rfc3339).ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(Timestamp { since_epoch: shift(local, -offset)?, precision })
}

/// Parses `+HH`, `+HHMM` or `+HH:MM`, or the same with a minus sign.
fn offset_seconds(text: &str) -> Option<i64> {
    let digits = text[1..].replacen(':', "", 1);
    let number: i64 = digits.parse().ok()?;
    let (hours, minutes) = match digits.len() {
        2 => (number, 0),
        4 => (number / 100, number % 100),
        _ => return None,
    };
    let sign = if text.starts_with('-') { -1 } else { 1 };
    (hours < 24 && minutes < 60).then_some(sign * (hours * 3600 + minutes * 60))
}

fn shift(time: Duration, seconds: i64) -> Option<Duration> {
    Some(Duration::new(time.as_secs().checked_add_signed(seconds)?, time.subsec_nanos()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_spellings_name_the_same_time() {
        let now = UNIX_EPOCH + Duration::from_hours(26);
        let seconds = |text| parse(text, now).map(|time| time.since_epoch.as_secs());
        for text in [
            "1970-01-02T03:00:00Z",
            "1970-01-02t03:00:00.000z",
            "1970-01-02 03:00",
            "1970/01/02 3:00:00 UTC",
            "1970-01-02T08:30+05:30",
            "1970-01-01 22:00:00 -0500",
            "03:00",
            "in 1h",
            "@97200",
        ] {
            assert_eq!(seconds(text), Ok(97_200), "{text}");
        }
        assert_eq!([seconds("2hrs ago"), seconds("1970-01-02")], [Ok(86_400), Ok(86_400)]);
        for text in [
            "",
            "01/02/1970",
            "1970-02-30",
            "25:00",
            "3:00 PM",
            "1970-01-02 03:00 CET",
            "03:00+99",
            "9weeks ago",
            "é:é",
        ] {
            seconds(text).expect_err(text);
        }
    }
}
