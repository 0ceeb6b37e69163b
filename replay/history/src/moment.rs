//! Parses and formats points in the journal: an index, a time, or `now`.

use std::fmt;
use std::str::FromStr;
use std::time::SystemTime;

pub use event_log::moment_text as text;
use protocol::time_text;
use statemachine::Time;

const DAY_MS: u64 = 86_400_000;

/// A point in the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// Immediately after the entry with this index.
    Index(u64),
    /// After every entry up to this time.
    Time(Time),
    /// After the newest entry.
    Now,
}

/// The error for text that is not a valid [`Moment`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is neither an index, nor a time such as 2026-11-20T14:02:03Z (UTC), nor 'now'")]
pub struct NoMoment(String);

impl Moment {
    /// Parses the start of a range. A second or a date means its beginning.
    ///
    /// # Errors
    /// Fails if the text is not an index, a time or `now`.
    pub fn beginning(text: &str) -> Result<Self, NoMoment> {
        Self::read(text, false)
    }

    /// Parses a moment, rounding a second or a date to its end or its beginning.
    fn read(text: &str, to_end: bool) -> Result<Self, NoMoment> {
        if text == "now" {
            return Ok(Self::Now);
        }
        if let Ok(index) = text.parse() {
            return Ok(Self::Index(index));
        }
        // A bare duration is an age.
        let parse = |text: &str| time_text::parse(text, SystemTime::now());
        let is_age = text.ends_with(char::is_alphabetic);
        let time = parse(text)
            .or_else(|error| if is_age { parse(&format!("{text} ago")) } else { Err(error) })
            .map_err(|_| NoMoment(text.to_owned()))?;
        let begin = u64::try_from(time.since_epoch.as_millis()).unwrap_or(u64::MAX);
        let span_ms = time.precision.as_millis() as u64;
        Ok(Self::Time(Time(if to_end { begin.saturating_add(span_ms - 1) } else { begin })))
    }

    /// Returns the start of the second, minute or day that ends at this moment, or else the moment itself.
    pub(crate) fn begin(self) -> Time {
        let Self::Time(Time(at)) = self else { return Time(0) };
        let spans = [DAY_MS, 60_000, 1000, 1];
        let end = at.saturating_add(1);
        let span = spans.into_iter().find(|span| end.is_multiple_of(*span)).unwrap_or(1);
        Time(end - span)
    }
}

impl FromStr for Moment {
    type Err = NoMoment;

    /// Parses the end of a range. A time without a fraction includes its whole second, and a date its whole day.
    fn from_str(text: &str) -> Result<Self, NoMoment> {
        Self::read(text, true)
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Index(index) => write!(f, "index {index}"),
            Self::Time(time) => f.write_str(&text(*time)),
            Self::Now => f.write_str("the newest entry"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_time_can_be_formatted() {
        assert_eq!(text(Time(4)), "1970-01-01T00:00:00.004Z");
        assert_eq!(text(Time(951_782_400_000)), "2000-02-29T00:00:00.000Z");
        assert_eq!(text(Time(u64::MAX)), "9999-12-31T23:59:59.999Z");
    }

    #[test]
    fn begin_rounds_down_to_the_second_or_day() {
        let check = |text: &str, expected| {
            assert_eq!(text.parse().map(Moment::begin), Ok(Time(expected)), "{text}");
        };
        check("1970-01-02", DAY_MS);
        check("1970-01-02T00:00:01Z", DAY_MS + 1000);
        check("1970-01-02T00:00:01.004Z", DAY_MS + 1004);
    }

    #[test]
    fn parses_indexes_times_and_now() {
        let check = |text: &str, expected| assert_eq!(text.parse(), Ok(expected), "{text}");
        check("now", Moment::Now);
        check("1200", Moment::Index(1200));
        check("1970-01-01T00:00:01.004Z", Moment::Time(Time(1004)));
        check("1970-01-01 00:00:01", Moment::Time(Time(1999)));
        check("1970-01-02", Moment::Time(Time(2 * 86_400_000 - 1)));
        assert_eq!(Moment::beginning("1970-01-02"), Ok(Moment::Time(Time(86_400_000))));
        assert_eq!(Moment::beginning("1970-01-01 00:00:01"), Ok(Moment::Time(Time(1000))));
        for bad in ["", "-1", "yesterday", "1969-12-31T23:59:59Z", "2026-13-01T00:00:00Z"] {
            let error = bad.parse::<Moment>().expect_err("no moment").to_string();
            assert!(error.starts_with(&format!("'{bad}' is neither")), "{error}");
        }
    }
}
