//! The Mesos flags that Mesolith does not implement: ignored with a notice, or rejected if ignoring would do harm.

use cli_client::flags::boolean;

use self::Treatment::{Ignore, Reject, RejectUnless};
use super::settings::Settings;

#[derive(Clone, Copy)]
enum Treatment {
    /// Holds the reason.
    Ignore(&'static str),
    /// Holds the advice.
    Reject(&'static str),
    /// Holds the value that matches Mesolith's behavior, and the advice for the other.
    RejectUnless(bool, &'static str),
}

const BOTH: &[(&[&str], Treatment)] = &[
    (
        &["initialize-driver-logging", "logbufsecs"],
        Ignore("the log is unbuffered and does not use glog"),
    ),
    (&["cleanup-log-files"], Ignore("there is one log file; rotate it with logrotate")),
    (&["http-cors-allowed-origins"], Ignore("responses have no CORS headers; use a reverse proxy")),
    (&["memory-profiling"], Ignore("there is no built-in memory profiler")),
    (&["master-detector"], Reject("find the masters with a zk:// URL or their addresses")),
];

const MASTER: &[(&[&str], Treatment)] = &[
    (
        &["log-auto-initialize"],
        RejectUnless(
            true,
            "a quorum forms once all its masters are empty; use --join to prevent that",
        ),
    ),
    (
        &["master-contender"],
        Reject("the masters elect their leader with Raft; use --masters, or --zk with --quorum"),
    ),
    (
        &["registry", "registry-fetch-timeout", "registry-store-timeout"],
        Ignore("the Raft journal replaces the registry"),
    ),
    (
        &["registry-strict"],
        RejectUnless(false, "use --authenticate-agents or --whitelist to restrict agents"),
    ),
    (
        &["registry-gc-interval"],
        Ignore("agents are pruned as soon as they exceed the age or count limit"),
    ),
    (
        &["allocator-recovery-timeout", "allocator-agent-recovery-factor"],
        Ignore("a new leader already knows every allocation"),
    ),
    (&["authentication-v0-timeout"], Ignore("the timeout is fixed")),
    (
        &["max-unreachable-tasks-per-framework"],
        Ignore("unreachable tasks are retained as long as their agent"),
    ),
    (&["max-executors-per-agent"], Ignore("executors are limited only by resources")),
    (
        &["offer-constraints-re2-max-mem", "offer-constraints-re2-max-program-size"],
        Ignore("regular expressions have fixed limits"),
    ),
    (&["webui-dir"], Ignore("the web UI is built in")),
];

const AGENT: &[(&[&str], Treatment)] = &[
    (&["agent-features"], Ignore("the agent's capabilities are fixed")),
    (&["enable-cgroupsv2"], Ignore("the cgroups version is detected automatically")),
    (&["agent-subsystems"], Ignore("the agent stays in the cgroup of its service")),
    (
        &["image-providers", "appc-store-dir", "appc-simple-discovery-uri-prefix"],
        Ignore("Docker and OCI images are always supported, and Appc images are not"),
    ),
    (
        &[
            "authentication-backoff-factor",
            "authentication-timeout-min",
            "authentication-timeout-max",
        ],
        Ignore("authentication is part of registration; see --registration-backoff-factor"),
    ),
    (
        &[
            "cgroups-destroy-timeout",
            "http-heartbeat-interval",
            "zk-session-timeout",
            "executor-reregistration-retry-interval",
        ],
        Ignore("the timing is fixed"),
    ),
    (
        &["cgroups-net-cls-primary-handle", "cgroups-net-cls-secondary-handles"],
        Reject("packets are not tagged, so firewall rules would not match; use a CNI network"),
    ),
    (
        &[
            "cgroups-cpu-enable-pids-and-tids-count",
            "network-enable-socket-statistics-details",
            "network-enable-rate-statistics",
            "network-rate-statistics-window",
            "network-rate-statistics-interval",
        ],
        Ignore("these statistics are not configurable"),
    ),
    (&["perf-events", "perf-interval", "perf-duration"], Ignore("perf events are not sampled")),
    (
        &["resource-provider-config-dir", "csi-plugin-config-dir", "disk-profile-adaptor"],
        Ignore("CSI and resource providers are not supported, and their disks are not offered"),
    ),
    (
        &[
            "docker",
            "docker-socket",
            "docker-kill-orphans",
            "docker-mesos-image",
            "docker-remove-delay",
        ],
        Ignore("Docker tasks run without a Docker daemon"),
    ),
    (
        &["docker-ignore-runtime"],
        RejectUnless(false, "an image's configuration always applies; override it in the task"),
    ),
    (&["docker-store-dir"], Ignore("images are stored in --work-dir")),
    (&["frameworks-home"], Reject("use absolute paths in URIs")),
    (
        &["http-command-executor", "launcher-dir"],
        Ignore("the executors and helper programs are built in"),
    ),
    (
        &["ip6", "ip6-discovery-command"],
        Ignore("the agent advertises one address; --ip accepts IPv6"),
    ),
    (&["max-completed-executors-per-framework"], Ignore("the limit is fixed")),
    (&["network-cni-root-dir-persist"], Ignore("network state is always stored in --work-dir")),
    (
        &[
            "lo-name",
            "egress-unique-flow-per-container",
            "egress-flow-classifier-parent",
            "ingress-isolate-existing-containers",
        ],
        Ignore("each container has its own link, and the host's queueing is not changed"),
    ),
    (&["secret-generator"], Reject("executor tokens are signed with --jwt-secret-key")),
    (
        &["systemd-enable-support", "systemd-runtime-directory"],
        Ignore("systemd is detected automatically"),
    ),
    (
        &["volume-gid-range"],
        Ignore("volumes get no group ID; tasks that share one need the same user"),
    ),
];

fn rows(is_master: bool) -> impl Iterator<Item = (&'static str, Treatment)> {
    let groups = BOTH.iter().chain(if is_master { MASTER } else { AGENT });
    groups.flat_map(|(names, treatment)| names.iter().map(move |name| (*name, *treatment)))
}

pub(super) fn names(is_master: bool) -> impl Iterator<Item = &'static str> {
    rows(is_master).map(|(name, _)| name)
}

/// Removes and reports the settings that have no flag.
pub(super) fn apply(settings: &mut Settings<'_>) {
    for (name, treatment) in rows(settings.is_master()) {
        if settings.flag(name).is_some() {
            continue;
        }
        let Some(setting) = settings.take(name) else { continue };
        match treatment {
            Ignore(reason) => settings.notice(&setting.origin, format!("ignored: {reason}")),
            Reject(_) if setting.value.is_empty() => {}
            RejectUnless(supported, _) if boolean(&setting.value) == Some(supported) => {}
            Reject(advice) | RejectUnless(_, advice) => {
                settings.problem(&setting.origin, format!("not supported: {advice}"));
            }
        }
    }
}
