//! The body in Mesolith's own format.

use platform_state::webhooks::{Notification, Outage};
use serde_json::{Value, json};

use super::{Renderer, id, timestamp};

pub(super) fn body(renderer: &Renderer<'_>, notification: &Notification) -> Value {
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
        outage,
    } = notification;
    let is_service = workload.starts_with('/');
    let mut body = json!({
        "id": id(*at, *number),
        "webhook": renderer.webhook,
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
        "outage": outage.as_deref().map(of_outage),
        "link": outage.is_some().then(|| renderer.link_of(notification)),
    });
    if let Value::Object(fields) = &mut body {
        fields.retain(|_, it| !it.is_null());
    }
    body
}

fn of_outage(outage: &Outage) -> Value {
    let problems = outage.problems.iter().map(
        |it| json!({"code": it.code, "kind": it.kind, "object": it.object, "cause": it.cause}),
    );
    json!({
        "id": id(outage.start, outage.number),
        "severity": outage.severity.as_str(),
        "kind": outage.kind,
        "object": outage.object,
        "start": timestamp(outage.start),
        "end": outage.end.map(timestamp),
        "problems": problems.collect::<Vec<_>>(),
        "omitted": outage.omitted,
    })
}
