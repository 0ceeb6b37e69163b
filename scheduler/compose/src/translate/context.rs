//! The state of a translation: the project, the service at hand, and the diagnostics so far.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use container_model::Flag;
use scheduler_admission::definition::{JobDefinition, ServiceDefinition};
use scheduler_core::template::{Container, Image, Mount, MountSource, Parameter, Rule};

use super::application::{Application, Kind, Secret, Target, Upload};
use super::existing::{Backing, Deployed};
use super::index::Index;
use super::names::Names;
use super::workload::Workload;
use crate::load::Project;
use crate::node::{Diagnostic, Diagnostics, Node, Place};
use crate::syntax::growth::Growth;
use crate::syntax::units;

/// The key of Mesolith's own settings, in a service, a mount or a volume.
pub(super) const EXTENSION: &str = "x-mesolith";
/// The fields of a definition that come from one key.
const ORIGINS: [(&str, &[&str]); 12] = [
    ("image/name", &["image"]),
    ("image/privileged", &["privileged"]),
    ("placement/priority", &[EXTENSION, "priority"]),
    ("template/network", &["network_mode"]),
    ("environment", &["environment"]),
    ("postStart", &["post_start"]),
    ("preStop", &["pre_stop"]),
    ("healthChecks", &["healthcheck"]),
    ("template/network/cluster/published", &["ports"]),
    ("template/routes", &[EXTENSION, "ingress"]),
    ("schedule", &[EXTENSION, "schedule"]),
    ("schedule/timeZone", &[EXTENSION, "time_zone"]),
];

pub(super) struct Context<'a> {
    pub(super) project: &'a Project,
    pub(super) target: &'a Target,
    pub(super) names: Names,
    pub(super) services: BTreeMap<&'a str, &'a Node>,
    pub(super) index: Index<'a>,
    pub(super) secrets: BTreeMap<String, Secret>,
    pub(super) notes: Diagnostics,
    /// The source in the files of each group volume.
    pub(super) volumes: BTreeMap<String, String>,
    /// The storage of each bind mount, by its source.
    pub(super) binds: BTreeMap<&'a str, Backing>,
    /// The volumes of local paths that the files no longer mount.
    pub(super) unmounted: BTreeSet<&'a str>,
    /// The services whose success another one waits for.
    steps: BTreeSet<&'a str>,
    /// The copies of the contents of secrets and configs.
    pub(super) growth: Growth,
    pub(super) errors: Diagnostics,
    pub(super) warnings: Diagnostics,
}

/// A service that is being translated.
pub(super) struct Draft<'a> {
    pub(super) name: &'a str,
    pub(super) node: &'a Node,
    pub(super) kind: Kind,
    /// The keys that no part has taken yet.
    pub(super) keys: BTreeMap<&'a str, &'a Node>,
    /// A job takes its template, placement and number of instances from here too.
    pub(super) service: ServiceDefinition,
    pub(super) job: JobDefinition,
    pub(super) container: Container,
    pub(super) image: Image,
    pub(super) origins: BTreeMap<String, Place>,
    pub(super) uploads: Vec<Upload>,
    pub(super) seeds: Vec<Upload>,
    /// The place of `pull_policy: never`.
    pub(super) forbids_pull: Option<Place>,
    /// The paths of the agent that may hold data, each with its mount.
    pub(super) host_paths: Vec<(String, Node)>,
    /// Whether its only instance writes to a group volume.
    pub(super) has_data: bool,
    /// Whether an old and a new instance would compete for files or ports of the host.
    pub(super) is_exclusive: bool,
}

impl<'a> Context<'a> {
    pub(super) fn new(project: &'a Project, model: &'a Node, target: &'a Target) -> Self {
        let services: BTreeMap<_, _> = model.entries_of("services").collect();
        let dependencies = services.values().copied().flat_map(|it| it.entries_of("depends_on"));
        let steps = dependencies
            .filter(|(_, it)| it.str_of("condition") == "service_completed_successfully");
        Self {
            project,
            target,
            names: Names::new(target.namespace.as_deref(), &project.name),
            steps: steps.map(|(name, _)| name).collect(),
            index: Index::new(&services, &project.model),
            services,
            secrets: BTreeMap::new(),
            notes: Diagnostics::default(),
            volumes: BTreeMap::new(),
            binds: BTreeMap::new(),
            unmounted: BTreeSet::new(),
            growth: project.growth(),
            errors: Diagnostics::default(),
            warnings: Diagnostics::default(),
        }
    }

    pub(super) fn error(&mut self, node: &Node, message: impl Into<String>) {
        self.errors.push(node.error(message));
    }

    pub(super) fn warn(&mut self, node: &Node, message: impl Into<String>) {
        self.warnings.push(node.error(message));
    }

    /// Converts a number to seconds or an amount, and rejects one that is out of range.
    pub(super) fn bounded<T: Default + TryFrom<f64, Error = String>>(
        &mut self,
        node: &Node,
        number: f64,
    ) -> T {
        T::try_from(number).map_err(|cause| self.error(node, cause)).unwrap_or_default()
    }

    /// Adds a parameter that agents support. Its spelling is kept, because another would restart the instances.
    pub(super) fn set(
        &mut self,
        draft: &mut Draft<'_>,
        node: &Node,
        flag: Flag,
        value: impl Display,
    ) {
        let parameter = Parameter::of(flag, format!("{value}"));
        if let Some(cause) = parameter.error() {
            return self.error(node, cause.to_string());
        }
        let field = format!("image/parameters({})", draft.image.parameters.len());
        draft.origins.insert(field, node.place.clone());
        draft.image.parameters.push(parameter);
    }

    /// Returns whether a restriction takes effect, which it does unless the target is [lenient](Target::is_lenient).
    pub(super) fn honors(&mut self, node: &Node) -> bool {
        if self.target.is_lenient {
            self.warn(
                node,
                "ignored, as in the deployed release; any edit of the files applies it",
            );
        }
        !self.target.is_lenient
    }

    /// Rejects a setting that restricts or protects, but that the cluster cannot apply. Only a
    /// [lenient](Target::is_lenient) target ignores it.
    pub(super) fn cannot_honor(&mut self, node: &Node, cause: &str) {
        if self.target.is_lenient {
            self.warn(node, format!("ignored, and an error after any edit of the files: {cause}"));
        } else {
            self.error(node, cause);
        }
    }

    /// Warns that these keys of a mapping have no effect. None may [restrict or protect](Self::cannot_honor).
    pub(super) fn ignore(&mut self, node: &Node, keys: &[&str], reason: &str) {
        for it in keys.iter().filter_map(|key| node.get(key)) {
            self.warn(it, format!("ignored: {reason}"));
        }
    }

    /// Rejects every key of a mapping except these, and the extensions of other tools.
    pub(super) fn only(&mut self, node: &Node, keys: &[&str]) {
        for (_, it) in
            node.entries().filter(|(key, _)| !keys.contains(key) && !key.starts_with("x-"))
        {
            self.error(it, "not supported; remove it");
        }
    }

    /// Returns Mesolith's own settings in a mapping, and rejects those that are not among `keys`.
    pub(super) fn extension(&mut self, node: &'a Node, keys: &[&str]) -> Option<&'a Node> {
        let extension = node.get(EXTENSION)?;
        self.settings(extension, keys);
        Some(extension)
    }

    /// Checks that a value is a mapping with only these keys.
    pub(super) fn settings(&mut self, node: &Node, keys: &[&str]) {
        let unknown = node.entries().filter(|(key, _)| !keys.contains(key)).map(|(_, it)| it);
        for it in unknown.chain(Some(node).filter(|it| !it.is_map())) {
            self.error(it, format!("expected a mapping with the keys {}", keys.join(", ")));
        }
    }

    /// Parses one of Mesolith's own settings, which the loader has not checked.
    pub(super) fn setting<T>(
        &mut self,
        owner: Option<&Node>,
        (key, expected): (&str, &str),
        parse: fn(&str) -> Option<T>,
    ) -> Option<T> {
        let node = owner?.get(key)?;
        let value = parse(node.as_str());
        if value.is_none() {
            self.error(node, format!("expected {expected}"));
        }
        value
    }

    pub(super) fn flag(&mut self, owner: Option<&Node>, key: &str) -> Option<bool> {
        self.setting(owner, (key, "true or false"), |it| it.parse().ok())
    }

    /// Returns an entry of `volumes`, `networks`, `secrets` or `configs`.
    pub(super) fn resource(&self, section: &str, name: &str) -> Option<&'a Node> {
        self.project.model.get(section)?.get(name)
    }

    /// Returns whether the project has a group volume on the cluster.
    pub(super) fn has_volume(&self, name: &str) -> bool {
        self.target.existing.volumes.contains_key(name)
    }

    /// Returns what the cluster runs for a service of the files.
    pub(super) fn deployed(&self, name: &str) -> Option<&'a Deployed> {
        let all = &self.target.existing.workloads;
        all.get(&self.names.service(name)).or_else(|| all.get(&self.names.job(name)))
    }

    /// Returns what a service has deployed at a path.
    pub(super) fn deployed_at(&self, name: &str, path: &str) -> Option<&'a MountSource> {
        self.deployed(name)?.mount(path).map(|it| &it.source)
    }

    pub(super) fn kind(&self, name: &str) -> Kind {
        let Some(service) = self.services.get(name) else { return Kind::Service };
        let setting = |key| service.get(EXTENSION).and_then(|it| it.get(key));
        if self.target.one_off.as_ref().is_some_and(|it| it.name == name) {
            Kind::Run
        } else if setting("schedule").is_some() {
            Kind::Scheduled
        } else if self.steps.contains(name)
            || setting("job").is_some_and(|it| it.as_str() == "true")
            || service.get("deploy").is_some_and(|it| it.str_of("mode") == "replicated-job")
        {
            Kind::Step
        } else {
            Kind::Service
        }
    }

    /// Returns these services and what they depend on, each after its dependencies.
    pub(super) fn in_order(&self, roots: &[String]) -> Vec<&'a str> {
        let (mut order, mut visited) = (Vec::new(), BTreeSet::new());
        let mut pending: Vec<(&str, bool)> =
            roots.iter().rev().map(|it| (it.as_str(), false)).collect();
        while let Some((name, is_expanded)) = pending.pop() {
            let Some((&name, &service)) = self.services.get_key_value(name) else { continue };
            if is_expanded {
                order.push(name);
            } else if visited.insert(name) {
                pending.push((name, true));
                pending.extend(service.entries_of("depends_on").map(|(it, _)| (it, false)));
            }
        }
        order
    }

    pub(super) fn finish(self, workloads: Vec<Workload>) -> Result<Application, Vec<Diagnostic>> {
        let [errors, warnings, notes] =
            [self.errors, self.warnings, self.notes].map(Diagnostics::into_vec);
        if !errors.is_empty() {
            return Err(errors);
        }
        Ok(Application {
            workloads,
            secrets: self.secrets.into_values().collect(),
            warnings,
            notes,
        })
    }
}

impl<'a> Draft<'a> {
    pub(super) fn new(name: &'a str, node: &'a Node, kind: Kind) -> Self {
        let origin = |&(field, keys): &(&str, &[&str])| {
            let found = keys.iter().try_fold(node, |owner, key| owner.get(key))?;
            Some((field.to_owned(), found.place.clone()))
        };
        Self {
            name,
            node,
            kind,
            keys: node
                .entries()
                .filter(|(key, it)| !it.is_null() && !key.starts_with("x-"))
                .collect(),
            service: ServiceDefinition::default(),
            job: JobDefinition::default(),
            container: Container::default(),
            image: Image::default(),
            origins: ORIGINS.iter().filter_map(origin).collect(),
            uploads: Vec::new(),
            seeds: Vec::new(),
            forbids_pull: None,
            host_paths: Vec::new(),
            has_data: false,
            is_exclusive: false,
        }
    }

    pub(super) fn take(&mut self, key: &str) -> Option<&'a Node> {
        self.keys.remove(key)
    }

    pub(super) fn take_items(&mut self, key: &str) -> &'a [Node] {
        self.take(key).map_or(&[], Node::items)
    }

    /// Returns a value below `deploy`.
    pub(super) fn deployed(&self, path: &[&str]) -> Option<&'a Node> {
        path.iter().try_fold(self.node.get("deploy")?, |it, key| it.get(key))
    }

    pub(super) fn instances(&self) -> u32 {
        let given = self.node.get("scale").or(self.deployed(&["replicas"]));
        let given = given.or_else(|| self.node.get(EXTENSION)?.get("autoscale")?.get("min"));
        given.and_then(|it| it.as_str().parse().ok()).unwrap_or(1)
    }

    pub(super) fn is_global(&self) -> bool {
        self.deployed(&["mode"]).is_some_and(|it| it.as_str() == "global")
    }

    /// Adds a mount of the file, with its source on the cluster.
    pub(super) fn show(&mut self, mount: &Node, source: MountSource) {
        let (path, read_only) = (mount.str_of("target").into(), mount.is_set("read_only"));
        self.mount(mount, Mount { path, source, read_only, mode: None, owner: None });
    }

    pub(super) fn mount(&mut self, node: &Node, mount: Mount) {
        self.origins.insert(mount.path.clone(), node.place.clone());
        self.container.mounts.push(mount);
    }

    pub(super) fn constrain(&mut self, node: &Node, field: &str, operator: &str, value: &str) {
        let rules = &mut self.service.placement.constraints;
        self.origins.insert(format!("placement/constraints({})", rules.len()), node.place.clone());
        let value = (!value.is_empty()).then(|| value.into());
        add(rules, Rule { field: field.into(), operator: operator.into(), value });
    }
}

/// Adds an item to a list, unless it has that item.
pub(super) fn add<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if !list.contains(&item) {
        list.push(item);
    }
}

pub(super) fn number(node: &Node) -> f64 {
    node.as_str().parse().unwrap_or_default()
}

pub(super) fn seconds(text: &str) -> Option<f64> {
    units::duration(text).map(|it| it as f64 / 1e9)
}

pub(super) fn megabytes(bytes: f64) -> f64 {
    (bytes / f64::from(1 << 20)).ceil()
}
