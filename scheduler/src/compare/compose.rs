//! Gives the fields of a typed definition the keys of a Compose file. A field without such a key keeps its name, so
//! none is lost.

use scheduler_admission::json::Fields;
use scheduler_core::template::Parameter;
use serde_json::{Value, json};

/// The fields whose values stay as they are, each with its key and its unit.
#[rustfmt::skip]
const KEYS: [(&str, &str, &str); 46] = [
    ("image.privileged", "privileged", ""), ("image.pullSecret", "pullSecret", ""), ("image.name", "image", ""),
    ("command.entrypoint", "command", ""), ("killGracePeriod", "stop_grace_period", "s"),
    ("instances", "deploy.replicas", ""), ("count", "deploy.replicas", ""), ("resources.gpus", "gpus", ""),
    ("resources.cpus", "deploy.resources.reservations.cpus", ""),
    ("resources.mem", "deploy.resources.reservations.memory", "M"),
    ("limits.cpus.atMost", "deploy.resources.limits.cpus", ""),
    ("limits.mem.atMost", "deploy.resources.limits.memory", "M"),
    ("lifecycle.retries", "deploy.restart_policy.max_attempts", ""), ("retries", "deploy.restart_policy.max_attempts", ""),
    ("backoff.initial", "deploy.restart_policy.delay", "s"), ("retryDelay", "deploy.restart_policy.delay", "s"),
    ("update.minimumReady", "deploy.update_config.monitor", "s"), ("lifecycle.monitor", "x-mesolith.monitor", "s"),
    ("lifecycle.rollback.batch", "deploy.rollback_config.parallelism", ""),
    ("lifecycle.rollback.minimumReady", "deploy.rollback_config.monitor", "s"),
    ("network.cluster.segments", "networks", ""), ("network.cluster.aliases", "aliases", ""),
    ("network.cluster.private", "private", ""), ("network.cluster.shared", "shared_networks", ""),
    ("network.cluster.internal", "internal", ""), ("network.cluster.allow", "x-mesolith.allow", ""),
    ("placement.preferences", "deploy.placement.preferences", ""),
    ("placement.priority", "x-mesolith.priority", ""), ("lifecycle.step", "x-mesolith.job", ""),
    ("update.canaries", "x-mesolith.canaries", ""), ("update.deadline", "x-mesolith.deadline", "s"),
    ("update.withdrawal", "x-mesolith.withdrawal", "s"), ("lifecycle.scratch", "x-mesolith.scratch", ""),
    ("lifecycle.autoscale.min", "x-mesolith.autoscale.min", ""), ("lifecycle.autoscale.max", "x-mesolith.autoscale.max", ""),
    ("lifecycle.autoscale.cpus", "x-mesolith.autoscale.cpus", ""), ("lifecycle.autoscale.requests", "x-mesolith.autoscale.requests", ""),
    ("lifecycle.autoscale.scaleDownAfter", "x-mesolith.autoscale.scale_down_after", "s"),
    ("lifecycle.failover.maxLoss", "x-mesolith.failover.max_loss", "s"),
    ("lifecycle.members.set", "x-mesolith.members.set", ""), ("lifecycle.members.ordered", "x-mesolith.members.ordered", ""),
    ("lifecycle.members.maxDown", "x-mesolith.members.max_down", ""), ("lifecycle.members.mayStop", "x-mesolith.members.may_stop", ""),
    ("resources.networkBandwidth", "x-mesolith.bandwidth", ""),
    ("schedule.expression", "x-mesolith.schedule", ""), ("schedule.timeZone", "x-mesolith.time_zone", ""),
];
/// The time for which the translation lets a health check fail after its `retries`.
const REPLACEMENT_SECONDS: f64 = 300.0;

/// Renames the fields of a flattened definition, whose container has these parameters.
pub(super) fn rename(mut renamed: Value, parameters: &[Parameter]) -> Value {
    let fields = &mut renamed;
    if fields["update"].is_object() {
        health_check(fields);
        update(fields);
    }
    lists(fields);
    take(fields, "expandsHostname");
    let owner = take(fields, "network.cluster.joins").owned();
    put(fields, "network_mode", owner.map(|name| format!("service:{name}")));
    for (field, value, key, word) in [
        ("image.runtime", json!("docker"), "", None),
        ("command.entrypoint", json!([]), "", None),
        ("limits.cpus", json!("unlimited"), "", None),
        ("limits.mem", json!("unlimited"), "", None),
        ("update.autoRollback", json!(false), "", None),
        (
            "update.autoRollback",
            json!(true),
            "deploy.update_config.failure_action",
            Some("rollback"),
        ),
        ("image.forcePull", json!(true), "pull_policy", Some("always")),
        ("perAgent", json!(true), "deploy.mode", Some("global")),
        ("network", json!("host"), "network_mode", Some("host")),
        ("network.named", json!([{"name": "none"}]), "network_mode", Some("none")),
        (
            "lifecycle.rollback.stopsFirst",
            json!(true),
            "deploy.rollback_config.order",
            Some("stop-first"),
        ),
        (
            "lifecycle.rollback.stopsFirst",
            json!(false),
            "deploy.rollback_config.order",
            Some("start-first"),
        ),
    ] {
        if take_if(fields, field, &value) {
            put(fields, key, word);
        }
    }
    take(fields, "image.parameters");
    for (field, key, unit) in KEYS {
        let value = with_unit(take(fields, field), unit);
        put(fields, key, value);
    }
    for parameter in parameters {
        let (_, value) = parameter.spelling();
        put(fields, &parameter.compose_key(), value);
    }
    renamed
}

/// Leaves out the defaults, which depend on whether the check has a `test`.
fn health_check(fields: &mut Value) {
    let mut check = take(fields, "healthChecks")[0].clone();
    put(fields, "healthcheck.disable", check.is_null().then_some(true));
    let (shell, exec) =
        (take(&mut check, "probe.command.shell"), take(&mut check, "probe.command.exec.program"));
    let has_test = shell.is_string() || exec.is_string();
    put(&mut check, "test", if exec.is_null() { shell } else { json!(["CMD", exec]) });
    for argument in take(&mut check, "probe.command.exec.arguments").texts() {
        put(&mut check, "test", argument);
    }
    take_if(fields, "update.minimumReady", &json!(if has_test { 0.0 } else { 1.0 }));
    let mut retries = take(&mut check, "probe.image.retries");
    let further = (REPLACEMENT_SECONDS / check["interval"].number().max(1.0)).ceil();
    if has_test && check["maxFailures"].number() > further {
        retries = json!((take(&mut check, "maxFailures").number() - further) as u32);
    }
    take_if(&mut check, "retries", &json!(0));
    if check["retries"].is_null() {
        put(&mut check, "retries", retries);
    }
    take_if(&mut check, "maxFailures", &json!(0));
    for (field, key, default) in [
        ("delay", "delay", 0.0),
        ("interval", "interval", 30.0),
        ("timeout", "timeout", 30.0),
        ("gracePeriod", "start_period", 0.0),
        ("startInterval", "start_interval", 0.05),
    ] {
        take_if(&mut check, field, &json!(if has_test { default } else { 0.0 }));
        let value = with_unit(take(&mut check, field), "s");
        put(&mut check, key, value);
    }
    put(fields, "healthcheck", check);
}

/// Describes the restart policy of a service, and the pace of its updates as a share of its instances.
fn update(fields: &mut Value) {
    let restart = match take(fields, "lifecycle.restart").text() {
        "never" => "no",
        "onFailure" => "on-failure",
        _ => "always",
    };
    put(fields, "restart", restart);
    let (order, share) = if take_if(fields, "update.maximumSurge", &json!(0.0)) {
        ("stop-first", 1.0 - take(fields, "update.minimumHealthy").number())
    } else {
        take_if(fields, "update.minimumHealthy", &json!(1.0));
        ("start-first", take(fields, "update.maximumSurge").number())
    };
    put(fields, "deploy.update_config.order", order);
    put(fields, "deploy.update_config.parallelism", format!("{}%", (share * 1e6).round() / 1e4));
}

/// Rewrites the items of lists in Compose's short syntax.
fn lists(fields: &mut Value) {
    let mut rewrite = |field, key, item: fn(&Value) -> Value| {
        let list = take(fields, field);
        put(fields, key, list.as_array().map(|items| items.iter().map(item).collect::<Value>()));
    };
    rewrite("ports", "expose", Value::clone);
    rewrite("network.cluster.exposed", "expose", Value::clone);
    rewrite("network.cluster.published", "ports", |port| {
        let address = if port["loopback"].flag() { "127.0.0.1:" } else { "" };
        let protocol = if port["protocol"] == "udp" { "/udp" } else { "" };
        format!("{address}{}:{}{protocol}", port["port"], port["target"]).into()
    });
    rewrite("placement.constraints", "x-mesolith.constraints", |rule| {
        let parts = ["field", "operator", "value"].into_iter().filter_map(|key| rule[key].as_str());
        parts.collect::<Vec<_>>().join(":").into()
    });
    rewrite("lifecycle.waitsFor", "depends_on", |other| {
        let condition = if other["until"] == "started" { "" } else { " (healthy or completed)" };
        format!("{}{condition}", other["service"].text()).into()
    });
    rewrite("postStart", "post_start", Value::clone);
    rewrite("preStop", "pre_stop", Value::clone);
    rewrite("routes", "x-mesolith.ingress", Value::clone);
    for mount in take(fields, "mounts").items() {
        let key = if mount["source"]["secret"].is_string() { "secrets" } else { "volumes" };
        put(fields, key, vec![short_mount(mount.clone())]);
    }
}

/// Formats a mount as `SOURCE:TARGET[:ro]`, followed by its other settings.
fn short_mount(mut mount: Value) -> String {
    let is_read_only = take(&mut mount, "readOnly").flag();
    let mut sources =
        ["source.group.name", "source.external.name", "source.host", "source.secret"].into_iter();
    let source = sources.find_map(|field| take(&mut mount, field).owned()).unwrap_or_default();
    let mut words = vec![format!(
        "{source}:{}{}",
        take(&mut mount, "path").text(),
        if is_read_only { ":ro" } else { "" }
    )];
    take(&mut mount, "source.group.group");
    let settings =
        ["source.group", "source.external", "source"].map(|field| take(&mut mount, field));
    let settings = settings.iter().chain([&mount]).flat_map(Value::entries);
    words.extend(settings.map(|(key, value)| format!("{key}={value}")));
    words.join(" ")
}

fn with_unit(value: Value, unit: &str) -> Value {
    value
        .as_f64()
        .filter(|_| !unit.is_empty())
        .map_or(value, |number| format!("{number}{unit}").into())
}

/// Removes the field at a dotted path, and the objects that are then empty.
fn take(fields: &mut Value, path: &str) -> Value {
    let Some((key, rest)) = path.split_once('.') else { return fields.extract(path) };
    let value = fields.get_mut(key).map_or_default(|inner| take(inner, rest));
    if fields[key] == json!({}) {
        fields.extract(key);
    }
    value
}

/// Removes a field if it has this value, and returns whether it had.
fn take_if(fields: &mut Value, path: &str, value: &Value) -> bool {
    path.split('.').fold(&*fields, |inner, key| &inner[key]) == value
        && !take(fields, path).is_null()
}

/// Sets the field at a dotted path. If it has a value, it becomes the list of both.
fn put(fields: &mut Value, path: &str, value: impl Into<Value>) {
    let value = value.into();
    if value.is_null() || value == json!({}) {
        return;
    }
    let field = path.split('.').fold(fields, |inner, key| {
        if inner.is_object() || inner.is_null() { &mut inner[key] } else { inner }
    });
    let items = |list| if let Value::Array(items) = list { items } else { vec![list] };
    *field = if field.is_null() {
        value
    } else {
        [field.take(), value].into_iter().flat_map(items).collect()
    };
}
