//! Replaces the C++ modules that ship with Mesos and DC/OS by the equivalent built-in features.

use protocol::text_file;
use serde_json::Value;

use super::etc;
use super::settings::{Setting, Settings, Source};

const LOGGERS: [&str; 2] =
    ["org_apache_mesos_LogrotateContainerLogger", "com_mesosphere_mesos_JournaldLogger"];
const DISK_PROFILE_ADAPTOR: &str = "org_apache_mesos_UriDiskProfileAdaptor";
/// The selecting flag, the module, and the built-in's name.
const BUILT_IN: [(&str, &str, &str); 2] = [
    ("resource-estimator", "org_apache_mesos_FixedResourceEstimator", "fixed"),
    ("qos-controller", "org_apache_mesos_LoadQoSController", "load"),
];
/// Module parameters and their flags.
const PARAMETERS: [(&str, &str); 9] = [
    ("resources", "oversubscribed-resources"),
    ("load_threshold_5min", "load-threshold-5min"),
    ("load_threshold_15min", "load-threshold-15min"),
    ("max_stdout_size", "max-stdout-size"),
    ("max_stderr_size", "max-stderr-size"),
    ("logrotate_max_stdout_size", "max-stdout-size"),
    ("logrotate_max_stderr_size", "max-stderr-size"),
    ("logrotate_stdout_options", "logrotate-stdout-options"),
    ("logrotate_stderr_options", "logrotate-stderr-options"),
];

pub(super) fn translate(settings: &mut Settings<'_>) {
    let mut modules = Vec::new();
    for flag in ["modules", "modules-dir"] {
        modules.extend(native_modules(settings, flag));
    }
    for (flag, module, built_in) in BUILT_IN {
        if let Some(setting) = take_selected(settings, flag, module, &mut modules) {
            settings.set(flag, Setting { value: built_in.to_owned(), ..setting });
        }
    }
    for module in LOGGERS {
        let Some(setting) = take_selected(settings, "container-logger", module, &mut modules)
        else {
            continue;
        };
        settings
            .notice(&setting.origin, "container output goes only to rotated files in the sandbox");
        for flag in ["max-stdout-size", "max-stderr-size"] {
            if settings.get(flag).is_none() {
                settings.set(flag, Setting::new(Source::Fallback, module, "10MB"));
            }
        }
    }
    for name in modules.iter().filter_map(|module| module["name"].as_str()) {
        let is_stock = name == DISK_PROFILE_ADAPTOR
            || LOGGERS.contains(&name)
            || BUILT_IN.iter().any(|it| it.1 == name);
        if is_stock || name.starts_with("com_mesosphere_") {
            settings.notice(name, "ignored: C++ modules cannot be loaded");
        } else {
            // An anonymous module takes effect without any flag selecting it.
            settings.problem(
                name,
                "cannot load a C++ library built for Apache Mesos; remove it from the manifest, or \
                 set `file` to an executable that serves the module API (see docs/reference/frameworks/modules.md)",
            );
        }
    }
}

/// Removes a flag that selects `module`, and turns the module's parameters into flags.
fn take_selected(
    settings: &mut Settings<'_>,
    flag: &str,
    module: &str,
    modules: &mut Vec<Value>,
) -> Option<Setting> {
    settings.get(flag).filter(|setting| setting.value == module)?;
    for entry in modules.extract_if(.., |entry| entry["name"] == module) {
        let keys = entry.as_object().into_iter().flat_map(serde_json::Map::keys);
        for key in keys.filter(|key| !["name", "parameters"].contains(&key.as_str())) {
            settings.notice(
                module,
                format!("ignored: unknown key '{key}'; expected 'name' or 'parameters'"),
            );
        }
        for parameter in items(&entry["parameters"]) {
            let [key, value] =
                ["key", "value"].map(|it| parameter[it].as_str().unwrap_or_default());
            let origin = format!("{module} parameter {key}");
            let Some((_, flag)) = PARAMETERS.iter().find(|(name, _)| *name == key) else {
                settings.notice(&origin, "ignored: it has no equivalent");
                continue;
            };
            for line in text_file::lines(value) {
                if key.ends_with("_options") && !line.starts_with("rotate ") {
                    settings.notice(
                        &origin,
                        format!("'{line}' is ignored: only 'rotate' is supported"),
                    );
                } else {
                    settings.set(flag, Setting::new(Source::Fallback, &origin, line));
                }
            }
        }
    }
    settings.take(flag)
}

/// Returns the C++ modules in a flag's manifests, and removes the flag if they contain nothing else. The module
/// loader reports invalid manifests, and flags that select a missing module.
fn native_modules(settings: &mut Settings<'_>, flag: &str) -> Vec<Value> {
    let Some(value) = settings.get(flag).map(|it| it.value.clone()) else { return Vec::new() };
    let path = value.strip_prefix("file://").unwrap_or(&value);
    let texts = if flag == "modules-dir" {
        etc::entries(settings, path.as_ref()).iter().map(|it| text_file::read(&it.1).ok()).collect()
    } else if value.starts_with('{') {
        vec![Some(value)]
    } else {
        vec![text_file::read(path).ok()]
    };
    let (mut modules, mut has_others) = (Vec::new(), texts.is_empty());
    for text in texts {
        let manifest: Value =
            text.and_then(|it| serde_json::from_str(&it).ok()).unwrap_or_default();
        let libraries = items(&manifest["libraries"]);
        has_others |= libraries.is_empty() || !libraries.iter().all(is_native);
        let native = libraries.iter().filter(|library| is_native(library));
        modules.extend(native.flat_map(|library| items(&library["modules"])).cloned());
    }
    if !has_others {
        settings.take(flag);
    }
    modules
}

fn is_native(library: &Value) -> bool {
    match library["file"].as_str() {
        Some(file) => file.split('.').skip(1).any(|extension| extension == "so"),
        None => library["name"].is_string(),
    }
}

/// Reads a repeated field, which Mesos also accepts as a single object.
fn items(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        Value::Null => &[],
        single => std::slice::from_ref(single),
    }
}
