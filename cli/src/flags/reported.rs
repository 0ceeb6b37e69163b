//! Interprets the flag values that a running Mesos 1.11 daemon reports at `/flags`.

use serde_json::{Value, json};

/// Mesos's defaults for flags that Mesolith does not have. Mesos reports them although no operator has set them. A
/// path matches below any prefix, because it depends on the installation.
const DEFAULTS: [(&str, &str); 41] = [
    ("allocator_agent_recovery_factor", "0.8"),
    ("allocator_recovery_timeout", "10mins"),
    ("appc_simple_discovery_uri_prefix", "http://"),
    ("appc_store_dir", "/mesos/store/appc"),
    ("authentication_backoff_factor", "1secs"),
    ("authentication_timeout_max", "1mins"),
    ("authentication_timeout_min", "5secs"),
    ("authentication_v0_timeout", "15secs"),
    ("cgroups_cpu_enable_pids_and_tids_count", "false"),
    ("cgroups_destroy_timeout", "1mins"),
    ("docker", "docker"),
    ("docker_kill_orphans", "true"),
    ("docker_remove_delay", "6hrs"),
    ("docker_socket", "/var/run/docker.sock"),
    ("docker_store_dir", "/mesos/store/docker"),
    ("egress_flow_classifier_parent", "root"),
    ("egress_unique_flow_per_container", "false"),
    ("help", "false"),
    ("http_command_executor", "false"),
    ("http_heartbeat_interval", "30secs"),
    ("initialize_driver_logging", "true"),
    ("launcher_dir", "/libexec/mesos"),
    ("logbufsecs", "0"),
    ("max_completed_executors_per_framework", "150"),
    ("max_unreachable_tasks_per_framework", "1000"),
    ("memory_profiling", "false"),
    ("network_cni_root_dir_persist", "false"),
    ("network_enable_socket_statistics_details", "false"),
    ("offer_constraints_re2_max_mem", "4KB"),
    ("offer_constraints_re2_max_program_size", "100"),
    ("perf_duration", "10secs"),
    ("perf_interval", "1mins"),
    ("registry", "replicated_log"),
    ("registry_fetch_timeout", "1mins"),
    ("registry_gc_interval", "15mins"),
    ("registry_store_timeout", "20secs"),
    ("systemd_enable_support", "true"),
    ("systemd_runtime_directory", "/run/systemd/system"),
    ("version", "false"),
    ("webui_dir", "/share/mesos/webui"),
    ("zk_session_timeout", "10secs"),
];

/// Returns whether a flag is empty, or is one that Mesolith does not have and is at Mesos's default.
pub(super) fn is_unset(name: &str, value: &str) -> bool {
    let matches =
        |default: &str| value == default || (default.starts_with('/') && value.ends_with(default));
    value.trim().is_empty() || DEFAULTS.iter().any(|it| it.0 == name && matches(it.1))
}

/// Converts a list such as `{ a, b }` or `[ 0, 1 ]` to the syntax of the command line.
pub(super) fn list(value: &str) -> String {
    let items = value.trim_matches(['{', '}', '[', ']']).split(',').map(str::trim);
    items.filter(|item| !item.is_empty()).collect::<Vec<_>>().join(",")
}

/// Converts `--modules` from protobuf's text format, where the indentation identifies a field, to a JSON manifest.
/// Parameter values may be secrets, so they are omitted, and a placeholder stands for logrotate directives other
/// than `rotate`.
pub(super) fn manifest(text: &str) -> String {
    let mut entries: Vec<(&str, Vec<Value>)> = Vec::new();
    let mut key = "";
    for (field, quoted) in text.lines().filter_map(|line| line.split_once(": ")) {
        let value = quoted.trim_matches('"');
        if field == "    name" {
            entries.push((value, Vec::new()));
        } else if field == "      key" {
            key = value;
        } else if field == "      value"
            && let Some((_, parameters)) = entries.last_mut()
        {
            let mut lines = value.split("\\n").map(str::trim);
            let has_directives = key.ends_with("_options")
                && lines.any(|line| !line.is_empty() && !line.starts_with("rotate "));
            let placeholder = if has_directives { "…" } else { "" };
            parameters.push(json!({"key": key, "value": placeholder}));
        }
    }
    let entries: Vec<Value> = entries
        .into_iter()
        .map(|(name, parameters)| json!({"name": name, "parameters": parameters}))
        .collect();
    // Every library that Mesos has loaded is a C++ library, whatever its file is called.
    json!({"libraries": [{"name": "native", "modules": entries}]}).to_string()
}
