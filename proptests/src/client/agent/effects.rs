//! Persists the agent core's events and executes its effects on the simulated host.

use agent_channel::ToLeader;
use agent_core::decide::{Effect, Input};
use agent_core::state::event::Event;
use agent_model::keys::TaskKey;
use protocol::agents::from_agent;
use protocol::v1;
use statemachine::UpdateId;

use super::Agent;
use crate::client::container::Awaited;
use crate::client::{ContainerEvent, PULL_FAILURE, ProcessState, Program};
use crate::environment::Environment;
use crate::sim_event::{Endpoint, SimEvent};

/// How often a broken release already fails its preparation.
const PULL_FAILURE_PERMILLE: u64 = 500;

impl Agent {
    pub(super) fn persist(&mut self, event: &Event, env: &mut Environment) {
        self.checkpoint.push(rmp_serde::to_vec_named(event).expect("an event encodes"));
        let oracle = &mut env.oracle;
        match event {
            Event::UpdateStored { framework_id, status } => {
                let task = (framework_id.as_str().into(), status.task_id.value.as_str().into());
                oracle.updates.made(self.number, &task, update_id(status.uuid()));
            }
            Event::FrameworkShutDown { directive_index: 0, .. } => {
                let finding = oracle.updates.abandoned(self.number, self.is_retiring);
                oracle.record(finding);
            }
            Event::UpdateAcknowledged { framework_id, task_id } => {
                let key = TaskKey { framework_id: framework_id.clone(), task_id: task_id.clone() };
                if !self.state.tasks.contains_key(&key) {
                    let is_removed = oracle.state().framework_by_wire_id(framework_id).is_none();
                    let finding = oracle.updates.over(
                        self.number,
                        &(key.framework_id.into(), key.task_id.into()),
                        is_removed,
                    );
                    oracle.record(finding);
                }
            }
            _ => {}
        }
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each effect")]
    pub(super) fn execute(&mut self, effect: Effect, env: &mut Environment) {
        match effect {
            Effect::Greet(_, hello) => {
                env.send_from_agent(
                    self.connection.session(),
                    ToLeader::Base(from_agent::Message::Hello(*hello)),
                );
            }
            Effect::Send(message) => {
                env.send_from_agent(self.connection.ready(), ToLeader::Base(*message));
            }
            Effect::Notify(notice) => {
                env.send_from_agent(self.connection.ready(), ToLeader::Notice(*notice));
            }
            Effect::Attach(_) => {
                self.connection.welcomed(env.now);
                self.sends_inventory = false;
                self.report_records();
                env.oracle.workloads.data.registered(self.number, self.state.agent_id());
            }
            Effect::ConfirmWelcome(_, false) => self.connection.close_stream(env),
            Effect::Launch(executor, container) => self.launch(executor, &container, env),
            Effect::Prepare(preparation, containers) => {
                let command = containers.first().map(|container| container.command.clone());
                let program = Program::of(&v1::TaskInfo { command, ..v1::TaskInfo::default() });
                let is_broken =
                    program.is_some_and(|program| program.crashes(self.number, env.healed));
                let fails = is_broken && env.rng.chance(PULL_FAILURE_PERMILLE);
                let error = fails.then(|| PULL_FAILURE.to_owned());
                self.inputs.push_back(Input::Prepared { preparation, error });
            }
            Effect::Check(_, container, _) => {
                self.schedule(&container.id, 100, ContainerEvent::Probe(self.generation), env);
            }
            Effect::AwaitStart(_, id) => self.wait_for(&id, Awaited::Start),
            Effect::FinishStart(_, container) => self.wait_for(&container.id, Awaited::Start),
            Effect::KillAfterHooks(container, grace) => self.kill(&container.id, grace, env),
            Effect::Await(executor, id) => {
                self.report_replica(executor, &id, None, env);
                // The agent reads this only for the terminal update.
                if self.program_of(&id).is_some_and(|program| program.spares_data()) {
                    self.inputs.push_back(Input::DataSpared(id.clone()));
                }
                self.wait_for(&id, Awaited::Exit);
            }
            Effect::AdoptReplica(executor, id, replica) => {
                self.report_replica(executor, &id, Some(*replica), env);
            }
            Effect::InspectReplica { executor, container_id, .. } => {
                self.inspect_replica(executor, container_id, env);
            }
            Effect::RequestRoute { executor, container, request, .. } => {
                self.request_route(executor, container.id, request.route, env);
            }
            Effect::CheckStop { executor, container, .. } => {
                let found = task_preparation::observation::Observation::StopChecked {
                    status: Some(0),
                    description: String::new(),
                };
                self.inputs.push_back(Input::Observed(executor, container.id, found));
            }
            Effect::InspectData { executor, container_id } => {
                let is_unchanged =
                    self.program_of(&container_id).is_some_and(|own| own.spares_data());
                let found = task_preparation::observation::Observation::Data { is_unchanged };
                self.inputs.push_back(Input::Observed(executor, container_id, found));
            }
            Effect::RetainReplicas { framework, ids } => self.report_unclaimed(framework, &ids),
            Effect::WatchSlot(_, id) => self.watch_slot(&id, env),
            Effect::AssignSlot { container_id, assignment } => {
                self.assign(&container_id, &assignment, env);
            }
            Effect::Kill { container_id, grace } => self.kill(&container_id, grace, env),
            Effect::Discard { container_id, .. } => {
                self.containers.all.retain(|id, it| {
                    *id != container_id || it.process_state == ProcessState::Running
                });
                self.inputs.push_back(Input::Discarded { container_id });
            }
            Effect::SendToExecutor { executor, event, .. } => self.deliver(&executor, *event, env),
            Effect::ChangeVolumes { executor, container_id, new, .. } => {
                let outcomes = new.into_iter().map(|volume| (volume, Ok(()))).collect();
                self.inputs.push_back(Input::VolumesChanged { executor, container_id, outcomes });
            }
            Effect::Volumes(volumes) => {
                for (volume, generation) in std::mem::replace(&mut self.volumes, volumes) {
                    if self.volumes.get(&volume) != Some(&generation) {
                        self.written_replicas.retain(|_, replica| replica.volume != volume.id);
                        self.records.remove(&volume.id);
                        env.oracle.deleted(self.number, &volume.role, &volume.id);
                    }
                }
                self.report_records();
            }
            Effect::AdvanceVolume(advance) => self.advance_record(*advance),
            Effect::Reprocess(message) => self.inputs.push_back(Input::Directive(message)),
            Effect::Stop(_) => {
                self.crash(env);
                env.after(1_000, SimEvent::Start(Endpoint::Agent(self.number)));
            }
            // Isolation and client containers are not simulated.
            _ => {}
        }
    }
}

pub(super) fn update_id(uuid: &[u8]) -> UpdateId {
    UpdateId(uuid.try_into().unwrap_or_default())
}
