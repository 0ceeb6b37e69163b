//! Translates `depends_on`, restart policies, hooks and `rollback_config`.

use scheduler_core::template::{Hook, Milestone, Pace, Prerequisite, Restart};

use super::application::Kind;
use super::context::{Context, Draft, EXTENSION, add, seconds};
use super::names::label;
use crate::node::Node;

/// The retries of a step or job whose restart policy names no number.
const RETRIES: u32 = 10;
/// How long an instance without a health check must run to count as healthy.
const READY_SECONDS: f64 = 1.0;

pub(super) fn translate<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    draft.service.lifecycle.keeps_containers = draft.kind.is_service();
    dependencies(context, draft);
    restart(context, draft);
    rollback(context, draft);
    draft.container.post_start = hooks(context, draft, "post_start");
    draft.container.pre_stop = hooks(context, draft, "pre_stop");
}

fn hooks<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>, key: &str) -> Vec<Hook> {
    let given = draft.take_items(key);
    if !draft.kind.is_service() {
        context.ignore(draft.node, &[key], "`run` and scheduled jobs have no hooks");
        return Vec::new();
    }
    let hook = |node: &Node| {
        context.only(node, &["command", "environment", "privileged", "user", "working_dir"]);
        if node.is_set("privileged") && !draft.node.is_set("privileged") {
            context.error(node, "a hook has the privileges of its service; remove `privileged`");
        }
        let text = |key: &str| Some(node.str_of(key).to_owned()).filter(|it| !it.is_empty());
        let variables = node.entries_of("environment").filter(|(_, it)| !it.is_null());
        Hook {
            command: node.items_of("command").iter().map(|it| it.as_str().to_owned()).collect(),
            user: text("user"),
            working_directory: text("working_dir"),
            environment: variables
                .map(|(name, it)| (name.to_owned(), it.as_str().to_owned()))
                .collect(),
        }
    };
    given.iter().map(hook).collect()
}

fn dependencies<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    for (name, it) in draft.take("depends_on").into_iter().flat_map(Node::entries) {
        if !context.services.contains_key(name) {
            continue;
        }
        if context.kind(name) == Kind::Scheduled {
            context.error(it, "nothing can wait for a scheduled job; remove the dependency");
        } else if draft.kind.is_service() {
            let is_start = it.str_of("condition") == "service_started";
            let until = if is_start { Milestone::Started } else { Milestone::Deployed };
            add(
                &mut draft.service.lifecycle.waits_for,
                Prerequisite { service: label(name), until },
            );
        }
        // A link and a joined network imply the key.
        if draft.node.get("links").is_none() && draft.service.template.network.joined().is_none() {
            context.ignore(it, &["restart"], "the dependency keeps its address when it restarts");
        }
    }
}

/// Returns the policy of a service that names none. Docker's is `no`, but a cluster must replace a server that crashes.
fn default_policy(draft: &Draft<'_>) -> &'static str {
    let has = |key| draft.node.get(key).is_some_and(|it| it.is_map() || !it.items().is_empty());
    let is_server = ["ports", "expose"].into_iter().any(has)
        || !draft.service.template.volumes.is_empty()
        || draft.node.get("healthcheck").is_some_and(|it| it.items_of("test").len() > 1)
        || draft.node.get(EXTENSION).is_some_and(|it| it.get("ingress").is_some());
    if draft.kind == Kind::Service && (is_server || draft.is_global()) { "always" } else { "no" }
}

fn restart<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    let (short, long) = (draft.take("restart"), draft.deployed(&["restart_policy"]));
    let node = long.or(short).unwrap_or(draft.node);
    let (condition, attempts) = match (long, short.map_or(default_policy(draft), Node::as_str)) {
        (Some(it), _) => {
            (it.get("condition").map_or("any", Node::as_str), it.str_of("max_attempts"))
        }
        (None, text) => text.split_once(':').unwrap_or((text, "")),
    };
    let delay = long.and_then(|it| seconds(it.str_of("delay")));
    if let Some(it) = long {
        context.ignore(it, &["window"], "the delay between restarts grows instead");
    }
    let Ok(attempts) =
        Some(attempts).filter(|it| !it.is_empty()).map(str::parse::<u32>).transpose()
    else {
        return context.error(node, "expected a whole number of restarts");
    };
    // As in Docker, 0 is unlimited.
    let attempts = attempts.filter(|it| *it > 0);
    let (policy, retries) = match (condition, draft.kind) {
        ("no" | "none" | "false", _) => (Restart::Never, None),
        ("any" | "always" | "unless-stopped", Kind::Service) => {
            if attempts.is_some() {
                context.cannot_honor(
                    node,
                    "only the condition on-failure can limit the restarts; use that",
                );
            }
            (Restart::Always, None)
        }
        ("on-failure", Kind::Service) => (Restart::OnFailure, attempts),
        ("any" | "always" | "unless-stopped" | "on-failure", _) => {
            (Restart::OnFailure, attempts.or(Some(RETRIES)))
        }
        _ => return context.error(node, "expected no, always, unless-stopped or on-failure"),
    };
    if !draft.kind.is_service() {
        draft.job.retries = retries.unwrap_or(0);
        draft.job.retry_delay = Some(context.bounded(node, delay.unwrap_or(1.0)));
        return;
    }
    if let Some(delay) = delay {
        let backoff = &mut draft.service.backoff;
        backoff.initial = context.bounded(node, delay);
        backoff.maximum = backoff.maximum.max(backoff.initial);
    }
    if draft.is_global() && policy != Restart::Always {
        let cause = "a global service restarts whenever it exits; use always";
        if policy == Restart::Never || retries.is_some() {
            return context.cannot_honor(node, cause);
        }
        return context.warn(node, cause);
    }
    let lifecycle = &mut draft.service.lifecycle;
    (lifecycle.restart, lifecycle.retries) = (policy, retries);
    lifecycle.step = draft.kind == Kind::Step;
}

fn rollback<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    if draft.kind == Kind::Step {
        // A failed step undoes the deployment if a failed update of any service would.
        let action = |it: &&'a Node| it.get("deploy")?.get("update_config")?.get("failure_action");
        let mut actions = context.services.values().filter_map(action);
        draft.service.update.auto_rollback =
            *context.index.rolls_back.get_or_init(|| actions.any(|it| it.as_str() == "rollback"));
    }
    let Some(config) = draft.deployed(&["rollback_config"]) else { return };
    if draft.kind != Kind::Service {
        return context.warn(config, "ignored: a rollback runs no step or job; remove it");
    }
    let reason = "a rollback waits for healthy instances; remove it";
    context.ignore(config, &["failure_action", "max_failure_ratio"], reason);
    let ready = ["delay", "monitor"].into_iter().filter_map(|key| seconds(config.str_of(key)));
    let has_check = draft.node.get("healthcheck").is_some_and(|it| it.items_of("test").len() > 1);
    let ready = ready.reduce(f64::max).unwrap_or(if has_check { 0.0 } else { READY_SECONDS });
    let order = config.get("order").map(Node::as_str);
    draft.service.lifecycle.rollback = Some(Pace {
        batch: config.str_of("parallelism").parse().unwrap_or(1),
        stops_first: order.map_or(draft.is_exclusive, |order| order == "stop-first"),
        minimum_ready: context.bounded(config, ready),
    });
}
