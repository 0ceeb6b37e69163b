//! Translates the command and the keys that are flags of `docker run`.

use container_model::{
    DeviceMapping, Flag, LogDriver, LogOptions, Sysctl, Ulimit, has_placeholder,
};
use scheduler_admission::harmless::LOCKED_BYTES_MAX;
use scheduler_core::template::{Command, Variable};

use super::context::{Context, Draft, seconds};
use crate::node::Node;

/// Docker's time between the stop signal and SIGKILL.
const GRACE_SECONDS: f64 = 10.0;

/// The flags whose value is that of their key, or each of its items. Another order would restart the instances.
#[rustfmt::skip]
const FLAGS: [Flag; 29] = [
    Flag::CapAdd, Flag::CapDrop, Flag::CpuPeriod, Flag::CpuQuota, Flag::CpuShares, Flag::CpusetCpus, Flag::Dns,
    Flag::DnsOption, Flag::DnsSearch, Flag::Domainname, Flag::GroupAdd, Flag::Hostname, Flag::Init, Flag::Ipc,
    Flag::MemorySwappiness, Flag::MemorySwap, Flag::OomScoreAdj, Flag::Pid, Flag::PidsLimit, Flag::ReadOnly,
    Flag::SecurityOpt, Flag::ShmSize, Flag::Interactive, Flag::StopSignal, Flag::Tmpfs, Flag::Tty, Flag::User,
    Flag::Uts, Flag::Workdir,
];

pub(super) fn command<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    super::slots::check_command(context, draft);
    let mut arguments = Vec::new();
    if let Some(entrypoint) = draft.take("entrypoint") {
        let mut words = entrypoint.items().iter().map(Node::as_str);
        context.set(draft, entrypoint, Flag::Entrypoint, words.next().unwrap_or_default());
        arguments.extend(words);
    }
    arguments.extend(draft.take_items("command").iter().map(Node::as_str));
    draft.container.command = Command::Entrypoint(arguments.into_iter().map(Into::into).collect());
    let labels = draft
        .deployed(&["labels"])
        .into_iter()
        .chain(draft.take("annotations"))
        .chain(draft.take("labels"));
    for (key, it) in labels.flat_map(Node::entries) {
        draft.container.labels.insert(key.into(), it.as_str().into());
    }
    let variables = draft.take("environment").into_iter().flat_map(Node::entries);
    for (name, it) in variables.filter(|(_, it)| !it.is_null()) {
        draft.container.environment.insert(name.into(), Variable::Text(it.as_str().into()));
    }
    let values = draft.node.entries_of("environment").map(|(_, it)| it);
    draft.container.expands_hostname =
        values.chain(draft.node.get("hostname")).any(|it| has_placeholder(it.as_str()));
    let node = draft.take("stop_grace_period").unwrap_or(draft.node);
    let grace = seconds(node.as_str()).unwrap_or(GRACE_SECONDS);
    draft.container.kill_grace_period = Some(context.bounded(node, grace));
}

pub(super) fn settings<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    for flag in FLAGS {
        let Some(node) = draft.take(&flag.compose_key()) else { continue };
        for it in if node.is_scalar() { std::slice::from_ref(node) } else { node.items() } {
            match (flag, it.as_str().split_once([':', '=']).unwrap_or((it.as_str(), ""))) {
                // Compose means a local file, but the agent would look for one of its own.
                (Flag::SecurityOpt, ("seccomp", profile)) if profile != "unconfined" => {
                    context.error(it, "not supported; use no-new-privileges or seccomp=unconfined");
                }
                (Flag::DnsSearch, ("", "")) => {}
                _ => context.set(draft, it, flag, it.as_str()),
            }
        }
    }
    for (name, it) in draft.take("sysctls").into_iter().flat_map(Node::entries) {
        match Sysctl::new(name, it.as_str()) {
            Ok(sysctl) => context.set(draft, it, Flag::Sysctl, sysctl),
            Err(cause) => context.error(it, cause.to_string()),
        }
    }
    for (name, it) in draft.take("ulimits").into_iter().flat_map(Node::entries) {
        let limit = |key| it.get(key).unwrap_or(it).as_str().parse().unwrap_or(0);
        let ulimit = Ulimit { name: name.into(), soft: limit("soft"), hard: limit("hard") };
        let has_limit = draft
            .node
            .get("mem_limit")
            .or(draft.deployed(&["resources", "limits", "memory"]))
            .is_some();
        if name == "memlock"
            && !has_limit
            && context.target.namespace.is_some()
            && !(0..=LOCKED_BYTES_MAX).contains(&ulimit.hard)
        {
            context.warn(
                it,
                format!(
                    "a member's service can lock only {} MiB, unless it has a `mem_limit`",
                    LOCKED_BYTES_MAX >> 20
                ),
            );
        }
        context.set(draft, it, Flag::Ulimit, ulimit);
    }
    for it in draft.take_items("devices") {
        let [source, target] = ["source", "target"].map(|key| it.str_of(key).into());
        let access = it.get("permissions").map_or("rwm", Node::as_str).into();
        context.set(draft, it, Flag::Device, DeviceMapping { source, target, access });
    }
    for it in draft.take_items("extra_hosts") {
        if it.as_str().ends_with("=host-gateway") {
            let cause =
                "it leads to whichever host runs the instance, and is closed to a namespace";
            context.warn(it, format!("{cause}; constrain the service, or give an address"));
        }
        context.set(draft, it, Flag::AddHost, it.as_str().replacen('=', ":", 1));
    }
    if let Some(logging) = draft.take("logging") {
        log_driver(context, draft, logging);
    }
}

fn log_driver(context: &mut Context<'_>, draft: &mut Draft<'_>, logging: &Node) {
    if let Some(driver) = logging.get("driver") {
        if LogDriver::parse(driver.as_str()).is_err() {
            let cause = "the output would stay on the agent; use journald or syslog, or remove it";
            return context.cannot_honor(driver, cause);
        }
        context.set(draft, driver, Flag::LogDriver, driver.as_str());
    }
    for (key, it) in logging.entries_of("options") {
        if LogOptions::NAMES.contains(&key) {
            context.set(draft, it, Flag::LogOpt, format!("{key}={}", it.as_str()));
        } else {
            context.warn(it, "ignored: the agent's log drivers lack this option; remove it");
        }
    }
}

/// Reports a key that no part has taken.
pub(super) fn report_remaining(context: &mut Context<'_>, key: &str, node: &Node) {
    match (key, node.as_str()) {
        // The loader has applied the first two, and the others describe what the cluster does anyway.
        ("profiles" | "label_file" | "expose", _)
        | ("attach", "true")
        | ("runtime", "runc")
        | ("userns_mode", "host")
        | ("cgroup", "private")
        | ("isolation", "default") => {}
        ("develop" | "attach", _) => {
            context.warn(node, "ignored: it applies only to Docker Compose");
        }
        ("platform", _) => context
            .warn(node, "ignored: an agent runs its own platform; add a placement constraint"),
        ("blkio_config", _) => {
            // A weight is no limit, and most I/O schedulers discard it.
            context.ignore(
                node,
                &["weight", "weight_device"],
                "containers have no I/O weight; remove it",
            );
            for (_, limit) in node.entries().filter(|(key, _)| key.starts_with("device_")) {
                context.cannot_honor(
                    limit,
                    "the agent cannot limit a container's disk I/O; remove it",
                );
            }
        }
        ("storage_opt", _) => {
            context.cannot_honor(
                node,
                "the agent cannot limit a container's writable layer; remove it",
            );
        }
        ("cgroup_parent", _) => {
            context
                .cannot_honor(node, "the agent manages the cgroups; use `deploy.resources.limits`");
        }
        ("oom_kill_disable", _) => {
            context.cannot_honor(node, "the OOM killer cannot be disabled; use `mem_reservation`");
        }
        ("use_api_socket", _) => {
            context.error(node, "the cluster has no Docker daemon; remove the service");
        }
        ("pre_start", _) => {
            context.error(node, "not supported; depend on a service that completes instead");
        }
        _ => context.error(node, "not supported; remove it"),
    }
}
