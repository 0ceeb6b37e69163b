//! Translates health checks, placement and update settings.

use scheduler_core::services::MONITOR_MS;
use scheduler_core::template::{Command, HealthCheck, Probe, Seconds};

use super::application::Kind;
use super::context::{Context, Draft, number, seconds};
use crate::node::Node;

/// Docker's default interval and timeout of a health check.
const CHECK_SECONDS: f64 = 30.0;
/// Docker never kills an unhealthy container, so an instance is replaced only after this further time.
const REPLACEMENT_SECONDS: f64 = 300.0;
/// The time that an update with `failure_action` has to pull an image and start an instance.
const DEADLINE_SECONDS: f64 = 60.0;

pub(super) fn translate<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    draft.take("deploy");
    draft.take("scale");
    placement(context, draft);
    let modes =
        ["replicated", "replicated-job", if draft.kind == Kind::Service { "global" } else { "" }];
    if let Some(it) = draft.deployed(&["mode"]).filter(|it| !modes.contains(&it.as_str())) {
        context.error(it, "not supported; use replicated, replicated-job, or for a service global");
    }
    if let Some(it) = draft.deployed(&["endpoint_mode"]).filter(|it| it.as_str() != "vip") {
        context.warn(it, format!("ignored: tasks.{} resolves to the instances", draft.name));
    }
    let check = draft.take("healthcheck").filter(|it| !is_disabled(it));
    draft.service.per_agent = draft.is_global();
    draft.service.instances = (!draft.is_global()).then(|| draft.instances());
    if draft.kind != Kind::Service {
        let config = draft.deployed(&["update_config"]).filter(|_| draft.kind != Kind::Step);
        for it in check.into_iter().chain(config) {
            context.warn(it, "ignored: the service runs to completion; remove it");
        }
        return;
    }
    let startup = check.map_or(0.0, |it| health_check(context, draft, it));
    update(context, draft, startup);
}

fn is_disabled(check: &Node) -> bool {
    check.is_set("disable")
        || check.items_of("test").first().is_some_and(|it| it.as_str() == "NONE")
}

/// Returns the time after which Docker would call an instance unhealthy that never passes the check.
fn health_check(context: &mut Context<'_>, draft: &mut Draft<'_>, check: &Node) -> f64 {
    let command = match check.items_of("test").iter().map(Node::as_str).collect::<Vec<_>>()[..] {
        ["CMD", ref argv @ ..] if !argv.is_empty() => {
            Command::of_argv(argv.iter().map(|&word| word.into()).collect())
        }
        ["CMD-SHELL", text, ..] => Command::Shell(text.into()),
        [] => return 0.0,
        _ => {
            context
                .error(check, "`test` must start with CMD, CMD-SHELL or NONE, and have a command");
            return 0.0;
        }
    };
    let time = |key: &str| seconds(check.str_of(key)).filter(|it| *it > 0.0);
    let (interval, start) =
        (time("interval").unwrap_or(CHECK_SECONDS), time("start_period").unwrap_or(0.0));
    let retries = check.str_of("retries").parse::<u32>().ok().filter(|it| *it > 0).unwrap_or(3);
    // Killing a database would only start its recovery again.
    let failures = if draft.has_data || draft.is_exclusive {
        0
    } else {
        retries.saturating_add((REPLACEMENT_SECONDS / interval.max(1.0)).ceil() as u32)
    };
    draft.container.health_checks.push(HealthCheck {
        probe: Probe::Command(command),
        delay: Seconds::default(),
        start_interval: time("start_interval").map(|it| context.bounded(check, it)),
        retries: Some(retries),
        interval: context.bounded(check, interval),
        timeout: context.bounded(check, time("timeout").unwrap_or(CHECK_SECONDS)),
        grace_period: context.bounded(check, start),
        max_failures: failures,
        ignores_informational: false,
    });
    start + interval * f64::from(retries)
}

fn placement<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    let Some(placement) = draft.deployed(&["placement"]) else { return };
    let field = |name: &'a str| match name.trim() {
        "node.hostname" => Some("hostname"),
        other => other.strip_prefix("node.labels.").or(other.strip_prefix("engine.labels.")),
    };
    for it in placement.items_of("constraints") {
        let Some((name, value)) = it.as_str().split_once("==").or(it.as_str().split_once("!="))
        else {
            context.error(it, "expected FIELD == VALUE or FIELD != VALUE");
            continue;
        };
        let escape =
            |it: char| if it.is_alphanumeric() { it.to_string() } else { format!("\\{it}") };
        match (field(name), name.trim(), value.trim()) {
            (Some(field), _, value) if it.as_str().contains("==") => {
                draft.constrain(it, field, "IS", value);
            }
            (Some(field), _, value) => {
                draft.constrain(
                    it,
                    field,
                    "UNLIKE",
                    &value.chars().map(escape).collect::<String>(),
                );
            }
            (None, "node.role", role) => constrain_role(context, draft, it, role),
            (None, "node.platform.os", system) => {
                if system.eq_ignore_ascii_case("linux") != it.as_str().contains("==") {
                    context.cannot_honor(it, "every agent runs Linux; remove the service");
                }
            }
            _ => context
                .error(it, "not supported; use node.hostname, node.role or node.labels.ATTRIBUTE"),
        }
    }
    for it in placement.items_of("preferences") {
        match field(it.str_of("spread")) {
            Some(field) => {
                draft.origins.insert("placement/preferences".into(), it.place.clone());
                super::context::add(&mut draft.service.placement.preferences, field.into());
            }
            None => context.error(it, "not supported; use node.hostname or node.labels.ATTRIBUTE"),
        }
    }
    if let Some(it) = placement.get("max_replicas_per_node") {
        draft.constrain(it, "hostname", "MAX_PER", it.as_str());
        // A new instance may find no agent until an old one has stopped.
        draft.is_exclusive = true;
    }
}

/// Translates a constraint on `node.role`. Swarm's managers are the hosts of the masters.
fn constrain_role(context: &mut Context<'_>, draft: &mut Draft<'_>, constraint: &Node, role: &str) {
    let is_manager = role.eq_ignore_ascii_case("manager");
    if !is_manager && !role.eq_ignore_ascii_case("worker") {
        context.cannot_honor(constraint, "expected the role manager or worker");
    } else if context.honors(constraint) {
        let is_master = is_manager == constraint.as_str().contains("==");
        draft.constrain(constraint, "@role", "IS", if is_master { "master" } else { "agent" });
    }
}

fn update<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>, startup: f64) {
    let config = draft.deployed(&["update_config"]);
    let get = |key: &str| config?.get(key);
    let count = f64::from(draft.instances().max(1));
    let must_stop = draft.has_data || draft.is_exclusive;
    let order = get("order").map(|it| (it, it.as_str() == "stop-first"));
    if let Some((it, false)) = order.filter(|_| draft.has_data) {
        context.warn(
            it,
            "ignored: the only instance with a volume stops before its successor starts, unless its mount is `shared`",
        );
    }
    let stops_first = draft.has_data || order.map_or(must_stop, |(_, it)| it);
    let default = if stops_first || config.is_some() { 1.0 } else { count };
    let batch = get("parallelism").map_or(default, number);
    let share = if batch > 0.0 { (batch / count).min(1.0) } else { 1.0 };
    // The scheduler rounds the minimum up and the surge down, in millionths.
    let share = (share * 1e6).ceil() / 1e6;
    let (update, node) = (&mut draft.service.update, config.unwrap_or(draft.node));
    update.minimum_healthy = Some(if stops_first { 1.0 - share } else { 1.0 });
    update.maximum_surge = Some(if stops_first { 0.0 } else { share });
    let times = ["delay", "monitor"].into_iter().filter_map(|key| seconds(get(key)?.as_str()));
    let ready = times.reduce(f64::max);
    update.minimum_ready = ready.map(|ready| context.bounded(node, ready));
    // `minimum_ready` covers a longer time.
    let monitor = get("monitor")
        .and_then(|given| seconds(given.as_str()))
        .map(|time| context.bounded(node, time));
    draft.service.lifecycle.monitor = monitor.filter(|time: &Seconds| time.ms < MONITOR_MS);
    match get("failure_action").map(|it| (it, it.as_str())) {
        Some((_, action @ ("rollback" | "pause"))) => {
            let deadline = DEADLINE_SECONDS + startup + ready.unwrap_or(0.0);
            update.deadline = Some(context.bounded(node, deadline));
            update.auto_rollback = action == "rollback";
        }
        Some((it, _)) => context
            .warn(it, "ignored: an update waits for healthy instances; use pause or rollback"),
        None => {}
    }
    if let Some(it) = config {
        context.ignore(
            it,
            &["max_failure_ratio"],
            "an update waits for healthy instances; remove it",
        );
    }
}
