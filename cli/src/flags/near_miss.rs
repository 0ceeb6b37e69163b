//! Warns about valid settings that are probably mistakes, such as the resource name `cpu`.

use super::settings::Settings;

const STANDARD: [&str; 5] = ["cpus", "mem", "disk", "gpus", "ports"];
/// The default minimum of an offer. Less was probably meant as gigabytes.
const SMALL_MEMORY_MB: f64 = 32.0;

/// Returns the candidate that `name` is most likely a misspelling of.
pub(super) fn closest<'a>(
    name: &str,
    candidates: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    let distances = candidates.into_iter().map(|it| (strsim::osa_distance(name, it), it));
    distances
        .min()
        .filter(|(distance, _)| *distance <= 1 + usize::from(name.len() > 8))
        .map(|it| it.1)
}

/// Returns a warning if a resource name resembles a standard one.
pub(crate) fn resource(name: &str) -> Option<String> {
    let standard = match name.to_ascii_lowercase().as_str() {
        "cores" | "vcpu" => "cpus",
        "memory" | "ram" => "mem",
        "storage" => "disk",
        "tpus" | "npus" => return None,
        other => closest(other, STANDARD)?,
    };
    (standard != name).then(|| format!("'{name}' is a custom resource; did you mean '{standard}'?"))
}

pub(super) fn check(settings: &mut Settings<'_>) {
    for flag in ["resources", "oversubscribed-resources", "min-allocatable-resources"] {
        let Some(setting) = settings.get(flag).cloned() else { continue };
        let resources =
            protocol::resource::parse(&setting.value.replace('|', ";"), "*").unwrap_or_default();
        for warning in resources.iter().filter_map(|it| resource(&it.name)) {
            settings.notice(&setting.origin, warning);
        }
        let memory = resources.iter().filter(|it| it.name == "mem");
        let memory: f64 = memory.filter_map(|it| it.scalar.as_ref()).map(|it| it.value).sum();
        if flag == "resources" && memory > 0.0 && memory <= SMALL_MEMORY_MB {
            settings.notice(&setting.origin, format!("mem is in MB; did you mean mem:{memory}GB?"));
        }
    }
    if let Some(setting) = settings.get("fair-sharing-excluded-resource-names").cloned() {
        for warning in setting.value.split(',').filter_map(resource) {
            settings.notice(&setting.origin, warning);
        }
    }
    if let Some(setting) = settings.get("attributes").cloned() {
        for entry in setting.value.split([';', '\n']) {
            if entry.split_once(',').is_some_and(|(_, rest)| rest.contains(':')) {
                settings.notice(
                    &setting.origin,
                    format!("'{entry}' is one attribute; the separator is ';'"),
                );
            }
        }
    }
}
