//! The alerts of Alertmanager's API v2. An alert is identified by its labels, and fires until its `endsAt`.

use std::sync::Arc;

use platform_state::webhooks::{Kind, Notification, Outage};
use serde_json::{Value, json};
use url::Url;

use super::{Renderer, causes, id, line, timestamp};
use crate::Request;

const PATH: &str = "/api/v2/alerts";
/// How long an outage's alert fires without being repeated. A cluster that is down must not seem to have recovered.
const OUTAGE_MS: u64 = 86_400_000;
/// How long the alert of a single event fires. It must outlast the `group_wait` of its route.
const EVENT_MS: u64 = 300_000;

pub(super) fn outages(renderer: &Renderer<'_>, outages: &[Arc<Outage>]) -> Request {
    post(renderer, &outages.iter().map(|outage| of_outage(renderer, outage)).collect())
}

pub(super) fn notification(renderer: &Renderer<'_>, notification: &Notification) -> Request {
    if let Some(outage) = &notification.outage {
        return outages(renderer, std::slice::from_ref(outage));
    }
    let severity = match notification.kind {
        Kind::Test | Kind::RunSucceeded | Kind::ConditionEnded => "info",
        Kind::DataLost => "critical",
        _ => "warning",
    };
    let alert = json!({
        "labels": {
            "alertname": "MesolithEvent",
            "severity": severity,
            "webhook": renderer.webhook,
            "event": notification.kind.as_str(),
            "object": notification.workload,
            "id": id(notification.at, notification.number),
        },
        "annotations": {
            "summary": notification.summary,
            "description": line(notification.message.as_deref().unwrap_or_default()),
        },
        "startsAt": timestamp(notification.at.min(renderer.now)),
        "endsAt": timestamp(renderer.now.after_ms(EVENT_MS)),
        "generatorURL": renderer.link_of(notification),
    });
    post(renderer, &json!([alert]))
}

/// The id is a label, so that a late end does not resolve the next outage of the same object.
fn of_outage(renderer: &Renderer<'_>, outage: &Outage) -> Value {
    let is_workload = matches!(&*outage.kind, "service" | "job" | "framework");
    let end = outage.end.map_or(renderer.now.after_ms(OUTAGE_MS), |end| end.min(renderer.now));
    json!({
        "labels": {
            "alertname": "MesolithOutage",
            "severity": outage.severity.as_str(),
            "webhook": renderer.webhook,
            "kind": outage.kind,
            "object": line(&outage.object),
            "id": id(outage.start, outage.number),
        },
        "annotations": {"summary": outage.summary(), "description": causes(outage).join("\n")},
        "startsAt": timestamp(outage.start.min(end)),
        "endsAt": timestamp(end),
        "generatorURL": renderer.link(if is_workload { &outage.object } else { "" }),
    })
}

/// The webhook's URL is that of Alertmanager, or that of its alerts.
fn post(renderer: &Renderer<'_>, alerts: &Value) -> Request {
    let given = &*renderer.subscription.url;
    let url = Url::parse(given).map(|mut url| {
        let base = url.path().trim_end_matches('/');
        let path = format!("{}{PATH}", base.strip_suffix(PATH).unwrap_or(base));
        url.set_path(&path);
        url.into()
    });
    Request::json(url.unwrap_or_else(|_| given.to_owned()), alerts.to_string())
}
