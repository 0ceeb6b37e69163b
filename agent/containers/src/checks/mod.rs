//! Runs the health checks and general checks of tasks without a custom executor. The core interprets the results.

mod connect;
mod http;
mod output;
mod probe;
mod task_http;

use std::time::Duration;

use agent_model::check::{Check, CheckDetails, CheckKind, CheckResult, LONGEST};
use tokio::time::sleep;

pub use self::connect::connect;
use crate::container::CheckContext;

/// Lower bound on the interval between attempts.
const INTERVAL_MIN: Duration = Duration::from_secs(1);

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
    loop {
        // As in Mesos, a zero timeout is unlimited.
        let limit = if check.timeout.is_zero() { LONGEST } else { check.timeout };
        let (result, details) = probe::attempt(&check.probe, &context, limit).await;
        if !report(check.kind, result, details).await {
            return;
        }
        sleep(check.interval.max(INTERVAL_MIN)).await;
    }
}
