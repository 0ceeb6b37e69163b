//! Adapts Mesos values of supported flags that need another form here.

use cli_client::flags::boolean;

use super::environment::uses_tls;
use super::settings::{Setting, Settings, Source, V0_AUTHENTICATION};

/// Isolators that confine nothing, so a configuration is safe without them.
const OPTIONAL_ISOLATORS: [(&str, &str); 3] = [
    ("appc/runtime", "tasks with Appc images are rejected"),
    ("volume/csi", "tasks with CSI volumes are rejected"),
    ("com_mesosphere_dcos_MetricsIsolatorModule", "containers get no StatsD endpoint"),
];

pub(super) fn apply(settings: &mut Settings<'_>) {
    merge_framework_authentication(settings);
    if let Some(registry) = settings.get("registry").filter(|it| it.value == "in_memory")
        && settings.get("work-dir").is_none()
    {
        let dir = std::env::temp_dir().join(format!("mesolith-master-{}", uuid::Uuid::new_v4()));
        let setting = Setting::new(Source::Fallback, &registry.origin, dir.to_string_lossy());
        settings.notice(
            &setting.origin,
            format!("the journal is in the new directory {}", dir.display()),
        );
        settings.set("work-dir", setting);
    }
    let has_tls = uses_tls(settings);
    settings.rewrite(|settings, name, setting| match (name, setting.value.as_str()) {
        ("whitelist", "*") => Ok(None),
        // The TLS flags, not the scheme, determine how the agent connects.
        ("master", value) if has_tls => Ok(Some(value.replace("https://", "http://"))),
        ("recover", "cleanup") => {
            Err("cleanup is not supported; send SIGUSR1 to the running agent to kill its tasks"
                .to_owned())
        }
        ("domain-socket-location", value) if value.starts_with("systemd:") => {
            settings.notice(&setting.origin, "ignored: the agent creates the socket in --work-dir");
            Ok(None)
        }
        ("isolation", value) => {
            let mut isolators: Vec<_> = value.split([',', '\n']).map(str::trim).collect();
            for (isolator, effect) in OPTIONAL_ISOLATORS {
                if isolators.contains(&isolator) {
                    settings.notice(&setting.origin, format!("{isolator} is ignored: {effect}"));
                    isolators.retain(|it| *it != isolator);
                }
            }
            Ok(Some(isolators.join(",")))
        }
        (_, value) => Ok(Some(value.to_owned())),
    });
}

/// Mesos has one flag for v0 frameworks and one for HTTP frameworks. Either turns authentication on for both.
fn merge_framework_authentication(settings: &mut Settings<'_>) {
    const HTTP: &str = "authenticate-http-frameworks";
    let mut values: Vec<_> =
        [V0_AUTHENTICATION, HTTP].iter().filter_map(|it| settings.take(it)).collect();
    // An invalid value sorts first, so that it is reported, and then true.
    values.sort_by_key(|it| boolean(&it.value).map(|is_on| !is_on));
    if let [on, off] = &values[..]
        && (boolean(&on.value), boolean(&off.value)) == (Some(true), Some(false))
    {
        settings.notice(&off.origin, format!("ignored: {} applies to all frameworks", on.origin));
    }
    if let Some(strictest) = values.into_iter().next() {
        settings.set(HTTP, strictest);
    }
}
