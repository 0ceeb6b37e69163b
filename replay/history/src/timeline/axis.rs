//! Computes the ticks and labels of a chart axis.

use statemachine::Time;

use crate::moment;

const SECOND: u64 = 1000;
const MINUTE: u64 = 60 * SECOND;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
/// Round tick intervals, in milliseconds.
const STEPS: [u64; 28] = [
    1,
    10,
    100,
    SECOND,
    2 * SECOND,
    5 * SECOND,
    10 * SECOND,
    15 * SECOND,
    30 * SECOND,
    MINUTE,
    2 * MINUTE,
    5 * MINUTE,
    10 * MINUTE,
    15 * MINUTE,
    30 * MINUTE,
    HOUR,
    2 * HOUR,
    3 * HOUR,
    6 * HOUR,
    12 * HOUR,
    DAY,
    2 * DAY,
    5 * DAY,
    10 * DAY,
    30 * DAY,
    100 * DAY,
    365 * DAY,
    1000 * DAY,
];

/// Returns at most `max` labelled ticks between `from` and `to`, at a round interval.
pub(super) fn times(from: Time, to: Time, max: u64) -> Vec<(Time, String)> {
    let length = to.since_ms(from);
    let fits = |step: &&u64| length / **step < max;
    let step = *STEPS.iter().find(fits).unwrap_or(&(length / max + 1));
    let first = from.0.div_ceil(step);
    (first..=to.0 / step).map(|number| Time(number * step)).map(|at| (at, text(at, step))).collect()
}

/// Formats only the part of a time that distinguishes it from the adjacent ticks.
fn text(at: Time, step: u64) -> String {
    let full = moment::text(at);
    let part = match step {
        _ if at.0.is_multiple_of(DAY) && step >= MINUTE => 0..10,
        DAY.. => 0..10,
        MINUTE.. => 11..16,
        SECOND.. => 11..19,
        _ => 11..23,
    };
    full[part].to_owned()
}

/// Returns ticks from 0 at a round interval. The last is not below `top`.
pub(super) fn values(top: f64) -> Vec<f64> {
    let magnitude = 10f64.powf((top / 4.0).log10().floor());
    let steps = [1.0, 2.0, 2.5, 5.0, 10.0].map(|factor| factor * magnitude);
    let step = steps.into_iter().find(|step| step * 4.0 >= top * 0.999).unwrap_or(top / 4.0);
    let count = (top * 0.999 / step).ceil() as u32;
    (0..=count).map(|number| f64::from(number) * step).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(from: u64, to: u64, expected: &[&str]) {
        let texts: Vec<_> = times(Time(from), Time(to), 6).into_iter().map(|it| it.1).collect();
        assert_eq!(texts, expected, "{from} to {to}");
    }

    #[test]
    fn times_are_round_and_few() {
        check(0, 0, &["00:00:00.000"]);
        check(1, 2, &["00:00:00.001", "00:00:00.002"]);
        check(2500, 12_000, &["00:00:04", "00:00:06", "00:00:08", "00:00:10", "00:00:12"]);
        check(HOUR, 3 * HOUR, &["01:00", "01:30", "02:00", "02:30", "03:00"]);
        check(20 * HOUR, 30 * HOUR, &["20:00", "22:00", "1970-01-02", "02:00", "04:00", "06:00"]);
        check(DAY, 4 * DAY, &["1970-01-02", "1970-01-03", "1970-01-04", "1970-01-05"]);
        assert!(times(Time(0), Time(u64::MAX), 6).len() <= 7);
    }

    #[test]
    fn values_are_round_and_reach_the_top() {
        let check = |top: f64, expected: &[f64]| assert_eq!(values(top), expected, "{top}");
        check(4.0, &[0.0, 1.0, 2.0, 3.0, 4.0]);
        check(1.0, &[0.0, 0.25, 0.5, 0.75, 1.0]);
        check(7.0, &[0.0, 2.0, 4.0, 6.0, 8.0]);
        check(1100.0, &[0.0, 500.0, 1000.0, 1500.0]);
    }
}
