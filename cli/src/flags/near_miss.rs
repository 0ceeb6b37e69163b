//! Warns about valid settings that are probably mistakes, such as the resource name `cpu`.

use cli_client::flags::near_miss::resource;

use super::settings::Settings;

/// The default minimum of an offer. Less was probably meant as gigabytes.
const SMALL_MEMORY_MB: f64 = 32.0;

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
