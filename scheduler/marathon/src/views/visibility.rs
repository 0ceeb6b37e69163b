//! Hides from marathon-python the fields that it fails on, and keeps them when that client sends an app back.

use std::borrow::Cow;

use scheduler_admission::json::Fields;
use scheduler_admission::{Context, Request};
use scheduler_core::model::{Kind, Path};
use serde_json::Value;

const APP_FIELDS: [&str; 3] = ["mesolith", "tty", "resourceLimits"];
/// The fields of `mesolith` that every document has. Their defaults are `false` and 0.
const DEFAULTED_EXTENSIONS: [&str; 4] = ["perAgent", "priority", "canaries", "autoRollback"];

/// The fields that a response has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Visibility {
    /// Those that marathon-python knows.
    Basic,
    /// All of Marathon's, and `mesolith` if it sets anything.
    Usual,
    All,
}

impl Visibility {
    /// Selects the fields for a client. marathon-python has no name of its own, but unlike most users of its HTTP
    /// library it sends a content type even without a body.
    pub(crate) fn of(request: &Request) -> Self {
        let mut embedded = request.parameters("embed").flat_map(|it| it.split(','));

        if embedded.any(|it| it.rsplit('.').next() == Some("mesolith")) {
            Self::All
        } else if request.header("user-agent").starts_with("python-requests/")
            && request.header("content-type") == "application/json"
        {
            Self::Basic
        } else {
            Self::Usual
        }
    }

    /// Removes the other fields from an app.
    pub(crate) fn filter_app(self, app: &mut Value) {
        if self == Self::Basic { hide(app) } else { self.filter_pod(app) }
    }

    /// Removes the other fields from a pod. marathon-python parses no pods.
    pub(crate) fn filter_pod(self, pod: &mut Value) {
        let is_default = |(name, value): (&String, &Value)| {
            DEFAULTED_EXTENSIONS.contains(&name.as_str()) && (*value == false || *value == 0)
        };
        if self != Self::All && pod["mesolith"].entries().all(is_default) {
            pod.extract("mesolith");
        }
    }
}

fn hide(app: &mut Value) {
    for field in APP_FIELDS {
        app.extract(field);
    }
    let Some(container) = app.get_mut("container") else { return };
    container.extract("linuxInfo");
    for mapping in list(container, "portMappings").into_iter().flatten() {
        mapping.extract("networkNames");
    }
    if let Some(volumes) = list(container, "volumes") {
        volumes.retain(|volume| volume["secret"].is_null());
    }
}

/// Completes an app that its client may have read without the hidden fields. Such a document has a field of responses,
/// or comes with marathon-python's spelling of `force`.
pub(crate) fn with_hidden_fields<'a>(
    context: Context<'_>,
    request: &Request,
    id: &Path,
    app: &'a Value,
) -> Cow<'a, Value> {
    let is_sent_back = !app["versionInfo"].is_null()
        || request.parameters("force").any(|it| matches!(it, "True" | "False"));
    let mut app = Cow::Borrowed(app);
    if is_sent_back
        && Visibility::of(request) == Visibility::Basic
        && let Ok(service) = context.service(id, Kind::App)
    {
        let current = &service.current;
        restore(app.to_mut(), &crate::definition::with_instances(id, &current.spec, current.scale));
    }
    app
}

/// Adds the hidden fields of `stored` to an app, unless it has one: then its client knows them.
fn restore(app: &mut Value, stored: &Value) {
    let mut visible = app.clone();
    hide(&mut visible);
    if visible != *app {
        return;
    }
    for field in APP_FIELDS {
        app.set(field, stored[field].clone());
    }
    let secrets =
        app.get("secrets").filter(|it| !it.is_null()).unwrap_or(&stored["secrets"]).clone();
    let Some(container) = app.get_mut("container").filter(|it| it.is_object()) else { return };
    let stored = &stored["container"];
    container.set("linuxInfo", stored["linuxInfo"].clone());
    // The client reads this field without failing, but drops it.
    let pull_config = &stored["docker"]["pullConfig"];
    if let Some(docker) = container.get_mut("docker").filter(|it| it.is_object())
        && docker["pullConfig"].is_null()
        && pull_config["secret"].as_str().is_some_and(|it| !secrets[it].is_null())
    {
        docker.set("pullConfig", pull_config.clone());
    }
    for mapping in list(container, "portMappings").into_iter().flatten() {
        let is_same =
            |it: &&Value| ["name", "containerPort"].iter().all(|key| it[key] == mapping[key]);
        let earlier = stored["portMappings"].items().iter().find(is_same);
        mapping.set("networkNames", earlier.map(|it| it["networkNames"].clone()));
    }
    for (index, volume) in stored["volumes"].items().iter().enumerate() {
        if volume["secret"].as_str().is_some_and(|it| !secrets[it].is_null()) {
            if container["volumes"].is_null() {
                container.set("volumes", Vec::<Value>::new());
            }
            if let Some(volumes) = list(container, "volumes") {
                volumes.insert(index.min(volumes.len()), volume.clone());
            }
        }
    }
}

fn list<'a>(object: &'a mut Value, field: &str) -> Option<&'a mut Vec<Value>> {
    object.get_mut(field)?.as_array_mut()
}
