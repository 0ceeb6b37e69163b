//! The body of a webhook's request.

use std::time::{Duration, UNIX_EPOCH};

use platform_state::webhooks::Notification;
use serde_json::{Value, json};
use statemachine::Time;

/// The last millisecond of the year 9999, the limit of RFC 3339.
const LAST_MS: u64 = 253_402_300_799_999;

/// Renders a notification as JSON. Chat servers show its `text`.
pub fn payload(webhook: &str, notification: &Notification) -> String {
    let Notification {
        number,
        at,
        kind,
        workload,
        summary,
        run,
        due,
        failed_indexes,
        deployment,
        message,
        condition,
    } = notification;
    let is_service = workload.starts_with('/');
    let mut body = json!({
        // A restore from a backup uses the numbers again.
        "id": format!("{}-{number}", at.0),
        "webhook": webhook,
        "kind": kind.as_str(),
        "time": timestamp(*at),
        "text": summary,
        "job": (!is_service && !workload.is_empty()).then_some(workload),
        "run": run,
        "due": due.map(timestamp),
        "failedIndexes": failed_indexes,
        "service": is_service.then_some(workload),
        "deployment": deployment,
        "message": message,
        "condition": condition.as_ref().map(|condition| json!({
            "code": condition.code,
            "kind": condition.kind,
            "object": condition.object,
            "start": timestamp(condition.start),
            "end": condition.end.map(timestamp),
        })),
    });
    if let Value::Object(fields) = &mut body {
        fields.retain(|_, it| !it.is_null());
    }
    body.to_string()
}

fn timestamp(time: Time) -> String {
    let time = UNIX_EPOCH + Duration::from_millis(time.0.min(LAST_MS));
    humantime::format_rfc3339_millis(time).to_string()
}
