//! Serves the CLIs of releases 0.3.0 and 0.4.0, which cannot parse a definition with later keys.
//!
//! They read definitions without those keys, and that of 0.3.0 cannot replace a definition that depends on them.

use std::collections::BTreeSet;

use routes::types::PROBLEM_JSON;
use scheduler_admission::definition::ServiceDefinition;
use scheduler_admission::{Command, Error, Request, Response};
use scheduler_core::model::{Path, Scale, Spec};
use scheduler_core::{State, services};
use serde_json::{Value, json};

/// The keys that the objects of a definition had in release 0.3.0, by the key that the object or its list is under.
const KEYS: &[(&str, &str)] = &[
    (
        "spec",
        "id instances perAgent template placement dependencies update backoff unreachable stopsOldestFirst lifecycle \
         name schedule parents suspended count parallelism retries retryDelay retryFactor timeLimit overlap missed \
         latenessMs softError parameters concurrentRuns maxFailures gang noRetryExitCodes",
    ),
    ("lifecycle", "restart retries step waitsFor rollback"),
    ("placement", "role priority constraints avoidsUnreserved avoidsReserved"),
    (
        "update",
        "minimumHealthy maximumSurge canaries minimumReady deadline autoRollback withdrawal labelsInPlace",
    ),
    ("template", "containers pod network volumes routes"),
    ("routes", "host path port protocol stripPrefix allowHttp canaryPercent"),
    ("volumes", "name size maxSize disk constraints"),
    ("network", "bridge named cluster"),
    ("cluster", "aliases segments allow published internal"),
    ("published", "port target protocol loopback"),
    (
        "containers",
        "name command defaultArguments user image resources limits environment labels ports mounts artifacts \
         healthChecks readinessChecks killGracePeriod tty linux",
    ),
    ("resources", "cpus mem disk gpus"),
    ("image", "name runtime forcePull pullSecret privileged parameters"),
    (
        "healthChecks",
        "probe delay interval timeout gracePeriod maxFailures ignoresInformational startInterval",
    ),
    ("probe", "command http tcp image"),
    ("http", "port path tls ipv6 from"),
    ("readinessChecks", "name port path interval timeout statuses tls preservesResponse"),
    ("mounts", "path source readOnly mode"),
    ("source", "host volume scratch secret file directory external group"),
    ("group", "group name size exclusive noCopy seed"),
];
/// The later keys without which a service runs as it did in that release.
const DISPENSABLE: [&str; 6] =
    ["preferences", "keepsContainers", "monitor", "retries", "stopTimeout", "stopped"];
/// The later keys that matter only when their volume is created, or to the merges of later CLIs.
const OF_CREATION: [&str; 5] = ["origin", "host", "checkout", "kind", "prunes"];
/// The keys of a definition that the CLI of 0.4.0 cannot parse. A path leads through every item of a list.
const OF_LEVEL_7: &[&str] = &[
    "lifecycle.autoscale",
    "lifecycle.failover",
    "lifecycle.monitor",
    "preemptible",
    "template.containers.mounts.source.group.kind",
    "template.containers.mounts.source.group.prunes",
    "template.containers.printsDigest",
    "template.containers.requiredPaths",
    "template.containers.resources.networkBandwidth",
    "template.pod.resources.networkBandwidth",
    "template.network.cluster.private",
    "template.network.cluster.shared",
    "template.routes.errorPage",
    "template.routes.hold",
    "template.routes.redirectExact",
];

/// Returns whether a request has the headers of either CLI. Later ones, like nearly all clients, send `User-Agent`.
pub(crate) fn is_older_cli(request: &Request) -> bool {
    // A follower replaces the value of `Accept` when it forwards a request.
    let is_forwarded = request.header("via") == "1.1 mesolith";
    request.header("content-type") == "application/json"
        && request.header("user-agent").is_empty()
        && (is_forwarded || matches!(request.header("accept"), "" | PROBLEM_JSON))
}

fn is_cli_of_0_3(request: &Request) -> bool {
    is_older_cli(request) && request.header("accept").is_empty()
}

/// Returns whether either CLI deploys a Compose file. No other command of theirs defines a group.
pub(crate) fn is_compose_up(request: &Request) -> bool {
    is_older_cli(request) && request.segments().first() == Some(&"groups")
}

/// Removes the later keys below the key `name`, and adds each to `removed` with the key of its object.
fn prune(name: &str, value: &mut Value, removed: &mut BTreeSet<(String, String)>) {
    let fields = match value {
        Value::Array(items) => return items.iter_mut().for_each(|item| prune(name, item, removed)),
        Value::Object(fields) => fields,
        _ => return,
    };
    if matches!(name, "seed" | "directory") {
        // Only regular files have a digest.
        fields.retain(|_, file| file.get("digest").is_some());
        for file in fields.values_mut() {
            *file = json!({"digest": file["digest"], "mode": file["mode"]});
        }
    } else if let Some((_, known)) = KEYS.iter().find(|(object, _)| *object == name) {
        fields.retain(|key, value| {
            let is_known = known.split(' ').any(|known| known == key);
            if !is_known {
                removed.insert((name.to_owned(), key.clone()));
            } else if (name, key.as_str()) != ("probe", "image") {
                prune(key, value, removed);
            }
            is_known
        });
    }
}

fn remove(value: &mut Value, path: &str) {
    match (value, path.split_once('.')) {
        (Value::Array(items), _) => items.iter_mut().for_each(|item| remove(item, path)),
        (Value::Object(fields), Some((key, rest))) => {
            fields.get_mut(key).into_iter().for_each(|field| remove(field, rest));
        }
        (Value::Object(fields), None) => drop(fields.remove(path)),
        _ => {}
    }
}

/// Gives the definitions in the response to a GET the form that its client can parse.
pub(crate) fn adapt(request: &Request, mut response: Response) -> Response {
    let has_definition = matches!(request.segments()[..], ["services" | "jobs" | "runs", _, ..]);
    if has_definition
        && is_older_cli(request)
        && let Ok(Value::Object(mut body)) = serde_json::from_slice(&response.body)
    {
        for (key, value) in body.iter_mut().filter(|(key, _)| *key == "spec" || *key == "template")
        {
            if let Some(stated) = value.get_mut("placement")
                && let Ok(mut placement) =
                    serde_json::from_value::<scheduler_core::template::Placement>(stated.clone())
            {
                placement.restrict_to_level_6();
                *stated = json!(placement);
            }
            if is_cli_of_0_3(request) {
                prune(key, value, &mut BTreeSet::new());
            } else {
                let prefix = if key == "spec" { "" } else { "template." };
                for path in OF_LEVEL_7.iter().filter_map(|path| path.strip_prefix(prefix)) {
                    remove(value, path);
                }
            }
        }
        response.body = Value::Object(body).to_string().into_bytes();
    }
    response
}

fn later_keys(id: &Path, spec: &Spec) -> BTreeSet<(String, String)> {
    let mut removed = BTreeSet::new();
    prune("spec", &mut json!(ServiceDefinition::of(id, spec, Scale::Count(1))), &mut removed);
    removed
}

/// Rejects a definition from the CLI of 0.3.0 which would drop a setting that the CLI cannot see.
pub(crate) fn check_replacement(
    state: &State,
    request: &Request,
    command: &Command,
) -> Result<(), Error> {
    let Command::Services(services::Command::Change(change)) = command else { return Ok(()) };
    if !is_cli_of_0_3(request) || change.undoes.is_some() {
        return Ok(());
    }
    for new in change.services.iter().filter(|definition| definition.restores.is_none()) {
        let Some(old) = state.service(&new.id).map(|service| &service.current.spec) else {
            continue;
        };
        let keeps_volumes = old
            .template
            .group_volumes()
            .all(|volume| new.spec.template.group_volumes().any(|kept| kept.name == volume.name));
        let (before, after) = (later_keys(&new.id, old), later_keys(&new.id, &new.spec));
        let lost = before.difference(&after).find(|(object, key)| {
            let is_spent = keeps_volumes && object == "group" && OF_CREATION.contains(&&**key);
            !is_spent && !DISPENSABLE.contains(&&**key)
        });
        if let Some((object, key)) = lost {
            return Err(Error::Conflict(format!(
                "cannot replace {}: it has the setting '{key}' of '{object}', which release 0.3.0 lacks; \
                 upgrade `mesolith`, or in another client send a User-Agent header",
                new.id
            )));
        }
    }
    Ok(())
}
