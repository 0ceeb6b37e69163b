//! Every key of a Compose file, with its shape.

use super::shape::Shape::{
    self, Any, Bytes, Choice, Command, Context, Default, Duration, Flag, Float, Integer, Kept,
    Keyed, Labels, List, Loose, Mode, Named, Nullable, OptOut, Path, Record, Required, Short, Text,
    Ulimit, Variables, Whole,
};
use super::short;
use crate::node::Node;

const TEXTS: Shape = List(&Text);
const SET: Shape = Keyed(&Text, |it| it.as_str().split('=').next().unwrap_or_default().into());
const ONE_OR_SET: Shape = Short(short::list, &SET);
const ONE_OR_TEXTS: Shape = Short(short::list, &TEXTS);
const PATHS: Shape = Short(short::list, &List(&Path));
const COMMAND: Shape = Default("null", &Whole(&Nullable(&Command)));
const HOSTS: Shape = Short(short::hosts, &TEXTS);
const ULIMITS: Shape = Named(&Ulimit);
const EXTERNAL: (&str, Shape) = ("external", Flag);

pub(crate) const PROJECT: Shape = Record(&[
    ("version", Text),
    ("name", Text),
    ("include", Nullable(&List(&Short(short::path, &INCLUDE)))),
    ("services", Default("{}", &Named(&SERVICE))),
    ("networks", Named(&Short(short::external, &NETWORK))),
    ("volumes", Named(&Short(short::external, &VOLUME))),
    ("secrets", Named(&Short(short::external, &FILE))),
    ("configs", Named(&Short(short::external, &FILE))),
    ("models", Named(&Any)),
]);

const INCLUDE: Shape = Record(&[("path", PATHS), ("env_file", PATHS), ("project_directory", Path)]);

#[rustfmt::skip]
pub(crate) const SERVICE: Shape = Record(&[
    ("annotations", Labels), ("attach", Kept(&Flag)), ("blkio_config", BLKIO),
    ("build", Short(short::build, &BUILD)), ("cap_add", SET), ("cap_drop", SET),
    ("cgroup", Choice(&["host", "private"])), ("cgroup_parent", Text), ("command", COMMAND),
    ("configs", Keyed(&Short(short::source, &FILE_MOUNT), |it| mount_key(it, ""))),
    ("container_name", Text), ("cpu_count", Integer), ("cpu_percent", Float),
    ("cpu_period", Integer), ("cpu_quota", Integer), ("cpu_rt_period", Integer),
    ("cpu_rt_runtime", Integer), ("cpu_shares", Integer), ("cpus", Float), ("cpuset", Text),
    ("credential_spec", Record(&[("config", Text), ("file", Text), ("registry", Text)])),
    ("depends_on", Short(short::dependencies, &Named(&DEPENDENCY))),
    ("deploy", Nullable(&DEPLOY)), ("develop", Nullable(&Record(&[("watch", List(&WATCH))]))),
    ("device_cgroup_rules", TEXTS), ("devices", Keyed(&Short(short::device, &DEVICE), target)),
    ("dns", Short(short::servers, &SET)), ("dns_opt", SET), ("dns_search", ONE_OR_SET),
    ("domainname", Text), ("entrypoint", COMMAND),
    ("env_file", Short(short::list, &Keyed(&Short(short::path, &ENV_FILE), |it| it.str_of("path").into()))),
    ("environment", Variables), ("expose", Keyed(&Loose, |it| it.as_str().into())),
    ("extends", Short(short::extends, &Record(&[("service", Text), ("file", Path)]))),
    ("external_links", TEXTS), ("extra_hosts", HOSTS),
    ("gpus", Short(short::gpus, &List(&DEVICE_REQUEST))), ("group_add", List(&Loose)),
    ("healthcheck", HEALTHCHECK), ("hostname", Text), ("image", Text), ("init", Kept(&Flag)),
    ("ipc", Text), ("isolation", Text), ("label_file", PATHS), ("labels", Labels), ("links", SET),
    ("logging", Record(&[("driver", Text), ("options", Labels)])), ("mac_address", Text),
    ("mem_limit", Bytes), ("mem_reservation", Bytes), ("mem_swappiness", Bytes),
    ("memswap_limit", Bytes), ("models", Short(short::names, &Named(&Any))), ("network_mode", Text),
    ("networks", Short(short::names, &Named(&Nullable(&ATTACHMENT)))),
    ("oom_kill_disable", Flag), ("oom_score_adj", Integer), ("pid", Nullable(&Text)),
    ("pids_limit", Integer), ("platform", Text),
    ("ports", Short(short::ports, &Keyed(&PORT, port_key))), ("post_start", List(&HOOK)),
    ("pre_start", List(&HOOK)), ("pre_stop", List(&HOOK)), ("privileged", Flag), ("profiles", SET),
    ("provider", Record(&[("type", Required(&Text)), ("options", Named(&Short(short::list, &List(&Loose))))])),
    ("pull_policy", Text), ("pull_refresh_after", Text), ("read_only", Flag), ("restart", Text),
    ("runtime", Text), ("scale", Kept(&Integer)), ("secrets", SECRETS), ("security_opt", TEXTS),
    ("shm_size", Bytes), ("stdin_open", Flag), ("stop_grace_period", Kept(&Duration)),
    ("stop_signal", Text), ("storage_opt", Labels), ("sysctls", Labels), ("tmpfs", ONE_OR_SET),
    ("tty", Flag), ("ulimits", ULIMITS), ("use_api_socket", Flag), ("user", Text),
    ("userns_mode", Text), ("uts", Text), ("volumes", Keyed(&Short(short::mount, &MOUNT), target)),
    ("volumes_from", TEXTS), ("working_dir", Text),
]);

#[rustfmt::skip]
const BUILD: Shape = Record(&[
    ("additional_contexts", Short(short::pairs, &Named(&Context))), ("args", Variables),
    ("cache_from", TEXTS), ("cache_to", TEXTS), ("context", Context), ("dockerfile", Text),
    ("dockerfile_inline", Text), ("entitlements", TEXTS), ("extra_hosts", HOSTS),
    ("isolation", Text), ("labels", Labels), ("network", Text), ("no_cache", Flag),
    ("no_cache_filter", ONE_OR_TEXTS), ("platforms", TEXTS), ("privileged", Flag),
    ("provenance", Loose), ("pull", Flag), ("sbom", Loose), ("secrets", SECRETS),
    ("shm_size", Bytes), ("ssh", Short(short::assignments, &SET)), ("tags", SET), ("target", Text),
    ("ulimits", ULIMITS),
]);

const THROTTLES: Shape = List(&Record(&[("path", Text), ("rate", Bytes)]));
#[rustfmt::skip]
const BLKIO: Shape = Record(&[
    ("device_read_bps", THROTTLES), ("device_read_iops", THROTTLES), ("device_write_bps", THROTTLES),
    ("device_write_iops", THROTTLES), ("weight", Integer),
    ("weight_device", List(&Record(&[("path", Text), ("weight", Integer)]))),
]);

const CONDITIONS: Shape =
    Choice(&["service_started", "service_healthy", "service_completed_successfully"]);
const DEPENDENCY: Shape = Record(&[
    ("condition", Required(&CONDITIONS)),
    ("required", Default("true", &Flag)),
    ("restart", Flag),
]);

#[rustfmt::skip]
const DEPLOY: Shape = Record(&[
    ("endpoint_mode", Text), ("labels", Labels), ("mode", Text), ("replicas", Kept(&Integer)),
    ("placement", Default("{}", &Record(&[
        ("constraints", TEXTS), ("max_replicas_per_node", Integer),
        ("preferences", List(&Record(&[("spread", Text)]))),
    ]))),
    ("resources", Default("{}", &Record(&[
        ("limits", Record(&[("cpus", Float), ("memory", Bytes), ("pids", Integer)])),
        ("reservations", Record(&[
            ("cpus", Float), ("memory", Bytes), ("devices", List(&DEVICE_REQUEST)),
            ("generic_resources", List(&Record(&[
                ("discrete_resource_spec", Record(&[("kind", Text), ("value", Kept(&Integer))])),
            ]))),
        ])),
    ]))),
    ("restart_policy", Record(&[
        ("condition", Text), ("delay", Kept(&Duration)), ("max_attempts", Kept(&Integer)),
        ("window", Kept(&Duration)),
    ])),
    ("rollback_config", UPDATE), ("update_config", UPDATE),
]);

#[rustfmt::skip]
const UPDATE: Shape = Record(&[
    ("delay", Duration), ("failure_action", Text), ("max_failure_ratio", Float), ("monitor", Duration),
    ("order", Choice(&["start-first", "stop-first"])), ("parallelism", Kept(&Integer)),
]);

#[rustfmt::skip]
const DEVICE_REQUEST: Shape = Short(short::device_count, &Record(&[
    ("capabilities", TEXTS), ("count", Integer), ("device_ids", TEXTS), ("driver", Text),
    ("options", Labels),
]));

#[rustfmt::skip]
const WATCH: Shape = Record(&[
    ("action", Required(&Choice(&["rebuild", "sync", "restart", "sync+restart", "sync+exec"]))),
    ("exec", Default("{}", &HOOK)), ("ignore", ONE_OR_TEXTS), ("include", ONE_OR_TEXTS),
    ("initial_sync", Flag), ("path", Required(&Path)), ("target", Text),
]);

#[rustfmt::skip]
const HOOK: Shape = Record(&[
    ("command", COMMAND), ("environment", Variables), ("image", Text), ("per_replica", Flag),
    ("privileged", Flag), ("user", Text), ("working_dir", Text),
]);

#[rustfmt::skip]
const HEALTHCHECK: Shape = Record(&[
    ("disable", Flag), ("interval", Kept(&Duration)), ("retries", Kept(&Integer)),
    ("start_interval", Kept(&Duration)), ("start_period", Kept(&Duration)),
    ("test", Whole(&Short(short::test, &TEXTS))), ("timeout", Kept(&Duration)),
]);

#[rustfmt::skip]
const ATTACHMENT: Shape = Record(&[
    ("aliases", SET), ("driver_opts", Labels), ("gw_priority", Integer), ("interface_name", Text),
    ("ipv4_address", Text), ("ipv6_address", Text), ("link_local_ips", SET), ("mac_address", Text),
    ("priority", Integer),
]);

#[rustfmt::skip]
const PORT: Shape = Record(&[
    ("app_protocol", Text), ("host_ip", Text), ("mode", Default("ingress", &Text)), ("name", Text),
    ("protocol", Default("tcp", &Text)), ("published", Loose), ("target", Required(&Integer)),
]);

#[rustfmt::skip]
const MOUNT: Shape = Record(&[
    ("bind", Record(&[
        ("create_host_path", OptOut), ("propagation", Text), ("selinux", Choice(&["z", "Z"])),
        ("recursive", Choice(&["enabled", "disabled", "writable", "readonly"])),
    ])),
    ("consistency", Text), ("image", Record(&[("subpath", Text)])), ("read_only", Flag),
    ("source", Text), ("target", Required(&Text)),
    ("tmpfs", Record(&[("mode", Integer), ("size", Bytes)])),
    ("type", Required(&Choice(&["bind", "volume", "tmpfs", "cluster", "npipe", "image"]))),
    ("volume", Record(&[("labels", Labels), ("nocopy", Flag), ("subpath", Text)])),
]);

const DEVICE: Shape =
    Record(&[("source", Required(&Text)), ("target", Required(&Text)), ("permissions", Text)]);
const ENV_FILE: Shape =
    Record(&[("path", Required(&Path)), ("required", OptOut), ("format", Choice(&["raw"]))]);
const SECRETS: Shape =
    Keyed(&Short(short::source, &FILE_MOUNT), |it| mount_key(it, "/run/secrets"));
const FILE_MOUNT: Shape = Record(&[
    ("source", Text),
    ("target", Text),
    ("uid", Text),
    ("gid", Text),
    ("mode", Kept(&Mode)),
]);

#[rustfmt::skip]
const NETWORK: Shape = Nullable(&Record(&[
    ("attachable", Flag), ("driver", Text), ("driver_opts", Labels), ("enable_ipv4", Kept(&Flag)),
    ("enable_ipv6", Kept(&Flag)), EXTERNAL, ("internal", Flag), ("labels", Labels), ("name", Text),
    ("ipam", Default("{}", &Record(&[
        ("driver", Text), ("options", Labels),
        ("config", Keyed(
            &Record(&[("aux_addresses", Labels), ("gateway", Text), ("ip_range", Text), ("subnet", Text)]),
            |it| it.str_of("subnet").into(),
        )),
    ]))),
]));

#[rustfmt::skip]
const VOLUME: Shape = Nullable(&Record(&[
    ("driver", Text), ("driver_opts", Labels), EXTERNAL, ("labels", Labels), ("name", Text),
]));

#[rustfmt::skip]
const FILE: Shape = Record(&[
    ("content", Text), ("driver", Text), ("driver_opts", Labels), ("environment", Text), EXTERNAL,
    ("file", Path), ("labels", Labels), ("name", Text), ("template_driver", Text),
]);

fn target(item: &Node) -> String {
    item.str_of("target").into()
}

fn mount_key(item: &Node, directory: &str) -> String {
    let default = || format!("{directory}/{}", item.str_of("source"));
    item.get("target").map_or_else(default, |it| it.as_str().into())
}

fn port_key(port: &Node) -> String {
    let or = |key, default| port.get(key).map_or(default, Node::as_str);
    [or("host_ip", "0.0.0.0"), or("published", ""), or("target", ""), or("protocol", "tcp")]
        .join(" ")
}
