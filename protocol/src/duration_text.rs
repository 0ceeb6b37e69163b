//! Parses and formats durations, such as `5secs`, `1.5mins`, `10m` or `1h30m`.

use std::time::Duration;

/// Units from the largest to the smallest, with their length in nanoseconds.
const UNITS: [(&str, u64); 8] = [
    ("weeks", 604_800_000_000_000),
    ("days", 86_400_000_000_000),
    ("hrs", 3_600_000_000_000),
    ("mins", 60_000_000_000),
    ("secs", 1_000_000_000),
    ("ms", 1_000_000),
    ("us", 1_000),
    ("ns", 1),
];

/// An invalid duration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("duration '{text}' {problem}")]
pub struct DurationError {
    text: String,
    problem: &'static str,
}

/// Reads `0`, or one or more numbers with units in descending order.
///
/// # Errors
/// A missing or unknown unit, a negative or non-finite number, and lengths beyond 2^63 ns.
pub fn parse(text: &str) -> Result<Duration, DurationError> {
    let invalid = |problem| DurationError { text: text.to_owned(), problem };
    let mut rest = text.trim();
    if rest == "0" {
        return Ok(Duration::ZERO);
    }
    let (mut nanoseconds, mut previous_unit) = (0.0, u64::MAX);
    loop {
        let split = rest.find(char::is_alphabetic);
        let split = split
            .ok_or_else(|| invalid("has no unit (ns, us, ms, secs, mins, hrs, days, weeks)"))?;
        let (number, tail) = rest.split_at(split);
        rest = tail.trim_start_matches(char::is_alphabetic);
        let unit = unit_nanoseconds(&tail[..tail.len() - rest.len()]).ok_or_else(|| {
            invalid("has an unknown unit (expected ns, us, ms, secs, mins, hrs, days or weeks)")
        })?;
        let number: f64 =
            number.trim().parse().map_err(|_| invalid("does not begin with a number"))?;
        if unit >= previous_unit {
            return Err(invalid("must list larger units first"));
        }
        previous_unit = unit;
        nanoseconds += number * unit as f64;
        if number < 0.0 || nanoseconds >= 9.2e18 {
            return Err(invalid("is negative or too long"));
        }
        if rest.is_empty() {
            return Ok(Duration::from_nanos(nanoseconds.round() as u64));
        }
    }
}

fn unit_nanoseconds(unit: &str) -> Option<u64> {
    let lowercase = unit.to_lowercase();
    let canonical = match lowercase.as_str() {
        // systemd reads a capital M as months.
        "m" if unit == "M" => return None,
        "w" | "wk" | "wks" | "week" => "weeks",
        "d" | "day" => "days",
        "h" | "hr" | "hour" | "hours" => "hrs",
        "m" | "min" | "minute" | "minutes" => "mins",
        "s" | "sec" | "second" | "seconds" => "secs",
        "msec" | "msecs" | "millis" | "millisecond" | "milliseconds" => "ms",
        "\u{b5}s" | "\u{3bc}s" | "usec" | "microsecond" | "microseconds" => "us",
        "nsec" | "nanosecond" | "nanoseconds" => "ns",
        other => other,
    };
    UNITS.iter().find(|(name, _)| *name == canonical).map(|(_, length)| *length)
}

/// Formats a duration in the largest unit that divides it, as Mesos does (60 seconds is `1mins`).
pub fn format(duration: Duration) -> String {
    let nanoseconds = duration.as_nanos();
    let whole = UNITS.iter().find(|(_, length)| {
        nanoseconds >= u128::from(*length) && nanoseconds.is_multiple_of(u128::from(*length))
    });
    match whole {
        Some((name, length)) => format!("{}{name}", nanoseconds / u128::from(*length)),
        None => "0ns".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn check(text: &str, expected_ns: Option<u64>) {
        assert_eq!(parse(text).ok(), expected_ns.map(Duration::from_nanos), "{text}");
    }

    #[test]
    fn units_are_read() {
        check("5secs", Some(5_000_000_000));
        check("1mins", Some(60_000_000_000));
        check("1.5ms", Some(1_500_000));
        check("1weeks", Some(604_800_000_000_000));
        check("0ns", Some(0));
        check("2weeks", Some(1_209_600_000_000_000));
        check("1.5hrs", Some(5_400_000_000_000));
    }

    #[test]
    fn common_spellings_are_read() {
        for text in ["90m", "90min", "90 Minutes", "1h30m", " 1 hour 30 mins ", "1.5H", "5400s"] {
            check(text, Some(5_400_000_000_000));
        }
        check("1day", Some(86_400_000_000_000));
        check("0", Some(0));
    }

    #[test]
    fn invalid_durations_are_rejected() {
        for text in [
            "",
            "5",
            "secs",
            "5parsecs",
            "-1secs",
            "NaNsecs",
            "1e30weeks",
            "5 0secs",
            "1.2.3secs",
            "1h30",
            "1M",
            "1h-5m",
            "1m1h",
            "1,5h",
        ] {
            check(text, None);
        }
    }

    #[test]
    fn the_largest_whole_unit_is_written() {
        for text in ["5secs", "1mins", "90secs", "1weeks", "36hrs", "0ns", "1500us"] {
            assert_eq!(parse(text).map(format), Ok(text.to_owned()));
        }
    }

    proptest! {
        #[test]
        fn formatting_round_trips(nanoseconds in 0..1_u64 << 52) {
            let duration = Duration::from_nanos(nanoseconds);
            prop_assert_eq!(parse(&format(duration)), Ok(duration));
        }
    }
}
