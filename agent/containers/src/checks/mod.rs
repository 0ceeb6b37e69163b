//! Runs the health checks and general checks of tasks without a custom executor. The core interprets the results.

mod connect;
mod http;
mod output;
mod probe;

use std::time::Duration;

use agent_model::check::{Check, CheckKind, CheckResult, LONGEST};
use tokio::time::sleep;

use crate::container::CheckContext;

/// Lower bound on the interval between attempts.
const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The result of one attempt, with a description for the status update of a failure.
type Attempt = (CheckResult, String);

/// Runs a check at its interval until `report` returns false.
pub async fn run<T: Future<Output = bool>>(
    check: Check,
    context: CheckContext,
    report: impl Fn(CheckKind, CheckResult, String) -> T,
) {
    sleep(check.delay).await;
    loop {
        // As in Mesos, a zero timeout is unlimited.
        let limit = if check.timeout.is_zero() { LONGEST } else { check.timeout };
        let (result, description) = probe::attempt(&check.probe, &context, limit).await;
        if !report(check.kind, result, description).await {
            return;
        }
        sleep(check.interval.max(INTERVAL_MIN)).await;
    }
}
