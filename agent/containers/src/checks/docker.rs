//! Runs a health check with Docker's timing: that of a Compose file, or the `HEALTHCHECK` of an image.

use std::time::{Duration, Instant};

use agent_model::check::{Check, CheckDetails, CheckKind, CheckResult, LONGEST};
use agent_model::image_check::ImageCheck;
use task_checks::Probe;
use tokio::time::sleep;

use super::runner::Runner;
use super::{INTERVAL_MIN, START_INTERVAL_DIVISOR, START_INTERVAL_MIN, probe};
use crate::container::CheckContext;

/// Docker's default interval and timeout.
const DEFAULT_TIME: Duration = Duration::from_secs(30);
const DEFAULT_START_INTERVAL: Duration = Duration::from_secs(5);
const DEFAULT_RETRIES: u32 = 3;

/// When the attempts run, and which results count. Times are measured from the container's start.
struct Schedule {
    interval: Duration,
    start_interval: Duration,
    /// Ends at the first success.
    start_period: Duration,
    retries: u32,
    failures: u32,
    /// Each reported failure is a journal entry, so the next one must not be before this time.
    quiet_until: Duration,
}

impl Schedule {
    fn pause(&self, now: Duration) -> Duration {
        let pause = if now < self.start_period { self.start_interval } else { self.interval };
        pause.max(START_INTERVAL_MIN)
    }

    /// Counts the result of an attempt, and returns whether to report it.
    fn record(&mut self, began_at: Duration, passes: bool) -> bool {
        if passes {
            (self.failures, self.start_period) = (0, Duration::ZERO);
            return true;
        }
        self.failures = self.failures.saturating_add(u32::from(began_at >= self.start_period));
        let is_reported = self.failures >= self.retries && began_at >= self.quiet_until;
        if is_reported {
            self.quiet_until = began_at + INTERVAL_MIN;
        }
        is_reported
    }
}

/// Runs the check until `report` returns false. If it is the image's, and the image has none, reports one success.
pub(super) async fn run<T: Future<Output = bool>>(
    check: &Check,
    context: &CheckContext,
    report: impl Fn(CheckKind, CheckResult, CheckDetails) -> T,
) {
    let (probe, retries, image) = match &check.probe {
        Probe::Image { retries } => {
            let image = context.image_check.clone().unwrap_or_default();
            (image.command(), retries.or(check.retries), image)
        }
        own => (Some(own.clone()), check.retries, ImageCheck::default()),
    };
    let Some(probe) = probe else {
        report(check.kind, CheckResult::Exit(0), CheckDetails::default()).await;
        return;
    };
    let time = |own: Duration, of_image: Option<i64>| {
        let of_image = Duration::from_nanos(of_image.unwrap_or(0).try_into().unwrap_or(0));
        [own, of_image].into_iter().find(|it| !it.is_zero()).map(|it| it.min(LONGEST))
    };
    let retries = retries.filter(|it| *it > 0).or(image.retries.and_then(|it| it.try_into().ok()));
    let mut schedule = Schedule {
        interval: time(check.interval, image.interval).unwrap_or(DEFAULT_TIME),
        start_interval: time(check.start_interval.unwrap_or_default(), image.start_interval)
            .unwrap_or(DEFAULT_START_INTERVAL),
        start_period: check
            .start_period
            .and_then(|own| time(own, image.start_period))
            .unwrap_or_default(),
        retries: retries.filter(|it| *it > 0).unwrap_or(DEFAULT_RETRIES),
        failures: 0,
        quiet_until: Duration::ZERO,
    };
    let timeout = time(check.timeout, image.timeout).unwrap_or(DEFAULT_TIME);
    let (check, started) = (Check { probe, timeout, ..check.clone() }, Instant::now());
    // Without Docker's timing, an image's check runs early and often, for as long as Docker would wait for it.
    let is_early = check.retries.is_none();
    if is_early {
        let allowed = schedule.interval.saturating_mul(schedule.retries);
        schedule.start_period = schedule.start_period.saturating_add(allowed);
    }
    let mut runner = Runner::default();
    loop {
        if is_early {
            let grown = started.elapsed() / START_INTERVAL_DIVISOR;
            schedule.start_interval =
                grown.max(check.start_interval.unwrap_or_default()).min(schedule.interval);
        }
        sleep(schedule.pause(started.elapsed())).await;
        // Only a report learns that the task has terminated, and failures can stay unreported for long.
        if !context.directory.exists() {
            return;
        }
        let began_at = started.elapsed();
        let (result, details) = probe::attempt(&check, context, &mut runner).await;
        if schedule.record(began_at, result.is_healthy())
            && !report(check.kind, result, details).await
        {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_reported_when_docker_would_act_on_them() {
        for (start_period, results, expected) in [
            (0, "+", "10+"),
            (0, "+--+----", "10+ 40+ 70- 80-"),
            (5, "-----", "26-"),
            (60, "-+---", "4+ 34-"),
        ] {
            let [interval, start_interval, start_period, mut now] =
                [10, 2, start_period, 0].map(Duration::from_secs);
            let mut schedule = Schedule {
                interval,
                start_interval,
                start_period,
                retries: 3,
                failures: 0,
                quiet_until: now,
            };
            let mut reported = Vec::new();
            for result in results.chars() {
                now += schedule.pause(now);
                if schedule.record(now, result == '+') {
                    reported.push(format!("{}{result}", now.as_secs()));
                }
            }
            assert_eq!(reported.join(" "), expected);
        }
    }
}
