//! Parses the times of `--since`, `--until` and `--at` into milliseconds since the epoch, and durations.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use protocol::time_text::{self, Timestamp};

/// This many years fit into a `Duration`. `humantime` panics on some that overflow.
const UNITS_MAX: f64 = 1e11;

const DAY: Duration = Duration::from_hours(24);
/// A time this far ahead is still the present, because clocks differ.
const SKEW: Duration = Duration::from_secs(60);

/// The end of a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct End {
    milliseconds: u64,
    /// Whether it is a time of day that is still to come today, and therefore stands for yesterday's.
    is_yesterday: bool,
}

impl End {
    /// Returns it in milliseconds. A time of day stays today's if yesterday's precedes the start.
    pub fn after(self, since: Option<u64>) -> u64 {
        let is_today = self.is_yesterday && since.is_some_and(|since| since > self.milliseconds);
        self.milliseconds + if is_today { milliseconds(DAY) } else { 0 }
    }
}

/// Parses the start of a range. A second, a minute or a date means its beginning.
pub(crate) fn since(text: &str) -> Result<u64, String> {
    start_at(text, SystemTime::now())
}

fn start_at(text: &str, now: SystemTime) -> Result<u64, String> {
    let (time, _) = latest(text, now)?;
    if is_future(time, now) {
        return Err(
            "this is in the future; a time is in UTC unless it has an offset, as in 14:02+01:00"
                .into(),
        );
    }
    Ok(milliseconds(time.since_epoch))
}

/// Parses the end of a range, which includes the whole second, minute or day.
pub(crate) fn end(text: &str) -> Result<End, String> {
    end_at(text, SystemTime::now())
}

fn end_at(text: &str, now: SystemTime) -> Result<End, String> {
    let (time, is_yesterday) = latest(text, now)?;
    Ok(End { milliseconds: last_millisecond(time), is_yesterday })
}

/// Like [`end`], but a time of day is always today's, so that a restore never takes an older backup than intended.
pub fn until(text: &str) -> Result<u64, String> {
    parse(text, SystemTime::now()).map(last_millisecond)
}

fn last_millisecond(time: Timestamp) -> u64 {
    milliseconds(time.since_epoch.saturating_add(time.precision)) - 1
}

fn is_future(time: Timestamp, now: SystemTime) -> bool {
    time.since_epoch > now.duration_since(UNIX_EPOCH).unwrap_or_default() + SKEW
}

/// Reads a time of day as the latest such time, and returns whether that was yesterday.
fn latest(text: &str, now: SystemTime) -> Result<(Timestamp, bool), String> {
    let time = parse(text, now)?;
    // Of the texts with a colon, only a time without a date depends on the day.
    let earlier = now.checked_sub(DAY).filter(|_| text.contains(':') && is_future(time, now));
    let earlier = earlier.and_then(|day| parse(text, day).ok()).filter(|earlier| *earlier != time);
    Ok((earlier.unwrap_or(time), earlier.is_some()))
}

/// Parses a duration for a flag of Docker's, where a plain number is in seconds.
pub(crate) fn seconds(text: &str) -> Result<u32, String> {
    text.parse().or_else(|_| {
        let duration = protocol::duration_text::parse(text).map_err(|error| error.to_string())?;
        Ok(duration.as_secs_f64().ceil() as u32)
    })
}

/// Parses a duration that may also have months and years.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    protocol::duration_text::parse(text).or_else(|error| {
        // `humantime` allows spaces within a number.
        let compact = text.replace(char::is_whitespace, "");
        let numbers = compact.split(|it: char| !it.is_ascii_digit() && it != '.');
        let whole = numbers.filter_map(|it| it.split('.').next()?.parse::<f64>().ok());
        let parsed = (whole.sum::<f64>() <= UNITS_MAX).then(|| humantime::parse_duration(text));
        parsed.and_then(Result::ok).ok_or_else(|| error.to_string())
    })
}

fn milliseconds(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

/// Reads a bare duration as an age.
fn parse(text: &str, now: SystemTime) -> Result<Timestamp, String> {
    let aged = || {
        let age = parse_duration(text).ok()?;
        let since_epoch = now.duration_since(UNIX_EPOCH).ok()?.saturating_sub(age);
        Some(Timestamp { since_epoch, precision: Duration::from_millis(1) })
    };
    time_text::parse(text, now).ok().or_else(aged).ok_or_else(|| {
        "expected an age such as 12h, or a time such as 14:02 or '2030-01-31 14:02' (UTC)".into()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_that_overflows_is_an_error() {
        assert_eq!(parse_duration("1y 1s"), Ok(Duration::from_secs(31_557_601)));
        for text in ["18446744073709551615s 1000ms", "18446 74407 37095 51615s 1000ms"] {
            parse_duration(text).expect_err(text);
            since(text).expect_err(text);
        }
    }

    #[test]
    fn a_time_of_day_is_the_latest_such_time() {
        let (now, hour) = (UNIX_EPOCH + DAY + Duration::from_hours(3), 3_600_000);
        assert_eq!(
            ["23:00", "02:00"].map(|text| start_at(text, now)),
            [Ok(23 * hour), Ok(26 * hour)]
        );
        let last_hour = |since, text| end_at(text, now).map(|end| end.after(since) / hour);
        assert_eq!(last_hour(Some(23 * hour), "23:30"), Ok(23));
        assert_eq!(
            [last_hour(Some(26 * hour), "04:00"), last_hour(None, "04:00")],
            [Ok(28), Ok(4)]
        );
        for text in ["1970-01-02 04:00", "in 1h"] {
            assert!(start_at(text, now).is_err_and(|error| error.contains("future")), "{text}");
        }
    }

    #[test]
    fn ages_and_times_are_read() {
        let now = UNIX_EPOCH + Duration::from_secs(7200);
        for text in ["1h", "60mins", "1h ago", "01:00", "1970-01-01T02:00:00+01:00", "@3600"] {
            assert_eq!(parse(text, now).map(|it| it.since_epoch.as_secs()), Ok(3600), "{text}");
        }
        assert_eq!([since("1970-01-02"), until("1970-01-01")], [Ok(86_400_000), Ok(86_399_999)]);
        for text in ["", "12", "soon"] {
            since(text).expect_err(text);
        }
    }
}
