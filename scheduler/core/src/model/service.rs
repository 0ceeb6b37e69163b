//! A service and its versions.

use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use statemachine::{AgentId, Principal, Reason, TaskId, TaskState, Time};

use super::deployment::{Phase, Rollout};
use super::end_cause::{EndCause, KnownCause};
use super::exits::Exits;
use super::id::{Path, Uuid};
use super::images::Images;
use super::instance::Instance;
use super::readiness::{PortStates, Recovery};
use super::replica::Replica;
use super::scaling::Scaling;
use super::spec::{Scale, Spec};
use crate::template::Milestone;

/// The number of versions that a service retains, in addition to older ones that are in use.
pub const VERSIONS_MAX: usize = 50;

/// A long-running workload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    pub id: Path,
    /// The latest definition.
    pub current: Arc<Version>,
    /// The retained versions, including the current one.
    pub versions: OrdMap<Time, Arc<Version>>,
    /// The version that is launched. It lags behind the current one until a deployment reaches this service.
    pub target: Option<Time>,
    /// The latest version that was deployed completely.
    pub stable: Option<Time>,
    /// Set while a deployment locks the service.
    pub rollout: Option<Rollout>,
    /// Whether the service was deleted, and remains only until its instances have stopped.
    pub is_removed: bool,
    pub instances: OrdMap<Uuid, Arc<Instance>>,
    pub backoff: Option<Backoff>,
    pub last_failure: Option<Arc<Failure>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crashes: Option<super::crashes::Crashes>,
    /// The principal that first defined it with persistent volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Principal>,
    /// Whether its volumes are retained when it is removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_volumes: bool,
    /// Set from a failed deployment until the next definition, other than its automatic rollback.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_update: Option<Arc<FailedUpdate>>,
    /// The exits that its restart policy has counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exits: Option<Arc<Exits>>,
    /// The last instance of each replica that has no task, by the replica's id. Set once a definition keeps containers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dormant: Option<OrdMap<Uuid, Arc<Instance>>>,
    /// The ports that the retained definitions open, by their fingerprints.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub ports: OrdMap<u64, PortStates>,
    /// Whether a version other than the stable one has run on its data since that one was deployed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_newer_data: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trial: Option<Arc<super::trial::Trial>>,
    #[serde(default, skip_serializing_if = "crate::template::is_default")]
    pub scaling: Scaling,
    /// The members that are due to stop, and whose command `may_stop` has not allowed that.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub refusals: OrdMap<TaskId, super::refusal::Refusal>,
    /// The hosts that are shutting down, and wait for its instances to stop. It launches none there.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub shutdowns: OrdMap<AgentId, super::evacuation::Shutdown>,
}

/// A version whose deployment failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedUpdate {
    pub version: Time,
    pub cause: Arc<str>,
    /// Without it, the running instances stay, and their replacements get the stable version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Recovery>,
}

/// One definition of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// Identifies the version. Later versions have later times, whatever the clock does.
    pub at: Time,
    pub spec: Arc<Spec>,
    pub scale: Scale,
    /// The latest version that replaced the instances.
    pub changed_at: Time,
    /// The latest version that changed the scale or replaced the instances.
    pub scaled_at: Time,
    /// Instances of earlier versions are outdated, even if their definition is the same.
    pub restarted_at: Time,
    /// The author of its deployment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author: Option<Principal>,
    /// The digests that its instances run.
    #[serde(default, skip_serializing_if = "Images::is_empty")]
    pub images: Images,
    /// The count that it was deployed with, once autoscaling has changed `scale`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub defined_count: Option<u32>,
}

/// The current launch delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backoff {
    pub since: Time,
    pub delay_ms: u64,
}

/// A task that terminated although the scheduler had not stopped it, or that was unhealthy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
// `stored` implements the traits of serde.
#[serde(remote = "Self")]
pub struct Failure {
    pub task: TaskId,
    pub agent: AgentId,
    pub version: Time,
    pub state: TaskState,
    pub reason: Option<Reason>,
    pub message: Arc<str>,
    pub at: Time,
    #[serde(default, skip_serializing_if = "KnownCause::is_implied")]
    pub cause: KnownCause,
}

impl Version {
    /// Returns the scale that it was deployed with.
    pub fn defined_scale(&self) -> Scale {
        self.defined_count.map_or(self.scale, Scale::Count)
    }

    /// Returns whether it is stopped, or scaled to zero.
    pub fn runs_nothing(&self) -> bool {
        self.spec.lifecycle.stopped || self.scale == Scale::Count(0)
    }
}

impl Failure {
    /// Returns why the task has ended.
    pub fn cause(&self) -> EndCause {
        self.cause.into()
    }
}

impl Service {
    /// Returns the author of a version or, if it has none, of the latest earlier one with the same definition.
    pub fn author_of<'a>(&'a self, version: &'a Version) -> Option<&'a str> {
        version.author.as_deref().or_else(|| {
            let earlier = self.versions.range(..version.at).rev().map(|(_, it)| it);
            earlier
                .filter(|it| it.author.is_some())
                .find(|it| it.spec == version.spec)?
                .author
                .as_deref()
        })
    }

    /// Returns its definition with kept containers, and not stopped. Implied homes become those of its instances.
    pub fn started_spec(&self, cluster: &statemachine::State) -> Spec {
        self.started_spec_of(&self.current, cluster)
    }

    /// Like [`Self::started_spec`], for any of its versions.
    pub fn started_spec_of(&self, version: &Version, cluster: &statemachine::State) -> Spec {
        let mut spec = version.spec.started();
        if version.spec.implied().homes {
            let agents =
                self.instances.values().filter_map(|instance| cluster.agents.get(&instance.agent));
            spec.lifecycle.homes =
                Some(agents.map(|agent| agent.description.hostname.to_string()).collect());
        }
        spec
    }

    /// Returns the version that is launched, if a deployment has reached the service.
    pub fn target(&self) -> Option<&Arc<Version>> {
        self.versions.get(&self.target?)
    }

    /// Returns whether no deployment has finished it, and nothing shows that it has had an instance.
    pub(crate) fn is_new(&self) -> bool {
        self.stable.is_none()
            && self.instances.is_empty()
            && self.last_failure.is_none()
            && self.exits.is_none()
    }

    /// Returns the version that an instance was launched with.
    pub fn version_of(&self, instance: &Instance) -> &Arc<Version> {
        self.versions.get(&instance.version).unwrap_or(&self.current)
    }

    /// Lists a version, and those that followed it without a restart or a change of the tasks.
    pub fn equivalents(&self, version: Time) -> impl Iterator<Item = &Arc<Version>> {
        let changed_at = self.versions.get(&version).map(|it| it.changed_at);
        let later = self.versions.range(version..).map(|(_, it)| it);
        later.take_while(move |it| Some(it.changed_at) == changed_at)
    }

    /// Returns the latest definition that an instance has followed without a restart.
    pub fn policy_of(&self, instance: &Instance) -> &Spec {
        let launched = self.version_of(instance);
        if launched.spec.fingerprint == self.current.spec.fingerprint {
            return &self.current.spec;
        }
        let mut specs = self.versions.values().rev().map(|it| &*it.spec);
        specs.find(|it| it.fingerprint == launched.spec.fingerprint).unwrap_or(&*launched.spec)
    }

    /// Iterates over the instances that the cluster network and the ingress send connections to. Docker's health checks
    /// close no port, and may themselves depend on peers. So may the opening of a port. While no instance with such
    /// a check is ready, all are therefore used.
    pub fn endpoints(&self) -> impl Iterator<Item = &Arc<Instance>> {
        let has_ready = self.instances.values().any(|it| it.accepts_traffic());
        self.instances.values().filter(move |instance| {
            if has_ready {
                return instance.accepts_traffic();
            }
            let spec = &self.version_of(instance).spec;
            (spec.template.has_docker_checks() || instance.closed_ports.is_some())
                && !spec.has_readiness_check
                && !instance.is_stopped()
                && instance.stopping.is_none()
                && instance.silence.is_none()
        })
    }

    /// Returns whether an instance must be replaced to run `version`.
    pub fn is_outdated(&self, instance: &Instance, version: &Version) -> bool {
        instance.is_adopted
            || instance.version < version.restarted_at
            || self.version_of(instance).spec.fingerprint != version.spec.fingerprint
            || self.version_of(instance).images.conflicts_with(&version.images)
    }

    /// Lists what no other service may have: the paths that its aliases stand for, and its published ports.
    pub(crate) fn network_names(&self) -> Vec<String> {
        let Some(settings) = self.current.spec.template.network.cluster() else {
            return Vec::new();
        };
        let group = self.id.as_str().rsplit_once('/').map_or("", |(group, _)| group);
        let aliases =
            settings.aliases.iter().map(|it| format!("{group}/{}", it.to_ascii_lowercase()));
        aliases.chain(settings.published.iter().map(crate::template::PublishedPort::name)).collect()
    }

    /// Iterates over the ids of its prerequisites.
    pub(crate) fn prerequisites(&self) -> impl Iterator<Item = (Path, Milestone)> {
        let all = self.current.spec.lifecycle.waits_for.iter();
        all.filter_map(|it| Some((self.id.parent()?.join(&it.service).ok()?, it.until)))
    }

    /// Returns whether agents are to keep its containers.
    pub fn needs_replicas(&self) -> bool {
        let spec = &self.current.spec;
        spec.kind == super::spec::Kind::App && (self.dormant.is_some() || spec.keeps_containers())
    }

    /// Iterates over the replicas that have no task, each with its last instance.
    pub fn dormant_replicas(&self) -> impl Iterator<Item = (&Instance, Replica)> {
        self.dormant.iter().flatten().filter_map(|(_, it)| Some((&**it, it.replica?)))
    }

    /// Iterates over all replicas, each with its latest instance.
    pub fn replicas(&self) -> impl Iterator<Item = (&Instance, Replica)> {
        let own = self.instances.values().take_while(|_| self.dormant.is_some());
        own.filter_map(|it| Some((&**it, it.replica?))).chain(self.dormant_replicas())
    }

    /// Returns whether the successor of an instance runs `version` in the same container.
    pub fn keeps_container(&self, instance: &Instance, version: &Version) -> bool {
        instance.replica.is_some_and(|replica| {
            replica.fingerprint == version.spec.fingerprint
                && replica.restarted_at >= version.restarted_at
                && !instance.is_adopted
                && !self.version_of(instance).images.conflicts_with(&version.images)
        })
    }

    /// Returns whether any replica has data in its anonymous volumes.
    pub fn has_anonymous_data(&self) -> bool {
        self.replicas().any(|(_, replica)| replica.has_data)
    }

    /// Returns why an instance has refused to stop.
    pub fn refusal_of(&self, instance: &Instance) -> Option<&super::refusal::Refusal> {
        self.refusals.get(&instance.tasks.first()?.id)
    }

    /// Returns the rollout if the deployment is working on this service now.
    pub fn active_rollout(&self) -> Option<&Rollout> {
        self.rollout.as_ref().filter(|rollout| rollout.phase == Phase::Active)
    }
}

impl Backoff {
    /// Returns the end of the delay if it is still running. A clock that was set back ends it.
    pub fn pending(self, now: Time) -> Option<Time> {
        let until = self.since.after_ms(self.delay_ms);
        ((self.since..until).contains(&now) && !crate::planted("BackoffSkipped")).then_some(until)
    }
}
