//! Translates the command and the keys that are flags of `docker run`.

use serde_json::json;

use super::context::{Context, Draft, seconds};
use crate::node::Node;

/// Docker's time between the stop signal and SIGKILL.
const GRACE_SECONDS: f64 = 10.0;

/// The keys whose value, or each of whose items, is the value of a flag.
#[rustfmt::skip]
const FLAGS: [(&str, &str); 29] = [
    ("cap_add", "cap-add"), ("cap_drop", "cap-drop"), ("cpu_period", "cpu-period"),
    ("cpu_quota", "cpu-quota"), ("cpu_shares", "cpu-shares"), ("cpuset", "cpuset-cpus"),
    ("dns", "dns"), ("dns_opt", "dns-option"), ("dns_search", "dns-search"),
    ("domainname", "domainname"), ("group_add", "group-add"), ("hostname", "hostname"),
    ("init", "init"), ("ipc", "ipc"), ("mem_swappiness", "memory-swappiness"),
    ("memswap_limit", "memory-swap"), ("oom_score_adj", "oom-score-adj"), ("pid", "pid"),
    ("pids_limit", "pids-limit"), ("read_only", "read-only"), ("security_opt", "security-opt"),
    ("shm_size", "shm-size"), ("stdin_open", "interactive"), ("stop_signal", "stop-signal"),
    ("tmpfs", "tmpfs"), ("tty", "tty"), ("user", "user"), ("uts", "uts"), ("working_dir", "workdir"),
];

pub(super) fn command<'a>(_: &mut Context<'a>, draft: &mut Draft<'a>) {
    let mut arguments = Vec::new();
    if let Some(entrypoint) = draft.take("entrypoint") {
        let mut words = entrypoint.items().iter().map(Node::as_str);
        draft.parameters.push(("entrypoint", words.next().unwrap_or_default().into()));
        arguments.extend(words);
    }
    arguments.extend(draft.take_items("command").iter().map(Node::as_str));
    draft.container["command"] = json!({"entrypoint": arguments});
    let labels = draft
        .deployed(&["labels"])
        .into_iter()
        .chain(draft.take("annotations"))
        .chain(draft.take("labels"));
    for (key, it) in labels.flat_map(Node::entries) {
        draft.container["labels"][key] = it.as_str().into();
    }
    let variables = draft.take("environment").into_iter().flat_map(Node::entries);
    for (name, it) in variables.filter(|(_, it)| !it.is_null()) {
        draft.container["environment"][name] = it.as_str().into();
    }
    let grace = draft.take("stop_grace_period").and_then(|it| seconds(it.as_str()));
    draft.container["killGracePeriod"] = grace.unwrap_or(GRACE_SECONDS).into();
}

pub(super) fn settings<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    for (key, flag) in FLAGS {
        let Some(node) = draft.take(key) else { continue };
        for it in if node.is_scalar() { std::slice::from_ref(node) } else { node.items() } {
            match objection(key, it.as_str()) {
                Some(cause) => context.error(it, cause),
                None => draft.parameters.push((flag, it.as_str().into())),
            }
        }
    }
    for (name, it) in draft.take("sysctls").into_iter().flat_map(Node::entries) {
        draft.parameters.push(("sysctl", format!("{name}={}", it.as_str())));
    }
    for (name, it) in draft.take("ulimits").into_iter().flat_map(Node::entries) {
        let [soft, hard] = ["soft", "hard"].map(|key| it.get(key).unwrap_or(it).as_str());
        let [soft, hard] = [soft, hard].map(|it| if it.is_empty() { "0" } else { it });
        draft.parameters.push(("ulimit", format!("{name}={soft}:{hard}")));
    }
    for it in draft.take_items("devices") {
        let permissions = it.get("permissions").map_or("rwm", Node::as_str);
        draft
            .parameters
            .push(("device", [it.str_of("source"), it.str_of("target"), permissions].join(":")));
    }
    for it in draft.take_items("extra_hosts") {
        if it.as_str().ends_with("=host-gateway") {
            let cause =
                "it leads to whichever host runs the instance, and is closed to a namespace";
            context.warn(it, format!("{cause}; constrain the service, or give an address"));
        }
        draft.parameters.push(("add-host", it.as_str().replacen('=', ":", 1)));
    }
    if let Some(logging) = draft.take("logging") {
        log_driver(context, draft, logging);
    }
}

/// Returns why the agent would reject the value of a flag.
fn objection(key: &str, value: &str) -> Option<&'static str> {
    match (key, value.split_once([':', '=']).unwrap_or((value, ""))) {
        ("ipc" | "pid" | "uts", ("host" | "private" | "shareable", ""))
        | (
            "security_opt",
            ("no-new-privileges", _)
            | ("seccomp", "unconfined")
            | ("apparmor", "unconfined" | "docker-default")
            | ("label", "disable"),
        ) => None,
        ("ipc" | "pid" | "uts", _) => {
            Some("services cannot share a namespace; use host or private")
        }
        ("security_opt", _) => Some("not supported; use no-new-privileges or seccomp=unconfined"),
        ("working_dir", _) if !value.starts_with('/') => Some("expected an absolute path"),
        _ => None,
    }
}

fn log_driver(context: &mut Context<'_>, draft: &mut Draft<'_>, logging: &Node) {
    if let Some(driver) = logging.get("driver") {
        if !["json-file", "local", "none", "journald", "syslog"].contains(&driver.as_str()) {
            return context
                .warn(driver, "ignored: the output stays on the agent; use journald or syslog");
        }
        draft.parameters.push(("log-driver", driver.as_str().into()));
    }
    for (key, it) in logging.entries_of("options") {
        if ["max-size", "max-file", "tag", "syslog-address", "syslog-facility"].contains(&key) {
            draft.parameters.push(("log-opt", format!("{key}={}", it.as_str())));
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
        ("blkio_config" | "cgroup_parent" | "storage_opt" | "oom_kill_disable", _) => {
            context.warn(node, "ignored: the agent manages cgroups and storage; remove it");
        }
        ("use_api_socket", _) => {
            context.error(node, "the cluster has no Docker daemon; remove the service");
        }
        ("post_start" | "pre_stop", _) => {
            context.error(
                node,
                "hooks are not supported; run the command in the service's entrypoint",
            );
        }
        ("pre_start", _) => {
            context.error(node, "not supported; depend on a service that completes instead");
        }
        _ => context.error(node, "not supported; remove it"),
    }
}
