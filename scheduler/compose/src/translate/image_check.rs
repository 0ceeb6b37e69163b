//! Lets a service without a health check of its own use its image's `HEALTHCHECK`.

use scheduler_core::template::{HealthCheck, Probe, Seconds};

use super::application::Kind;
use super::context::{Context, Draft, seconds};

/// The scheduler's default for an instance without checks, which this one is if its image has none.
const MINIMUM_READY_SECONDS: f64 = 1.0;

pub(super) fn translate<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    let check = draft.node.get("healthcheck");
    if draft.kind != Kind::Service
        || check.is_some_and(|it| it.is_set("disable") || !it.items_of("test").is_empty())
    {
        return;
    }
    let text = |key: &str| check.map_or("", |it| it.str_of(key));
    let node = check.unwrap_or(draft.node);
    let mut time = |key: &str| context.bounded(node, seconds(text(key)).unwrap_or(0.0));
    // As in Docker, an unhealthy container keeps running.
    draft.container.health_checks.push(HealthCheck {
        probe: Probe::Image { retries: text("retries").parse().ok() },
        delay: Seconds::default(),
        start_interval: (seconds(text("start_interval")) > Some(0.0))
            .then(|| time("start_interval")),
        interval: time("interval"),
        timeout: time("timeout"),
        grace_period: time("start_period"),
        retries: Some(0),
        max_failures: 0,
        ignores_informational: false,
    });
    draft.service.update.minimum_ready.get_or_insert(Seconds::of(MINIMUM_READY_SECONDS));
}
