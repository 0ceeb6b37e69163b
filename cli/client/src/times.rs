//! Parses the times of `--since`, `--until` and `--at` into milliseconds since the epoch, and durations.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use protocol::time_text::{self, Timestamp};

/// This many years fit into a `Duration`. `humantime` panics on some that overflow.
const UNITS_MAX: f64 = 1e11;

/// Parses the start of a range. A second, a minute or a date means its beginning.
pub(crate) fn since(text: &str) -> Result<u64, String> {
    parse(text, SystemTime::now()).map(|time| milliseconds(time.since_epoch))
}

/// Parses the end of a range, which includes the whole second, minute or day.
pub fn until(text: &str) -> Result<u64, String> {
    let time = parse(text, SystemTime::now())?;
    Ok(milliseconds(time.since_epoch.saturating_add(time.precision)) - 1)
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
