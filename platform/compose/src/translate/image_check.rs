//! Lets a service without a health check of its own use its image's `HEALTHCHECK`.

use serde_json::json;

use super::application::Kind;
use super::context::{Context, Draft, seconds};

/// The scheduler's default for an instance without checks, which this one is if its image has none.
const MINIMUM_READY_SECONDS: f64 = 1.0;

pub(super) fn translate<'a>(_: &mut Context<'a>, draft: &mut Draft<'a>) {
    let check = draft.node.get("healthcheck");
    if draft.kind != Kind::Service
        || check.is_some_and(|it| it.is_set("disable") || !it.items_of("test").is_empty())
    {
        return;
    }
    let text = |key: &str| check.map_or("", |it| it.str_of(key));
    let time = |key: &str| seconds(text(key)).unwrap_or(0.0);
    // As in Docker, an unhealthy container keeps running.
    draft.container["healthChecks"] = json!([{
        "probe": {"image": {"retries": text("retries").parse::<u32>().ok()}},
        "startInterval": seconds(text("start_interval")).filter(|it| *it > 0.0),
        "interval": time("interval"),
        "timeout": time("timeout"),
        "gracePeriod": time("start_period"),
        "maxFailures": 0,
    }]);
    let ready = &mut draft.definition["update"]["minimumReady"];
    if ready.is_null() {
        *ready = MINIMUM_READY_SECONDS.into();
    }
}
