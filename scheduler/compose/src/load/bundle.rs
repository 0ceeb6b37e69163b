//! The source of a release: everything that loading a project has read, so that a master can load an edit of it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::node::Node;

/// The files and variables of a project. Paths are those of the machine that first loaded it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Bundle {
    pub name: String,
    pub directory: String,
    /// The Compose files that are merged, in order.
    pub files: Vec<String>,
    /// Their texts and those of the files that they include or extend, by path.
    pub documents: BTreeMap<String, String>,
    pub env_files: BTreeMap<String, String>,
    /// The error pages of routes.
    pub pages: BTreeMap<String, String>,
    /// Only those that the files use. The value of a secret is in the cluster's store instead.
    pub variables: BTreeMap<String, String>,
    pub profiles: Vec<String>,
    /// Whether its release honors every setting that restricts or protects. Otherwise some may have been ignored.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_strict: bool,
    /// Identifies each local path, secret and image that the release has the content of.
    pub(crate) inputs: BTreeSet<String>,
}

/// Something whose content a master cannot read, but can take from the release that had it.
#[derive(Clone, Copy, Debug)]
pub enum Input<'a> {
    /// A local path that a service mounts.
    Path { service: &'a str, source: &'a str, target: &'a str },
    /// An entry of `secrets`.
    Secret { key: &'a str, entry: &'a Node },
    /// The image that a service names or builds.
    Image { service: &'a str, entry: &'a Node },
}

impl Input<'_> {
    fn identity(self) -> String {
        let values = |entry: &Node, keys: &[&str]| {
            keys.iter().map(|key| entry.get(key).map(Node::to_json)).collect::<Vec<_>>()
        };
        match self {
            Self::Path { service, source, target } => {
                serde_json::json!(["path", service, source, target])
            }
            Self::Secret { key, entry } => {
                serde_json::json!(["secret", key, values(entry, &["file", "environment"])])
            }
            Self::Image { service, entry } => serde_json::json!([
                "image",
                service,
                values(entry, &["image", "build", "pull_policy"])
            ]),
        }
        .to_string()
    }
}

impl Bundle {
    /// Returns whether the release has the content of an input.
    pub fn has(&self, input: Input<'_>) -> bool {
        !self.inputs.is_empty() && self.inputs.contains(&input.identity())
    }

    /// Returns whether these are the texts of its Compose files, in any order.
    pub fn has_texts<'a>(&'a self, texts: impl IntoIterator<Item = &'a String>) -> bool {
        BTreeSet::from_iter(texts) == self.documents.values().collect()
    }

    /// Returns the name under which a file is shown.
    pub fn shown<'a>(&self, path: &'a str) -> &'a str {
        path.strip_prefix(self.directory.trim_end_matches('/'))
            .and_then(|rest| rest.strip_prefix('/'))
            .unwrap_or(path)
    }

    /// Adds the variables and the inputs that a loaded model uses.
    pub(super) fn complete(&mut self, model: &Node, variables: &BTreeMap<String, String>) {
        let texts = self.documents.values().chain(self.env_files.values());
        let references = texts
            .flat_map(|text| text.lines())
            .filter(|line| !line.trim_start().starts_with('#'))
            .flat_map(referenced);
        let mut used: BTreeSet<&str> = references.chain(["HOME", "COMPOSE_PROFILES"]).collect();
        used.extend(model.entries_of("configs").map(|(_, config)| config.str_of("environment")));
        self.inputs = model
            .entries_of("secrets")
            .map(|(key, entry)| Input::Secret { key, entry }.identity())
            .collect();
        for (service, entry) in model.entries_of("services") {
            let settings = entry
                .entries_of("environment")
                .chain(entry.get("build").into_iter().flat_map(|build| build.entries_of("args")));
            let inherited = settings.filter(|(name, value)| {
                variables.get(*name).is_some_and(|own| own == value.as_str())
            });
            used.extend(inherited.map(|(name, _)| name));
            self.inputs.insert(Input::Image { service, entry }.identity());
            for mount in
                entry.items_of("volumes").iter().filter(|mount| mount.str_of("type") == "bind")
            {
                self.inputs.insert(
                    Input::Path {
                        service,
                        source: mount.str_of("source"),
                        target: mount.str_of("target"),
                    }
                    .identity(),
                );
            }
            for mount in entry.items_of("configs") {
                let key = mount.str_of("source");
                let Some(file) = model.get("configs").and_then(|all| all.get(key)?.get("file"))
                else {
                    continue;
                };
                let target = format!(
                    "/{}",
                    mount.get("target").map_or(key, Node::as_str).trim_start_matches('/')
                );
                self.inputs.insert(
                    Input::Path { service, source: file.as_str(), target: &target }.identity(),
                );
            }
        }
        self.variables = used
            .into_iter()
            .filter_map(|name| Some((name.to_owned(), variables.get(name)?.clone())))
            .collect();
    }
}

/// Iterates over the names that follow an unescaped dollar sign.
fn referenced(line: &str) -> impl Iterator<Item = &str> {
    let starts = line.split("$$").flat_map(|part| part.split('$').skip(1));
    starts.filter_map(|rest| {
        rest.trim_start_matches('{')
            .split(|next: char| !next.is_ascii_alphanumeric() && next != '_')
            .next()
    })
}
