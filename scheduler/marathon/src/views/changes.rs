//! Renders the differences between definitions, and the result of a dry run.

use std::collections::BTreeSet;

use scheduler_core::Event;
use scheduler_core::model::{ActionKind, Version};
use scheduler_core::services::forecast;
use serde_json::{Value, json};

use super::{Context, deployments};
use crate::definition::with_instances;
use crate::json::Fields;

/// Lists the fields that differ as `{path, from, to}`.
pub(crate) fn between(before: &Version, after: &Version) -> Value {
    let mut changes = Vec::new();
    diff(
        "",
        &with_instances(&before.spec, before.scale),
        &with_instances(&after.spec, after.scale),
        &mut changes,
    );
    changes.into()
}

fn diff(path: &str, before: &Value, after: &Value, changes: &mut Vec<Value>) {
    match (before, after) {
        _ if before == after => {}
        (Value::Object(one), Value::Object(other)) => {
            for key in one.keys().chain(other.keys()).collect::<BTreeSet<_>>() {
                diff(&format!("{path}/{key}"), &before[key], &after[key], changes);
            }
        }
        (Value::Array(one), Value::Array(other)) if one.len() == other.len() => {
            for (index, (one, other)) in one.iter().zip(other).enumerate() {
                diff(&format!("{path}({index})"), one, other, changes);
            }
        }
        _ => changes.push(json!({"path": path, "from": before, "to": after})),
    }
}

/// Renders what the events of a request would do. `ignored` lists its unknown fields.
pub(crate) fn dry_run(context: Context<'_>, events: &[Event], ignored: &[String]) -> Value {
    let steps = match events.first() {
        Some(Event::DeploymentStarted { steps, .. }) => &steps[..],
        _ => &[],
    };
    let mut after = context.state.clone();
    for event in events {
        scheduler_core::apply(&mut after, context.view.now, event);
    }
    let forecasts = forecast(context.state, context.view, events);
    let mut forecasts = forecasts.iter().peekable();
    let services = steps.iter().flatten().map(|action| {
        let id = &action.service;
        let mut entry =
            json!({"id": id.as_str(), "action": deployments::verb(action.kind).to_lowercase()});
        let versions = context
            .state
            .service(id)
            .zip(after.service(id))
            .filter(|(it, _)| context.may_view(&it.current.spec));
        entry.set(
            "changes",
            versions.map_or_else(
                || json!([]),
                |(before, after)| between(&before.current, &after.current),
            ),
        );
        let destroys = context
            .state
            .service(id)
            .is_some_and(|it| it.instances.values().any(|it| it.reservation.is_some()));
        entry.set("destroysVolumes", destroys && action.kind == ActionKind::Stop);
        if let Some(it) = forecasts.next_if(|it| it.service == *id) {
            entry.set("desired", it.desired);
            entry.set("stops", it.stops);
            entry.set("launches", it.launches);
            entry.set("fitting", it.fitting);
            entry.set("evicts", super::evictions::victims(context, &it.evictions));
            entry.set("reason", it.explanation.as_ref().map(ToString::to_string));
        }
        entry
    });
    let services: Value = services.collect();
    json!({
        "steps": steps.iter().map(|it| deployments::step(it)).collect::<Value>(),
        "fits": services.items().iter().all(|it| it["reason"].is_null()),
        "services": services,
        "ignoredFields": ignored,
    })
}
