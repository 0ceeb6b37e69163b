//! Runs the `HEALTHCHECK` of a container's image.

use std::time::{Duration, Instant};

use agent_model::check::{Check, CheckDetails, CheckKind, CheckResult, LONGEST};
use tokio::time::sleep;

use super::{INTERVAL_MIN, START_INTERVAL_DIVISOR, probe};
use crate::container::CheckContext;

/// Docker's default interval and timeout.
const DEFAULT_TIME: Duration = Duration::from_secs(30);
const DEFAULT_RETRIES: u32 = 3;
/// The first interval before a success.
const START_INTERVAL: Duration = Duration::from_millis(100);

/// Runs the check until `report` returns false, or reports one success if the image has none.
///
/// As in Docker, a failure is reported after `retries` of them. Until the first success, the check runs more often, and
/// has the time that Docker would give it.
pub(super) async fn run<T: Future<Output = bool>>(
    check: &Check,
    retries: Option<u32>,
    context: &CheckContext,
    report: impl Fn(CheckKind, CheckResult, CheckDetails) -> T,
) {
    let image = context.image_check.clone().unwrap_or_default();
    let Some(command) = image.command() else {
        report(check.kind, CheckResult::Exit(0), CheckDetails::default()).await;
        return;
    };
    let time = |own: Duration, of_image: Option<i64>| {
        let of_image = Duration::from_nanos(of_image.unwrap_or(0).try_into().unwrap_or(0));
        [own, of_image].into_iter().find(|it| !it.is_zero()).map(|it| it.min(LONGEST))
    };
    let interval = time(check.interval, image.interval).unwrap_or(DEFAULT_TIME).max(INTERVAL_MIN);
    let timeout = time(check.timeout, image.timeout).unwrap_or(DEFAULT_TIME);
    let retries = retries.or(image.retries.and_then(|it| it.try_into().ok()));
    let retries = retries.filter(|it| *it > 0).unwrap_or(DEFAULT_RETRIES);
    let startup = time(Duration::ZERO, image.start_period).unwrap_or_default();
    let startup = startup.saturating_add(interval.saturating_mul(retries));
    let (command, began) = (Check { probe: command, timeout, ..check.clone() }, Instant::now());
    // Unset before the first success.
    let mut failures = None;
    loop {
        let (result, details) = probe::attempt(&command, context).await;
        failures = if result.is_healthy() {
            Some(0)
        } else {
            failures.map(|it: u32| it.saturating_add(1))
        };
        let is_starting = failures.is_none() && began.elapsed() < startup;
        let counts = !is_starting && failures.is_none_or(|it| it == 0 || it >= retries);
        if counts && !report(check.kind, result, details).await {
            return;
        }
        let early = (began.elapsed() / START_INTERVAL_DIVISOR).max(START_INTERVAL);
        let early = early.max(check.start_interval.unwrap_or_default());
        sleep(if is_starting { early.min(interval) } else { interval }).await;
    }
}
