//! The processes of services and jobs on a simulated host: their volumes and their health.

use std::collections::{BTreeMap, BTreeSet};

use agent_core::decide::Input;
use agent_model::check::{CheckDetails, CheckKind, CheckResult};
use agent_model::keys::ExecutorKey;
use agent_model::volume::Volume;
use futures::channel::oneshot;
use prost::Message;
use protocol::v1;
use task_launch::{LaunchMessage, Mount};
use task_preparation::observation::Observation;
use task_preparation::replica::{ReplicaLaunch, Unclaimed};

use super::Agent;
use crate::client::{ContainerEvent, Program};
use crate::environment::Environment;
use crate::invariants::moves::contents_of;
use crate::invariants::workloads::Start;
use crate::plan::Release;
use crate::sim_event::{Generation, SimEvent};

const PROBE_INTERVAL_MS: u64 = 700;
/// How often a process writes to its anonymous volumes.
const WRITE_PERMILLE: u64 = 300;
/// The interval at which the tag of every image moves. Instances that start together can get different images.
const PUSH_INTERVAL_MS: u64 = 200;

impl Agent {
    /// Returns whether its disk has a reservation with these encoded labels.
    pub fn has_reservation(&self, labels: &[u8]) -> bool {
        let reservations = self.state.total.iter().filter_map(|it| it.reservations.last());
        reservations.filter_map(|it| it.labels.as_ref()).any(|it| it.encode_to_vec() == labels)
    }

    /// Returns whether its disk has a volume whose id contains this UUID.
    pub fn has_volume(&self, uuid: &str) -> bool {
        self.volumes.keys().any(|volume| volume.id.contains(uuid))
    }

    pub(super) fn run_program(
        &mut self,
        id: &str,
        task: &v1::TaskInfo,
        program: Program,
        env: &mut Environment,
    ) {
        let Some(container) = self.containers.all.get_mut(id) else { return };
        let crashes = program.crashes(self.number, env.healed);
        let is_checked = task.health_check.is_some();
        let is_unhealthy = is_checked && program.release == Release::Unhealthy && !env.healed;
        // Only a check with a grace period allows a slow start.
        let is_patient =
            task.health_check.as_ref().is_some_and(|it| it.grace_period_seconds() > 0.0);
        let startup_ms = if is_patient { env.rng.below(2_000) } else { 0 };
        container.healthy_at = (!crashes && !is_unhealthy).then_some(env.now + startup_ms);
        if program.is_site() {
            container.healthy_at =
                (program.release != Release::Unhealthy).then(|| env.now + env.rng.below(1_500));
        }
        let message = LaunchMessage::of(task, None).unwrap_or_default();
        let shared = message.mounts.values().find_map(|mount| match mount {
            Mount::Group(volume) => Some(volume.id.clone()),
            Mount::Stored => None,
        });
        let mounts = task.container.iter().flat_map(|it| &it.volumes).enumerate();
        let external = mounts
            .filter(|(index, _)| !message.mounts.contains_key(index))
            .filter_map(|(_, mount)| mount.source.as_ref()?.docker_volume.as_ref());
        let image = task.container.as_ref().and_then(|it| it.mesos.as_ref()?.image.as_ref());
        let name = image.and_then(|it| it.docker.as_ref()).map(|it| it.name.as_str());
        let pinned = name.and_then(|it| it.split_once('@')).map(|it| it.1.to_owned());
        let latest = format!("sha256:{:064x}", env.now / PUSH_INTERVAL_MS);
        // An agent that is down when the process starts never learns the digest.
        container.image_digest = (name.is_some() && pinned.is_none() && self.up).then_some(latest);
        let start = Start {
            digest: pinned.or_else(|| container.image_digest.clone()),
            framework: container.executor.framework_id.clone(),
            host: self.number,
            agent: self.state.agent_id().to_owned(),
            program,
            volumes: task.resources.iter().filter_map(Volume::of).map(|it| it.id).collect(),
            shared,
            external: external.map(|it| it.name.clone()).collect(),
            is_root: matches!(container.user.as_str(), "" | "root"),
            is_checked,
            will_fail: crashes || is_unhealthy,
        };
        env.oracle.started(&task.task_id.value, start, env.now);
    }

    /// Responds to the `adoption` of a container, and lets some replicas write: at once, or only when they stop.
    pub(super) fn report_replica(
        &mut self,
        executor: ExecutorKey,
        id: &str,
        adoption: Option<ReplicaLaunch>,
        env: &mut Environment,
    ) {
        let task = self.containers.all.get(id).and_then(|it| it.command.as_ref());
        let own = task.and_then(|task| LaunchMessage::of(task, None).ok()?.replica).map(|it| *it);
        let is_asked = adoption.is_some();
        let Some(launch) = own.or(adoption) else { return };
        let mut status = launch.status.clone();
        // Only replicas without volumes move, so the metered plans have none.
        let may_write = !env.is_metered && launch.scratch.is_empty();
        if may_write && env.rng.chance(WRITE_PERMILLE) {
            env.oracle.workloads.data.wrote_to_replica(&status.id);
            self.written_replicas.insert(status.id.clone(), launch);
        }
        status.has_data |= self.written_replicas.contains_key(&status.id);
        // The others stand for containers with only scratch volumes.
        status.has_volumes = status.has_data || may_write && status.container % 2 == 0;
        if status.has_volumes && !status.has_data && !is_asked {
            self.inputs.push_back(Input::Replica(executor, id.to_owned(), status, true));
        } else if status.has_data || is_asked {
            let is_early = is_asked || env.rng.chance(700);
            self.inputs.push_back(Input::Replica(executor, id.to_owned(), status, is_early));
        }
    }

    /// Reports what a replica has outside its volumes.
    pub(super) fn inspect_replica(&mut self, executor: ExecutorKey, id: String, env: &Environment) {
        let task = self.containers.all.get(&id).and_then(|container| container.command.as_ref());
        let Some(launch) = task.and_then(|task| LaunchMessage::of(task, None).ok()?.replica) else {
            return;
        };
        let mut status = launch.status;
        status.has_data |= self.written_replicas.contains_key(&status.id);
        status.has_volumes = status.has_data || !env.is_metered && status.container % 2 == 0;
        status.contents = Some(contents_of(&status.id));
        self.inputs.push_back(Input::Replica(executor, id, status, true));
    }

    /// Reports the data of the replicas other than `kept` that neither a container nor a volume has.
    pub(super) fn report_unclaimed(&mut self, framework: String, kept: &BTreeSet<String>) {
        let tasks = self.containers.all.values().filter_map(|it| it.command.as_ref());
        let used: BTreeSet<String> = tasks
            .filter_map(|task| Some(LaunchMessage::of(task, None).ok()?.replica?.status.id))
            .collect();
        let unclaimed = self
            .written_replicas
            .iter()
            .filter(|(id, _)| !kept.contains(*id) && !used.contains(*id) && !self.has_volume(id));
        let volumes: BTreeMap<_, _> =
            unclaimed.map(|(_, it)| (it.volume.clone(), it.role.clone())).collect();
        if !volumes.is_empty() {
            self.inputs.push_back(Input::Unclaimed(framework, Unclaimed { volumes }));
        }
    }

    pub(super) fn program_of(&self, id: &str) -> Option<Program> {
        Program::of(self.containers.all.get(id)?.command.as_ref()?)
    }

    /// Responds to a request for a route.
    pub(super) fn request_route(
        &mut self,
        executor: ExecutorKey,
        id: String,
        route: String,
        env: &Environment,
    ) {
        let opened_at = self.containers.all.get(&id).and_then(|container| container.healthy_at);
        let found = match self.program_of(&id).filter(|_| opened_at.is_some_and(|at| at <= env.now))
        {
            Some(program) if program.release == Release::Erroring => {
                Observation::Response { route, status: 500 }
            }
            Some(_) => Observation::Response { route, status: 200 },
            None => Observation::NoResponse { route, cause: "connection refused".into() },
        };
        self.inputs.push_back(Input::Observed(executor, id, found));
    }

    /// Runs a container's health check or probes its port, and schedules the next.
    pub(super) fn probe(&mut self, id: &str, generation: Generation, env: &mut Environment) {
        let is_current = self.up && self.generation == generation;
        let Some(container) = self.containers.all.get_mut(id).filter(|_| is_current) else {
            return;
        };
        let Some(task) = &container.command else { return };
        let is_port = Program::of(task).is_some_and(|program| program.is_site());
        if !is_port && !env.healed && env.rng.chance(3) {
            container.healthy_at = None;
        }
        let is_healthy = container.healthy_at.is_some_and(|at| at <= env.now);
        if !is_port {
            env.oracle.workloads.probed(&task.task_id.value, is_healthy);
        } else if is_healthy {
            env.oracle.workloads.updates.opened(&task.task_id.value);
        }
        self.inputs.push_back(Input::Checked {
            executor: container.executor.clone(),
            container_id: id.to_owned(),
            result: (
                if is_port { CheckKind::Port(0) } else { CheckKind::Health(0) },
                CheckResult::Connected(is_healthy),
                CheckDetails::default(),
            ),
            reply: oneshot::channel().0,
        });
        let next = ContainerEvent::Probe(generation);
        env.after(PROBE_INTERVAL_MS, SimEvent::Container(self.number, id.to_owned(), next));
    }
}
