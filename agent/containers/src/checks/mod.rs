//! Runs the health checks and general checks of tasks without a custom executor. The core interprets the results.

mod connect;
mod docker;
mod http;
mod masking;
mod output;
mod pauses;
mod probe;
mod route;
mod runner;

use std::time::Duration;

use agent_model::check::{Check, CheckDetails, CheckKind, CheckResult};
use task_checks::Probe;
use tokio::time::{Instant, sleep};

pub use self::connect::connect;
pub use self::pauses::excuse_until;
pub use self::probe::check_stop;
pub(crate) use self::probe::run_hook;
pub use self::route::request_route;
use self::runner::Runner;
use crate::container::CheckContext;

/// Lower bound on the interval between attempts.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Lower bound on the interval before the first success.
const START_INTERVAL_MIN: Duration = Duration::from_millis(50);
/// That interval grows to this share of the time since the start, so that a slow start causes few attempts.
const START_INTERVAL_DIVISOR: u32 = 10;

/// The result of one attempt.
type Attempt = (CheckResult, CheckDetails);

fn described(result: CheckResult, description: String) -> Attempt {
    (result, CheckDetails { description, response: None })
}

fn timed_out(subject: &str, limit: Duration) -> String {
    format!("{subject} timed out after {} s", limit.as_secs_f64())
}

/// Runs a check at its interval until `report` returns false.
pub async fn run<T: Future<Output = bool>>(
    check: Check,
    context: CheckContext,
    report: impl Fn(CheckKind, CheckResult, CheckDetails) -> T,
) {
    sleep(check.delay).await;
    if check.retries.is_some() || matches!(check.probe, Probe::Image { .. }) {
        return Box::pin(docker::run(&check, &context, report)).await;
    }
    let (interval, mut start_interval) = (check.interval.max(INTERVAL_MIN), check.start_interval);
    let (began, mut reported_at) = (Instant::now(), Instant::now());
    let mut runner = Runner::default();
    loop {
        let (result, details) = probe::attempt(&check, &context, &mut runner).await;
        start_interval = start_interval.filter(|_| !result.is_healthy());
        if start_interval.is_none() || reported_at.elapsed() >= interval {
            if !report(check.kind, result, details).await {
                return;
            }
            reported_at = Instant::now();
        }
        let grown = (began.elapsed() / START_INTERVAL_DIVISOR).max(START_INTERVAL_MIN);
        sleep(start_interval.map_or(interval, |it| it.max(grown).min(interval))).await;
    }
}
