//! Translates the scheduling fields of a normalized app or pod.

use scheduler_admission::definition::{Backoff, ServiceDefinition, Unreachable, Update};
use scheduler_admission::json::Fields;
use scheduler_admission::{Reader, default_capacities};
use scheduler_core::model::Kind;
use scheduler_core::template::{Placement, Rule, Seconds, Template};
use serde_json::{Value, json};

use super::shape::Shape;

/// Sets the role and the strategies, whose defaults depend on the volumes.
pub(super) fn complete(reader: &Reader<'_>, kind: Kind, document: &mut Value, template: &Template) {
    let is_stateful = !template.volumes.is_empty();
    // A definition from before Marathon 1.9 names its role only in `acceptedResourceRoles`.
    let placement =
        if kind == Kind::App { &*document } else { &document["scheduling"]["placement"] };
    let named =
        placement["acceptedResourceRoles"].items().iter().map(Fields::text).find(|it| *it != "*");
    let role = reader.role(document["role"].as_str().or(named), is_stateful);
    document.set("role", role);
    let (policy, upgrade_field) = match kind {
        Kind::App => (document, "upgradeStrategy"),
        Kind::Pod => (&mut document["scheduling"], "upgrade"),
    };
    let ((minimum, surge), given) = (default_capacities(template), &policy[upgrade_field]);
    let upgrade = json!({
        "minimumHealthCapacity": given["minimumHealthCapacity"].as_f64().unwrap_or(minimum),
        "maximumOverCapacity": given["maximumOverCapacity"].as_f64().unwrap_or(surge),
    });
    policy.set(upgrade_field, upgrade);
    let given = &policy["unreachableStrategy"];
    let unreachable = if given.is_string() || given.is_null() && is_stateful {
        json!("disabled")
    } else {
        let inactive = given["inactiveAfterSeconds"].as_u64().unwrap_or(0);
        let expunge = given["expungeAfterSeconds"].as_u64().unwrap_or(inactive);
        json!({"inactiveAfterSeconds": inactive, "expungeAfterSeconds": expunge})
    };
    policy.set("unreachableStrategy", unreachable);
}

pub(super) fn rule(parts: &Value) -> Result<Rule, &'static str> {
    Rule::of_parts(&parts.items().iter().map(Fields::text).collect::<Vec<_>>())
}

pub(super) fn definition(
    shape: &Shape<'_>,
    template: Template,
    instances: u32,
) -> ServiceDefinition {
    let (policy, extensions) = (&*shape.policy, &shape.document["mesolith"]);
    let (role, accepted) = (shape.document["role"].text(), policy["acceptedResourceRoles"].items());
    let avoids = |name: &str| !accepted.is_empty() && accepted.iter().all(|it| it != name);
    let seconds = |value: &Value| Seconds::of(value.number());
    let (upgrade, unreachable) = (&policy["upgradeStrategy"], &policy["unreachableStrategy"]);
    let replacement = Unreachable::Replace {
        after: seconds(&unreachable["inactiveAfterSeconds"]),
        expunge_after: seconds(&unreachable["expungeAfterSeconds"]),
    };
    ServiceDefinition {
        id: shape.document["id"].text().to_owned(),
        instances: Some(instances),
        per_agent: extensions["perAgent"].flag(),
        template,
        placement: Placement {
            role: Some(role.into()),
            priority: extensions["priority"].number() as i32,
            constraints: policy["constraints"]
                .items()
                .iter()
                .filter_map(|it| rule(it).ok())
                .collect(),
            preferences: Vec::new(),
            avoids_unreserved: avoids("*"),
            avoids_reserved: avoids(role),
        },
        dependencies: policy["dependencies"].texts(),
        update: Update {
            minimum_healthy: upgrade["minimumHealthCapacity"].as_f64(),
            maximum_surge: upgrade["maximumOverCapacity"].as_f64(),
            canaries: extensions["canaries"].number() as u32,
            minimum_ready: extensions.get("minimumReadySeconds").map(seconds),
            deadline: extensions.get("deadlineSeconds").map(seconds),
            auto_rollback: extensions["autoRollback"].flag(),
            withdrawal: extensions.get("withdrawalSeconds").map(seconds),
            labels_in_place: extensions["labelsInPlace"].flag(),
        },
        backoff: Backoff {
            initial: seconds(&policy["backoffSeconds"]),
            factor: policy["backoffFactor"].number(),
            maximum: seconds(&policy["maxLaunchDelaySeconds"]),
        },
        unreachable: Some(if unreachable.is_object() { replacement } else { Unreachable::Keep }),
        stops_oldest_first: policy["killSelection"] == "OLDEST_FIRST",
        ..ServiceDefinition::default()
    }
}
