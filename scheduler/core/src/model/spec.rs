//! The definition of a service: its template, and what decisions depend on.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use statemachine::Time;

use super::id::Path;
use super::needs::Needs;
use crate::template::{Lifecycle, Template, is_default};

/// A service's definition without its instance count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
// `stored` implements the traits of serde.
#[serde(remote = "Self")]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent stored setting")]
pub struct Spec {
    pub kind: Kind,
    pub needs: Arc<Needs>,
    /// One per entry of [`Needs::tasks`].
    pub tasks: Vec<TaskPolicy>,
    /// Whether an instance must pass a readiness check before it receives traffic.
    pub has_readiness_check: bool,
    /// Whether it has an external or group volume that only one instance at a time may use.
    pub is_exclusive: bool,
    /// Whether it is in a namespace and reaches nothing outside it. Its tasks then get Docker's isolation.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_confined: bool,
    /// Waiting instances are placed in descending order of priority.
    pub priority: i32,
    /// The services and groups that are deployed first.
    pub dependencies: Vec<Path>,
    /// The load balancer ports.
    pub service_ports: Vec<u16>,
    pub update: UpdatePolicy,
    pub backoff: BackoffPolicy,
    /// `None` never replaces an unreachable instance. Stateful and per-agent services ignore it.
    pub unreachable: Option<UnreachablePolicy>,
    /// Breaks ties when instances are chosen to stop.
    pub stops_oldest_first: bool,
    /// The delay between withdrawing an instance from discovery and killing it.
    pub withdrawal_ms: u64,
    /// A hash of everything that a running task depends on. Instances restart only when it changes.
    pub fingerprint: u64,
    /// The Marathon document that it was translated from, for that API's responses. Empty for other sources.
    pub definition: Bytes,
    /// What each instance runs.
    #[serde(default, skip_serializing_if = "Template::is_empty")]
    pub template: Arc<Template>,
    /// Whether a change of only the labels keeps the running instances.
    #[serde(default, skip_serializing_if = "is_default")]
    pub labels_in_place: bool,
    /// The versions of the stored secrets that it uses. The agents' resolver provides the template's other secrets.
    #[serde(default, skip_serializing_if = "is_default")]
    pub secrets: BTreeMap<Arc<str>, Time>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub lifecycle: Lifecycle,
    /// The format of a definition without a document. `None` is any format but Compose.
    #[serde(default, skip_serializing_if = "Origin::is_omitted")]
    pub origin: Option<Origin>,
}

/// The format in which a definition was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Origin {
    Typed,
    Compose,
    /// Compose, although the stored form does not say so. Only [`crate::stored`] creates it.
    #[serde(skip)]
    ImpliedCompose(Implied),
}

/// The settings that a definition has although its [`Lifecycle`] does not state them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Implied {
    /// Whether agents keep its containers.
    pub replicas: bool,
    /// Whether its instances stay on the hosts that they run on.
    pub homes: bool,
}

impl Origin {
    /// Returns whether the stored form of a definition omits this origin.
    #[expect(clippy::ref_option, clippy::trivially_copy_pass_by_ref, reason = "serde calls it")]
    pub(crate) fn is_omitted(origin: &Option<Self>) -> bool {
        matches!(origin, None | Some(Self::ImpliedCompose(_)))
    }
}

impl Spec {
    /// Returns whether it comes from a Compose file.
    pub fn is_compose(&self) -> bool {
        self.definition.is_empty()
            && matches!(self.origin, Some(Origin::Compose | Origin::ImpliedCompose(_)))
    }

    /// Returns whether it rejects other groups on the cluster network, as a Compose service with only internal networks does.
    pub fn is_private(&self) -> bool {
        self.template
            .network
            .cluster()
            .is_some_and(|network| network.private || network.internal && self.is_compose())
    }

    /// Describes each stored secret and uploaded file by a text that changes with its content, for comparing versions.
    pub fn contents(&self, time: impl Fn(Time) -> String) -> BTreeMap<String, String> {
        let secrets = self.secrets.iter().map(|(name, it)| (format!("secret {name}"), time(*it)));
        let mut contents: BTreeMap<_, _> = secrets.collect();
        for container in &self.template.containers {
            let owner = container.name.as_ref().map_or_default(|it| format!("{it}:"));
            for mount in &container.mounts {
                for (path, digest, mode) in mount.files() {
                    let name = format!("file {owner}{}/{path}", mount.path);
                    contents.insert(
                        name.trim_end_matches('/').into(),
                        format!("{digest:.12} {mode:04o}"),
                    );
                }
                for (path, file) in mount.entries().into_iter().flatten() {
                    let Some(metadata) = &file.metadata else { continue };
                    let content = match file.link() {
                        Some(target) => format!("link to {target}"),
                        None if file.is_directory() => format!("directory {:04o}", file.mode),
                        None => format!("{:.12} {:04o}", file.digest, file.mode),
                    };
                    let name = format!("file {owner}{}/{path}", mount.path);
                    let text = format!("{content} {}:{}", metadata.uid, metadata.gid);
                    contents.insert(name.trim_end_matches('/').into(), text);
                }
            }
        }
        contents
    }

    /// Iterates over the stored secrets that running tasks depend on, with their versions.
    pub fn delivered_secrets(&self) -> impl Iterator<Item = (&Arc<str>, &Time)> {
        self.secrets.iter().filter(|(name, _)| self.template.delivers(name))
    }

    /// Returns whether instances keep data in paths of their hosts, and therefore never move.
    pub fn has_homes(&self) -> bool {
        self.lifecycle.homes.is_some() || self.implied().homes
    }

    /// Returns whether a service with this definition keeps its containers. Every Docker image does, so that its `VOLUME`s
    /// last, unless the definition is a step or comes from Marathon's API.
    pub fn keeps_containers(&self) -> bool {
        let is_docker = matches!(&self.template.containers[..], [only] if only.is_docker());
        self.lifecycle.keeps_containers
            || self.implied().replicas
            || is_docker
                && self.kind == Kind::App
                && self.definition.is_empty()
                && !self.lifecycle.step
    }

    /// Returns the settings that its origin implies.
    pub(crate) fn implied(&self) -> Implied {
        match self.origin {
            Some(Origin::ImpliedCompose(implied)) => implied,
            _ => Implied::default(),
        }
    }

    /// Returns a copy that keeps its containers, and is not stopped. It states the settings that were implied.
    #[must_use]
    pub fn started(&self) -> Self {
        let lifecycle = Lifecycle {
            keeps_containers: true,
            homes: self.lifecycle.homes.clone().or_else(|| self.implied().homes.then(Vec::new)),
            stopped: false,
            stop_timeout: None,
            ..self.lifecycle.clone()
        };
        let origin = self.origin.map(|origin| match origin {
            Origin::ImpliedCompose(_) => Origin::ImpliedCompose(Implied::default()),
            stated => stated,
        });
        Self { lifecycle, origin, ..self.clone() }
    }

    /// Returns the size of the parts whose size a client chooses.
    pub fn bytes(&self) -> usize {
        self.definition.len() + self.template.encode().len()
    }
}

/// The form in which an instance is launched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// One task.
    App,
    /// One task group.
    Pod,
}

/// The desired number of instances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scale {
    Count(u32),
    /// One on every agent that satisfies the constraints.
    PerAgent,
}

/// The supervision of one task of an instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskPolicy {
    /// The container's name in a pod, and `_app` otherwise. It is part of the task id.
    pub name: Arc<str>,
    /// The Unix user, if the definition names one. ACLs refer to it.
    pub user: Option<Arc<str>>,
    /// The number of consecutive failed health checks after which the instance is replaced, where 0 is never.
    /// `None` if the task has no health check.
    pub max_health_failures: Option<u32>,
}

/// How a deployment replaces instances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdatePolicy {
    /// The share of the instances that stays healthy, in millionths.
    pub minimum_healthy_ppm: u32,
    /// The share of additional instances that may exist, in millionths.
    pub maximum_surge_ppm: u32,
    /// The number of new instances after which an update waits for promotion; 0 does not wait.
    pub canaries: u32,
    /// How long a new instance must have been ready before it counts as healthy.
    pub minimum_ready_ms: u64,
    /// A deployment fails if no additional instance becomes healthy for this long.
    pub deadline_ms: Option<u64>,
    /// Whether a failed deployment is rolled back.
    pub rolls_back: bool,
}

impl UpdatePolicy {
    /// Returns the minimum number of healthy instances and the maximum number of instances during an update.
    ///
    /// The two always differ, so that an update can proceed. A service that is replaced `in_place` has no surge, and
    /// lowers its minimum instead.
    pub fn limits(&self, count: usize, in_place: bool) -> (usize, usize) {
        let share = |ppm: u32| count as u64 * u64::from(ppm);
        let floor = (share(self.minimum_healthy_ppm).div_ceil(1_000_000) as usize).min(count);
        let floor = if crate::planted("MinimumCapacityIgnored") { 0 } else { floor };
        if in_place {
            return (floor.min(count.saturating_sub(1)), count);
        }
        let ceiling = count + (share(self.maximum_surge_ppm) / 1_000_000) as usize;
        (floor, ceiling.max(floor + 1))
    }
}

/// The delay before a failed instance is launched again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackoffPolicy {
    pub initial_ms: u64,
    /// The growth per failure, in thousandths.
    pub factor_permille: u32,
    pub maximum_ms: u64,
}

/// What happens to an instance whose agent is unreachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreachablePolicy {
    /// A replacement starts after this long.
    pub replace_after_ms: u64,
    /// The instance is removed after this long, and killed if it returns.
    pub expunge_after_ms: u64,
}
