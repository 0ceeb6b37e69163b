//! The root of the scheduler's state, and its indexes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet, Vector};
use serde::{Deserialize, Serialize};
use statemachine::allocator::{Exclusion, Exclusions};
use statemachine::task::Task;
use statemachine::{AgentId, FrameworkId, Role, TaskId, TaskKey, Time};

use super::deployment::{Deployment, Outcome};
use super::eviction::{Eviction, Workload};
use super::exits::Archived;
use super::fault::Fault;
use super::generation::Generations;
use super::hold::CapacityHold;
use super::id::{Path, Uuid, children_prefix};
use super::instance::{Instance, StopCause};
use super::job::{Job, JobName, JobSpec};
use super::job_task::JobTask;
use super::receipt::Receipts;
use super::service::Service;
use super::spec::Spec;
use super::takeover::Takeover;
use super::tombstone::Tombstone;
use super::volume_record::VolumeRecord;

/// The number of ended deployments whose outcome is retained.
pub const FINISHED_DEPLOYMENTS_MAX: usize = 1000;

/// Everything that the scheduler has decided. Clones share their contents.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// The scheduler's framework, once it has subscribed.
    pub framework: Option<FrameworkId>,
    /// The latest version that was assigned.
    pub version: Time,
    /// Includes [removed](Service::is_removed) services.
    pub services: OrdMap<Path, Arc<Service>>,
    /// Includes the groups that were created implicitly.
    pub groups: OrdMap<Path, Group>,
    /// The running deployments.
    pub deployments: OrdMap<Uuid, Arc<Deployment>>,
    /// The ended deployments, oldest first.
    pub finished: Vector<Arc<Deployment>>,
    /// The reservations of removed instances that still exist on their agents.
    pub releases: OrdMap<Uuid, Release>,
    /// Includes [removed](Job::is_removed) jobs.
    pub jobs: OrdMap<JobName, Arc<Job>>,
    /// The roles whose tasks may be evicted, with the priority of other frameworks' tasks in them.
    pub preemptible: OrdMap<Role, i32>,
    /// The tasks of jobs that run on lent capacity. Any other service or job may evict them.
    #[serde(skip_serializing_if = "OrdSet::is_empty")]
    pub borrowers: OrdSet<TaskId>,
    /// The evictions whose freed resources are not used yet.
    pub claims: OrdMap<AgentId, Arc<Eviction>>,
    /// The capacity that is held for work which cannot start yet.
    #[serde(skip_serializing_if = "OrdMap::is_empty")]
    pub holds: OrdMap<Workload, Arc<CapacityHold>>,
    /// The instance of each service that is moving to restore the spread.
    #[serde(skip_serializing_if = "OrdMap::is_empty")]
    pub moves: OrdMap<Path, super::placement::Move>,
    /// The latest evictions, oldest first.
    pub evictions: Vector<Arc<Eviction>>,
    #[serde(skip_serializing_if = "Receipts::is_empty")]
    pub receipts: Receipts,
    /// The agents that cannot run tasks. A fault outlasts a disconnection, until the agent reports again.
    #[serde(skip_serializing_if = "OrdMap::is_empty")]
    pub faults: OrdMap<AgentId, Arc<Fault>>,
    /// The latest switch from or to Apache Mesos.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub takeover: Option<Takeover>,
    /// The volumes that belong to no instance, by the instance that they belonged to.
    #[serde(skip_serializing_if = "OrdMap::is_empty")]
    pub retained: OrdMap<Uuid, Arc<VolumeRecord>>,
    /// The generations of the volumes that have a record, by their reservation and then by their persistence id.
    #[serde(skip_serializing_if = "OrdMap::is_empty")]
    pub generations: OrdMap<Uuid, BTreeMap<Arc<str>, Generations>>,
    /// The destroyed volumes of which a host may still have a former copy, by their reservation.
    #[serde(skip_serializing_if = "OrdMap::is_empty")]
    pub tombstones: OrdMap<Uuid, Tombstone>,
    /// The most launches of a stateful instance that has no record any more. A backup can bring its id back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kept_launch_count: Option<u32>,
    /// The removed services that a rollback can restore.
    #[serde(skip_serializing_if = "OrdMap::is_empty")]
    pub archive: OrdMap<Path, Archived>,
    /// The releases of each Compose project, by its group.
    #[serde(skip_serializing_if = "OrdMap::is_empty")]
    pub projects: OrdMap<Path, Arc<super::releases::History>>,
    /// The operations other than releases.
    #[serde(skip_serializing_if = "super::operations::Operations::is_empty")]
    pub operations: super::operations::Operations,
    /// What agents store that their removal would lose, and that nothing else in the state shows.
    #[serde(skip_serializing_if = "OrdMap::is_empty")]
    pub inventories: OrdMap<statemachine::AgentId, Arc<super::operations::Inventory>>,
    /// When the journal last resumed from a backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restored_at: Option<Time>,
    /// Whether an agent that the restored backup lacks may still bring volumes. Only an operator can rule that out.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_restore_unconfirmed: bool,
    /// When the restore of the whole cluster gave up the former hosts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub abandoned_at: Option<Time>,
    /// The tasks of services that a restore has lost, on each agent that is out of contact.
    #[serde(skip_serializing_if = "OrdMap::is_empty")]
    pub absent_strays: OrdMap<AgentId, Vec<TaskId>>,
    /// The jobs and due times of the runs that a restore has lost, and that a clock which was ahead started early.
    #[serde(skip_serializing_if = "OrdSet::is_empty")]
    pub early_runs: OrdSet<(JobName, Time)>,
    /// Nodes, people, namespaces, secrets, the network and the ingress.
    #[serde(skip_serializing_if = "platform_state::State::is_empty")]
    pub platform: platform_state::State,
    /// What the jobs of each namespace have used since it was created.
    #[serde(skip_serializing_if = "OrdMap::is_empty")]
    pub job_usage: OrdMap<Arc<str>, super::usage::UsageTotals>,
    /// The service of each stateful instance. Derived.
    #[serde(skip)]
    pub stateful: OrdMap<Uuid, Path>,
    /// The latest eviction of each victim in `evictions`. Derived.
    #[serde(skip)]
    pub victims: OrdMap<TaskKey, Arc<Eviction>>,
    /// Pairs of a job and one that runs after it. Derived.
    #[serde(skip)]
    pub children: OrdSet<(JobName, JobName)>,
    /// The archived runs of all jobs, by the time of their end. Derived.
    #[serde(skip)]
    pub archived_runs: OrdSet<(Time, JobName, u64)>,
    /// Their total weight. Derived.
    #[serde(skip)]
    pub archived_run_bytes: usize,
    /// The owner of each task. Derived.
    #[serde(skip)]
    pub owners: OrdMap<TaskId, Owner>,
    /// Pairs of a DNS label and a service that has it. Derived.
    #[serde(skip)]
    pub labels: OrdSet<(String, Path)>,
    /// The number of uses of each service port. Derived.
    #[serde(skip)]
    pub service_ports: OrdMap<u16, u32>,
    /// Pairs of an alias's path or a published port, and a service that has it. Derived.
    #[serde(skip)]
    pub network_names: OrdSet<(String, Path)>,
    /// Pairs of a service's id, and a service that has it as a prerequisite. Derived.
    #[serde(skip)]
    pub dependants: OrdSet<(Path, Path)>,
}

/// A folder of services.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// The services and groups that are deployed before its members.
    pub dependencies: Vec<Path>,
    /// The version of the latest change within it.
    pub version: Time,
}

/// The workload that a task belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    Instance(Path, Uuid),
    /// A job, the number of its run, and the index.
    Attempt(JobName, u64, u32),
}

impl Owner {
    /// Returns the service or job.
    pub fn workload(&self) -> Workload {
        match self {
            Self::Instance(service, _) => Workload::Service(service.clone()),
            Self::Attempt(job, ..) => Workload::Job(job.clone()),
        }
    }
}

/// A reservation whose volumes must be destroyed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    pub agent: AgentId,
    /// The encoded labels that identify it.
    pub labels: Bytes,
}

impl State {
    /// Returns whether agents store any pushed image.
    pub fn has_pushed_images(&self) -> bool {
        self.platform.images.all().next().is_some()
    }

    /// Returns whether the scheduler was never used. It can still hold operations, the faults of agents and the platform's state.
    pub fn is_unused(&self) -> bool {
        self.receipts.is_empty()
            && self.framework.is_none()
            && self.version == Time(0)
            && self.preemptible.is_empty()
            && self.takeover.is_none()
            && self.retained.is_empty()
            && self.restored_at.is_none()
    }

    /// Returns the time up to which all tokens are suspended, while the access is.
    pub fn access_suspended_at(&self) -> Option<Time> {
        self.is_access_suspended().then(|| self.restored_at.unwrap_or(Time(u64::MAX)))
    }

    /// Returns whether the permissions in the state are suspended, because a restore may have brought back revoked ones.
    pub fn is_access_suspended(&self) -> bool {
        self.is_restore_unconfirmed || self.platform.people.is_suspended
    }

    /// Returns whether an instance's reservation is in use, retained, or about to be released.
    pub fn is_known_reservation(&self, instance: Uuid) -> bool {
        self.stateful.contains_key(&instance)
            || self.retained.contains_key(&instance)
            || self.releases.contains_key(&instance)
    }

    /// Returns the record of a reservation's volumes, whatever they belong to.
    pub fn volumes_of(&self, reservation: Uuid) -> Option<VolumeRecord> {
        if let Some(record) = self.retained.get(&reservation) {
            return Some(VolumeRecord::clone(record));
        }
        let service = self.services.get(self.stateful.get(&reservation)?)?;
        let instance = service.instances.get(&reservation)?;
        let (principal, needs) = (service.owner.as_ref(), &service.version_of(instance).spec.needs);
        Some(VolumeRecord {
            is_discarded: instance.is_stopped_for(StopCause::Wiped)
                || service.is_removed && !service.keeps_volumes,
            ..VolumeRecord::of_instance(&service.id, principal, needs, instance)
        })
    }

    /// Returns whether the members of a workload's namespace must not learn the name of another workload.
    pub(crate) fn conceals(&self, from: &Workload, other: &Workload) -> bool {
        let namespace = |it: &Workload| match it {
            Workload::Service(id) => self.platform.namespaces.namespace_of(id.as_str()),
            Workload::Job(name) => self.platform.namespaces.namespace_of_job(name),
        };
        namespace(from).is_some_and(|it| namespace(other) != Some(it))
    }

    /// Returns whether an agent is withheld from allocation, because it has a fault or is claimed.
    pub fn is_excluded(&self, agent: AgentId) -> bool {
        self.faults.contains_key(&agent) || self.claims.contains_key(&agent)
    }

    /// Returns the allocator's input for those agents, and for held capacity. A fault takes precedence over a claim.
    pub fn exclusions(&self) -> Exclusions {
        let claims = self.claims.iter();
        let claims =
            claims.map(|(id, it)| (*id, Exclusion::claimed(it.claimant.to_string().into())));
        let mut exclusions = self.loans();
        exclusions.extend(claims.chain(self.faults.iter().map(|(id, it)| (*id, it.exclusion()))));
        if let Some(framework) = self.framework.filter(|_| !crate::planted("HoldsSpareFrameworks"))
        {
            for hold in self.holds.values() {
                hold.withhold(framework, &mut exclusions);
            }
        }
        if let Some(framework) = self.framework.filter(|_| !crate::planted("OveruseOffered")) {
            exclusions.set_overuse(
                framework,
                self.platform.usage.memory.clone(),
                self.overuse_by_role(),
            );
        }
        exclusions
    }

    /// Returns the part of [`Self::exclusions`] that names the borrowers.
    pub fn loans(&self) -> Exclusions {
        let mut exclusions = Exclusions::default();
        if let Some(framework) = self.framework.filter(|_| !crate::planted("LoansCountAsUsed")) {
            exclusions.lend(framework, self.borrowers.clone());
        }
        exclusions
    }

    /// Returns whether a task runs on lent capacity.
    pub fn is_borrower(&self, task: &TaskKey) -> bool {
        Some(task.framework) == self.framework && self.borrowers.contains(&task.task)
    }

    /// Returns whether any task may be evicted.
    pub(crate) fn allows_evictions(&self) -> bool {
        !self.preemptible.is_empty() || !self.borrowers.is_empty()
    }

    /// Returns a service unless it is removed.
    pub fn service(&self, id: &Path) -> Option<&Arc<Service>> {
        self.services.get(id).filter(|service| !service.is_removed)
    }

    /// Returns a job unless it is removed.
    pub fn job(&self, name: &str) -> Option<&Arc<Job>> {
        self.jobs.get(name).filter(|job| !job.is_removed)
    }

    /// Iterates over the jobs that run after a job.
    pub fn children_of<'a>(&'a self, parent: &'a JobName) -> impl Iterator<Item = &'a JobName> {
        let pairs = self.children.range((parent.clone(), JobName::default())..);
        pairs.take_while(move |(it, _)| it == parent).map(|(_, child)| child)
    }

    /// Returns the definition of the tasks that a workload launches next.
    pub fn spec_of(&self, workload: &Workload) -> Option<&Arc<Spec>> {
        match workload {
            Workload::Service(id) => Some(&self.services.get(id)?.current.spec),
            Workload::Job(name) => {
                let job = self.jobs.get(name)?;
                let next = job
                    .active
                    .values()
                    .find(|it| it.has_work() && it.running.len() < job.parallelism_of(it));
                Some(&next.map_or(&job.spec, |it| job.spec_of(it)).task)
            }
        }
    }

    /// Returns the definition of an active run.
    pub fn spec_of_run(&self, job: &str, run: u64) -> Option<&Arc<JobSpec>> {
        let job = self.jobs.get(job)?;
        Some(job.spec_of(job.active.get(&run)?))
    }

    /// Finds the agent and the definition of a job's task, for as long as its run is retained.
    pub fn find_attempt(&self, task: &str) -> Option<(AgentId, &Arc<JobSpec>)> {
        let JobTask { job, run, index, attempt, .. } = JobTask::parse(task)?;
        let job = self.jobs.get(job)?;
        let run = job.run(run).filter(|it| *it.task_id(&job.name, index, attempt) == *task)?;
        Some((run.agent_of(index, attempt)?, job.spec_of(&run)))
    }

    /// Returns the priority of other frameworks' tasks in a role, if it or an ancestor is preemptible.
    pub fn preemptible_priority(&self, role: &Role) -> Option<i32> {
        let marked = self.preemptible.iter().filter(|(it, _)| role.is_within(it));
        marked.max_by_key(|(it, _)| it.len()).map(|(_, priority)| *priority)
    }

    /// Iterates over the services below a group that are not removed.
    pub fn services_in<'a>(
        &'a self,
        group: &Path,
    ) -> impl Iterator<Item = &'a Arc<Service>> + use<'a> {
        below(&self.services, group).map(|(_, it)| it).filter(|service| !service.is_removed)
    }

    /// Iterates over the groups below a group, at any depth.
    pub fn groups_in<'a>(
        &'a self,
        group: &Path,
    ) -> impl Iterator<Item = (&'a Path, &'a Group)> + use<'a> {
        below(&self.groups, group).filter(|(id, _)| !id.is_root())
    }

    /// Finds a running or retained deployment.
    pub fn deployment(&self, id: Uuid) -> Option<&Arc<Deployment>> {
        self.deployments.get(&id).or_else(|| self.finished.iter().rev().find(|it| it.id == id))
    }

    /// Returns the services whose latest deployment failed, not counting its automatic rollback.
    pub fn failed_services(&self) -> BTreeSet<Path> {
        let mut failed = BTreeSet::new();
        for deployment in &self.finished {
            match &deployment.outcome {
                Some((_, Outcome::Failed { service, .. })) => {
                    failed.insert(service.clone());
                }
                Some((_, Outcome::Succeeded)) if deployment.rollback_of.is_none() => {
                    for action in deployment.actions() {
                        failed.remove(&action.service);
                    }
                }
                _ => {}
            }
        }
        failed
    }

    /// Finds the instance that a task of the scheduler's framework belongs to.
    pub fn instance_of(&self, task: &TaskId) -> Option<(&Arc<Service>, &Arc<Instance>)> {
        let Owner::Instance(service, instance) = self.owners.get(task)? else { return None };
        let service = self.services.get(service)?;
        Some((service, service.instances.get(instance)?))
    }

    /// Returns whether a task belongs to an instance that must not receive traffic.
    pub fn withholds(&self, task: &TaskKey) -> bool {
        self.framework == Some(task.framework)
            && self.instance_of(&task.task).is_some_and(|(_, it)| !it.accepts_traffic())
    }

    /// Returns whether a task belongs to an instance that stays in discovery although its agent is out of contact.
    pub fn is_last_resort(&self, task: &TaskKey) -> bool {
        self.framework == Some(task.framework)
            && self.instance_of(&task.task).is_some_and(|(_, it)| it.is_last_resort())
    }

    /// Looks up one of the scheduler's tasks that is not completed.
    pub fn task<'a>(&self, cluster: &'a statemachine::State, id: &TaskId) -> Option<&'a Arc<Task>> {
        cluster.tasks.get(&TaskKey { framework: self.framework?, task: id.clone() })
    }

    /// Rebuilds the derived fields after decoding.
    pub(crate) fn reindex(&mut self) {
        for service in self.services.clone().values() {
            self.count_ports(service, true);
            self.labels.insert((service.id.dns_label(), service.id.clone()));
            for instance in service.instances.values() {
                self.index_tasks(&service.id, instance);
            }
        }
        for job in self.jobs.clone().values() {
            if !job.is_removed {
                self.link_job(&job.name, &job.spec);
            }
            for (number, run) in &job.archive {
                self.archived_runs.insert((run.ended_at, job.name.clone(), *number));
                self.archived_run_bytes += run.weight as usize;
            }
            for run in job.active.values() {
                let owner = |index: &u32| Owner::Attempt(job.name.clone(), run.number, *index);
                self.owners
                    .extend(run.running.iter().map(|(index, it)| (it.task.clone(), owner(index))));
            }
        }
        for eviction in &self.evictions.clone() {
            self.index_victims(eviction);
        }
    }

    pub(crate) fn link_job(&mut self, name: &JobName, spec: &JobSpec) {
        self.children.extend(spec.parents().iter().map(|it| (it.clone(), name.clone())));
    }

    pub(crate) fn index_victims(&mut self, eviction: &Arc<Eviction>) {
        self.victims.extend(eviction.victims.iter().map(|it| (it.task.clone(), eviction.clone())));
    }

    pub(crate) fn index_tasks(&mut self, service: &Path, instance: &Instance) {
        if instance.reservation.is_some() {
            self.stateful.insert(instance.id, service.clone());
        }
        for task in &instance.tasks {
            self.owners.insert(task.id.clone(), Owner::Instance(service.clone(), instance.id));
        }
    }

    /// Adds the ports, names and prerequisites of a service's current version to the indexes, or removes them.
    pub(crate) fn count_ports(&mut self, service: &Service, is_added: bool) {
        for (id, _) in service.prerequisites() {
            if is_added {
                self.dependants.insert((id, service.id.clone()));
            } else {
                self.dependants.remove(&(id, service.id.clone()));
            }
        }
        for name in service.network_names() {
            if is_added {
                self.network_names.insert((name, service.id.clone()));
            } else {
                self.network_names.remove(&(name, service.id.clone()));
            }
        }
        for port in &service.current.spec.service_ports {
            let uses = self.service_ports.get(port).copied().unwrap_or(0);
            match if is_added { uses + 1 } else { uses.saturating_sub(1) } {
                0 => self.service_ports.remove(port),
                uses => self.service_ports.insert(*port, uses),
            };
        }
    }
}

pub(super) fn below<'a, V>(
    map: &'a OrdMap<Path, V>,
    group: &Path,
) -> impl Iterator<Item = (&'a Path, &'a V)> + use<'a, V> {
    let prefix = children_prefix(group);
    map.range(prefix.clone()..).take_while(move |(id, _)| id.as_str().starts_with(prefix.as_str()))
}
