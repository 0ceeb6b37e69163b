//! Derives the scheduler's `Spec` from a normalized document.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use protocol::v1;
use scheduler_core::model::{
    Amounts, BackoffPolicy, Constraint, DiskType, Field, Kind, Needs, Operator, Port, Spec,
    TaskPolicy, UnreachablePolicy, UpdatePolicy, Volume,
};
use serde_json::{Value, json};
use statemachine::framework::ROLE_BYTES_MAX;
use statemachine::offer::Pattern;
use statemachine::resources::Scalar;

use super::Reader;
use super::shape::Shape;
use crate::error::Report;
use crate::json::Fields;

/// The role of a stateful service that would otherwise have `*`, for which nothing can be reserved.
const STATEFUL_ROLE: &str = "marathon";
/// The default delay between withdrawing an instance with ports and killing it. It exceeds the TTL of DNS records.
const WITHDRAWAL_MS: u64 = 5000;
/// How long an instance without checks must run to count as healthy. A command that exits at once must not replace a
/// working one.
const MINIMUM_RUNNING_MS: u64 = 1000;

/// The most restrictive kind of volume in a definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Storage {
    Ephemeral,
    External,
    Persistent,
}

impl Storage {
    pub(super) fn of(volumes: &[Value]) -> Self {
        let has = |field: &str| {
            volumes.iter().any(|it| !it[field].is_null() && !it[field]["shared"].flag())
        };
        if has("persistent") {
            Self::Persistent
        } else if has("external") {
            Self::External
        } else {
            Self::Ephemeral
        }
    }
}

/// Sets the role. A definition from before Marathon 1.9 names it only in `acceptedResourceRoles`.
pub(super) fn complete_role(
    reader: &mut Reader<'_>,
    document: &mut Value,
    accepted: &Value,
    storage: Storage,
    path: &str,
) {
    let named = accepted.items().iter().map(Fields::text).find(|role| *role != "*");
    let role = match document["role"].as_str().or(named).unwrap_or(reader.default_role) {
        "*" if storage == Storage::Persistent => STATEFUL_ROLE.to_owned(),
        role => role.to_owned(),
    };
    let is_listed = reader
        .settings
        .roles
        .as_ref()
        .is_none_or(|roles| role == "*" || roles.iter().any(|it| **it == *role));
    let cause = match protocol::role::validate(&role) {
        Err(error) => Some(error.to_string()),
        Ok(()) if role.len() > ROLE_BYTES_MAX => {
            Some(format!("must be at most {ROLE_BYTES_MAX} bytes long"))
        }
        Ok(()) => (!is_listed).then(|| format!("role '{role}' is not in the master's --roles")),
    };
    if let Some(cause) = cause {
        reader.report.error(format!("{path}/role"), cause);
    }
    document.set("role", role);
}

/// Sets the upgrade and unreachable strategies, whose defaults depend on the volumes.
pub(super) fn complete_strategies(policy: &mut Value, upgrade_field: &str, storage: Storage) {
    let (minimum, surge) = if storage == Storage::Ephemeral { (1.0, 1.0) } else { (0.5, 0.0) };
    let given = &policy[upgrade_field];
    let upgrade = json!({
        "minimumHealthCapacity": given["minimumHealthCapacity"].as_f64().unwrap_or(minimum),
        "maximumOverCapacity": given["maximumOverCapacity"].as_f64().unwrap_or(surge),
    });
    policy.set(upgrade_field, upgrade);
    let given = &policy["unreachableStrategy"];
    let unreachable = if given.is_string() || given.is_null() && storage == Storage::Persistent {
        json!("disabled")
    } else {
        let inactive = given["inactiveAfterSeconds"].as_u64().unwrap_or(0);
        json!({"inactiveAfterSeconds": inactive, "expungeAfterSeconds": given["expungeAfterSeconds"].as_u64().unwrap_or(inactive)})
    };
    policy.set("unreachableStrategy", unreachable);
}

pub(super) fn spec(
    shape: &Shape<'_>,
    fingerprint: u64,
    definition: Bytes,
    path: &str,
    report: &mut Report,
) -> Spec {
    let (policy, extensions) = (&*shape.policy, &shape.document["mesolith"]);
    let task = |task: &Value| TaskPolicy {
        name: task["name"].as_str().unwrap_or("_app").into(),
        user: task["user"].as_str().map(Into::into),
        max_health_failures: task["healthChecks"]
            .get(0)
            .map(|it| it["maxConsecutiveFailures"].number() as u32),
    };
    let tasks: Vec<TaskPolicy> = shape.tasks.iter().map(|it| task(it)).collect();
    let has_readiness_check = !shape.document["readinessChecks"].items().is_empty();
    let is_checked = has_readiness_check || tasks.iter().any(|it| it.max_health_failures.is_some());
    let duration = |field: &str| extensions.get(field).map(Fields::milliseconds);
    let capacity = |field: &str| (policy["upgradeStrategy"][field].number() * 1e6).round() as u32;
    let is_exclusive =
        Storage::of(shape.document["container"]["volumes"].items()) == Storage::External;
    let unreachable = &policy["unreachableStrategy"];
    Spec {
        kind: shape.kind,
        needs: Arc::new(needs(shape, path, report)),
        tasks,
        has_readiness_check,
        is_exclusive,
        priority: extensions["priority"].number() as i32,
        dependencies: policy["dependencies"]
            .items()
            .iter()
            .filter_map(|it| it.text().parse().ok())
            .collect(),
        service_ports: shape.endpoints.iter().filter_map(|it| it.service).collect(),
        update: UpdatePolicy {
            minimum_healthy_ppm: capacity("minimumHealthCapacity"),
            maximum_surge_ppm: capacity("maximumOverCapacity"),
            canaries: extensions["canaries"].number() as u32,
            minimum_ready_ms: duration("minimumReadySeconds").unwrap_or(if is_checked {
                0
            } else {
                MINIMUM_RUNNING_MS
            }),
            deadline_ms: duration("deadlineSeconds"),
            rolls_back: extensions["autoRollback"].flag(),
        },
        backoff: BackoffPolicy {
            initial_ms: policy["backoffSeconds"].milliseconds(),
            factor_permille: (policy["backoffFactor"].number() * 1000.0).round() as u32,
            maximum_ms: policy["maxLaunchDelaySeconds"].milliseconds(),
        },
        unreachable: unreachable.is_object().then(|| UnreachablePolicy {
            replace_after_ms: unreachable["inactiveAfterSeconds"].milliseconds(),
            expunge_after_ms: unreachable["expungeAfterSeconds"].milliseconds(),
        }),
        stops_oldest_first: policy["killSelection"] == "OLDEST_FIRST",
        withdrawal_ms: duration("withdrawalSeconds").unwrap_or(if shape.endpoints.is_empty() {
            0
        } else {
            WITHDRAWAL_MS
        }),
        fingerprint,
        definition,
    }
}

fn needs(shape: &Shape<'_>, path: &str, report: &mut Report) -> Needs {
    let role = shape.document["role"].text();
    let accepted = shape.policy["acceptedResourceRoles"].items();
    let accepts = |name: &str| accepted.is_empty() || accepted.iter().any(|it| it == name);
    let volumes: Vec<Volume> =
        shape.persistent_volumes().into_iter().map(|(name, it)| volume(name, it)).collect();
    if accepted.iter().any(|it| it != "*" && it != role) || !volumes.is_empty() && !accepts("*") {
        let cause = format!(
            "may contain only \"*\" and the role \"{role}\", and must contain \"*\" with persistent volumes"
        );
        report.error(format!("{path}{}", shape.policy_path("acceptedResourceRoles")), cause);
    }
    let mut constraints = Vec::new();
    for (index, parts) in shape.policy["constraints"].items().iter().enumerate() {
        match constraint(&parts.items().iter().map(Fields::text).collect::<Vec<_>>()) {
            Ok(constraint) => constraints.push(constraint),
            Err(cause) => {
                report.error(format!("{path}{}({index})", shape.policy_path("constraints")), cause);
            }
        }
    }
    let port = |it: &super::Endpoint| {
        Some(Port { task: it.task, fixed: Some(it.host?).filter(|it| *it != 0) })
    };
    Needs {
        role: role.into(),
        accepts_unreserved: accepts("*"),
        accepts_reserved: accepts(role),
        tasks: shape.tasks.iter().map(|it| amounts(it)).collect(),
        executor: (shape.kind == Kind::Pod).then(|| amounts(&shape.document["executorResources"])),
        ports: shape.endpoints.iter().filter_map(port).collect(),
        volumes,
        constraints,
    }
}

fn amounts(task: &Value) -> Amounts {
    let scalar = |name: &str| Scalar::from_f64(task[name].number());
    Amounts { cpus: scalar("cpus"), mem: scalar("mem"), disk: scalar("disk"), gpus: scalar("gpus") }
}

fn volume(name: &str, persistent: &Value) -> Volume {
    let mount = v1::Volume {
        mode: v1::volume::Mode::Rw as i32,
        container_path: name.into(),
        ..v1::Volume::default()
    };
    Volume {
        name: name.into(),
        size: Scalar::from_f64(persistent["size"].number()),
        max_size: persistent["maxSize"].as_f64().map(Scalar::from_f64),
        disk: match persistent["type"].text() {
            "path" => DiskType::Path,
            "mount" => DiskType::Mount,
            _ => DiskType::Root,
        },
        mount: mount.encode_to_vec().into(),
    }
}

/// Parses `[field, operator, value]`.
fn constraint(parts: &[&str]) -> Result<Constraint, String> {
    let (field, operator, value) = match parts {
        [field, operator] | [field, operator, ""] => (*field, *operator, None),
        [field, operator, value] => (*field, *operator, Some(*value)),
        _ => return Err("must be [field, operator] or [field, operator, value]".into()),
    };
    let count = |text: &str| {
        text.parse()
            .ok()
            .filter(|it| *it > 0)
            .ok_or(format!("{operator} requires a positive integer"))
    };
    let pattern = |text: &str| Pattern::new(text).map_err(|error| error.to_string());
    let operator = match (operator.to_ascii_uppercase().as_str(), value) {
        ("UNIQUE", None) => Operator::MaxPer(1),
        ("MAX_PER", Some(value)) => Operator::MaxPer(count(value)?),
        ("GROUP_BY", None) => Operator::GroupBy(0),
        ("GROUP_BY", Some(value)) => Operator::GroupBy(count(value)?),
        ("CLUSTER", None) => Operator::Cluster,
        ("CLUSTER" | "IS", Some(value)) => Operator::Is(value.into()),
        ("LIKE", Some(value)) => Operator::Like(pattern(value)?),
        ("UNLIKE", Some(value)) => Operator::Unlike(pattern(value)?),
        ("UNIQUE", Some(_)) => return Err("UNIQUE takes no value".into()),
        ("MAX_PER" | "IS" | "LIKE" | "UNLIKE", None) => {
            return Err(format!("{operator} requires a value"));
        }
        _ => {
            return Err(
                "the operator must be UNIQUE, CLUSTER, GROUP_BY, MAX_PER, IS, LIKE or UNLIKE"
                    .into(),
            );
        }
    };
    let field = match field {
        "" => return Err("the field must not be empty".into()),
        "hostname" | "@hostname" => Field::Hostname,
        "@region" => Field::Region,
        "@zone" => Field::Zone,
        name => Field::Attribute(name.into()),
    };
    Ok(Constraint { field, operator })
}
