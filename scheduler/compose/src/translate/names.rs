//! The names of a project's objects on the cluster.

use scheduler_core::template::VolumeKind;

/// The names that routes use after a service's id.
const RESERVED: [&str; 3] = ["restart", "tasks", "versions"];

const VOLUME_NAME_BYTES_MAX: usize = 63;

/// Derives the name of a volume on the cluster from a text, such as its key. It keeps the end of a long one.
pub fn volume_name(text: &str) -> String {
    let name = text.replace(|it: char| !it.is_ascii_alphanumeric() && !"_.".contains(it), "-");
    let name = name[name.len().saturating_sub(VOLUME_NAME_BYTES_MAX)..].trim_matches(['.', '-']);
    if name.is_empty() { "volume".into() } else { name.into() }
}

/// Derives the name of a new volume of a kind.
pub(super) fn name_of_kind(stem: &str, kind: VolumeKind) -> String {
    volume_name(&format!("{stem}{}", kind.suffix()))
}

/// Derives names from the path of a project's group.
#[derive(Clone, Debug)]
pub struct Names {
    segments: Vec<String>,
}

/// Returns whether a name gets a suffix on the cluster.
pub(super) fn is_reserved(name: &str) -> bool {
    RESERVED.contains(&name)
}

/// Turns a name of a Compose file into a segment of an id.
pub(super) fn label(name: &str) -> String {
    let label = name.to_ascii_lowercase().replace(|it: char| !it.is_ascii_alphanumeric(), "-");
    match label.trim_matches('-') {
        "" => "service".into(),
        reserved if is_reserved(reserved) => format!("{reserved}-service"),
        other => other.into(),
    }
}

impl Names {
    /// Places a project in the root group, or in a namespace. In the namespace of its own name, it is that group.
    pub fn new(namespace: Option<&str>, project: &str) -> Self {
        // Docker keeps `my_app` and `my-app` apart, so `down -v` of one must not destroy the other's volumes.
        let project = project.replace('_', "--");
        let mut segments: Vec<String> =
            namespace.into_iter().chain([&*project]).map(label).collect();
        segments.dedup();
        Self { segments }
    }

    /// Returns the id that a path of Compose's names has on the cluster, where some of them are reserved.
    pub fn respell(path: &str) -> String {
        let segments =
            path.split('/').map(|it| if is_reserved(it) { label(it) } else { it.into() });
        segments.collect::<Vec<_>>().join("/")
    }

    /// Returns an id such as `/shop`.
    pub fn group(&self) -> String {
        format!("/{}", self.segments.join("/"))
    }

    /// Returns an id such as `/shop/web`.
    pub fn service(&self, name: &str) -> String {
        format!("{}/{}", self.group(), label(name))
    }

    /// Returns a name such as `shop.migrate`.
    pub fn job(&self, name: &str) -> String {
        format!("{}.{}", self.segments.join("."), label(name))
    }

    /// Returns the last part of the id of a service, if it is directly in the group.
    pub fn of_service<'a>(&self, id: &'a str) -> Option<&'a str> {
        id.rsplit_once('/').filter(|(group, _)| *group == self.group()).map(|(_, it)| it)
    }

    /// Returns whether a service's id, or a job's name, belongs to none of the `declared` services.
    pub fn is_orphan<'a>(&self, declared: impl IntoIterator<Item = &'a String>, id: &str) -> bool {
        declared.into_iter().all(|name| self.service(name) != id && self.job(name) != id)
    }

    /// Returns the last part of the name of a job, if it is directly in the group.
    pub fn of_job<'a>(&self, name: &'a str) -> Option<&'a str> {
        name.rsplit_once('.')
            .filter(|(group, _)| *group == self.segments.join("."))
            .map(|(_, it)| it)
    }

    pub fn secret(&self, name: &str) -> String {
        format!("{}/{name}", self.segments.join("/"))
    }

    /// Returns the name of a volume that is no group volume.
    pub(super) fn volume(&self, name: &str) -> String {
        format!("{}_{name}", self.segments.join("_"))
    }
}
