//! One master's host: starts and kills its process, and connects it to clients and the oracle.

use std::time::Duration;

use agent_channel::ToLeader;
use journal::{Member, runtime};
use scheduler_core::services::Command;
use statemachine::cluster::FeatureLevel;
use statemachine::{Session, Time};

use super::disk::{Power, SimulatedDisk};
use super::frontend::{Frontend, Output};
use super::process::{Process, Report, Services};
use super::{EPOCH_MS, Node};
use crate::bug::Bug;
use crate::environment::Environment;
use crate::executor::lock;
use crate::invariants::platform::Fact;
use crate::invariants::reads;
use crate::sim_event::UserRequest;
use crate::sim_event::{End, Endpoint, Generation, OPERATOR, Request, SimEvent, ToClient};

/// Interval between two health checks.
const TICK_MS: u64 = 250;
/// Replicas share no memory with the oracle, so their services are compared only at this interval of entries.
const COMPARE_EVERY: u64 = 4;

/// One master.
#[derive(Debug)]
pub struct Master {
    /// Its number.
    pub id: Node,
    /// The number of times it was started.
    pub generation: Generation,
    /// Whether its process exists.
    pub up: bool,
    /// Since when it has been leading and committing promptly.
    pub settled_since: u64,
    pub(super) member: Member,
    pub(super) process: Process,
    pub(super) services: Option<Services>,
    /// Whether a fault has corrupted one of its segments.
    pub(super) is_corrupt: bool,
    frontend: Option<Frontend>,
    /// Its last log index at the previous health check.
    appended: u64,
}

impl Master {
    pub(super) fn new(id: Node, incarnation: String, process: Process) -> Self {
        Self {
            id,
            generation: 0,
            up: false,
            settled_since: 0,
            member: Member { address: id.to_string(), incarnation },
            process,
            services: None,
            is_corrupt: false,
            frontend: None,
            appended: 0,
        }
    }

    /// Returns the term in which it serves as leader.
    pub fn term(&self) -> Option<u64> {
        self.services.as_ref()?.leader.term()
    }

    /// Returns the index of the last batch that it has applied.
    pub fn applied(&self) -> usize {
        self.services.as_ref().map_or(0, |it| it.reader.load().index as usize)
    }

    /// Starts its process.
    pub fn start(&mut self, env: &mut Environment) {
        self.generation += 1;
        self.up = true;
        self.settled_since = env.now;
        self.process.disk = SimulatedDisk::default();
        env.set_generation(self.id, self.generation, true);
        env.note(format_args!("master {} starts", self.id));
        env.executor.spawn_in(self.id, self.process.clone().run(env.settings.clone()));
        env.after(TICK_MS, SimEvent::Tick(Endpoint::Master(self.id), self.generation));
    }

    /// Kills its process. Queued writes are lost.
    pub fn crash(&mut self, env: &mut Environment) {
        env.note(format_args!("master {} dies", self.id));
        lock(&self.process.disk.0).power = Power::Off;
        (self.up, self.services) = (false, None);
        self.close_streams(env);
        env.executor.kill(self.id);
        env.set_generation(self.id, self.generation, false);
    }

    fn restart(&mut self, env: &mut Environment) {
        self.crash(env);
        env.after(500, SimEvent::Start(Endpoint::Master(self.id)));
    }

    /// Stops it permanently.
    pub fn end(&mut self, env: &mut Environment) {
        self.crash(env);
        env.masters.retain(|id| *id != self.id);
    }

    /// Makes its writes fail for a while.
    pub fn fill_disk(&self, for_ms: u64) {
        lock(&self.process.disk.0).full_until =
            Some(runtime::now() + Duration::from_millis(for_ms));
    }

    /// Cuts the power during its next commit.
    pub fn tear_write(&self) {
        let mut disk = lock(&self.process.disk.0);
        if disk.power == Power::On {
            disk.power = Power::Failing;
        }
    }

    /// Cancels a [torn write](Self::tear_write) that has not happened yet.
    pub fn secure_power(&self) {
        let mut disk = lock(&self.process.disk.0);
        if disk.power == Power::Failing {
            disk.power = Power::On;
        }
    }

    /// Sets `--max-feature-level`, and restarts it if that is a change.
    pub fn set_max_level(&mut self, level: FeatureLevel, env: &mut Environment) {
        if std::mem::replace(&mut self.process.max_level, level) != level && self.up {
            self.restart(env);
        }
    }

    /// Checks its health.
    pub fn tick(&mut self, env: &mut Environment) {
        env.after(TICK_MS, SimEvent::Tick(Endpoint::Master(self.id), self.generation));
        if lock(&self.process.disk.0).power == Power::Off {
            return self.restart(env);
        }
        let status = self.services.as_ref().map_or_default(|it| it.journal.status());
        if std::mem::replace(&mut self.appended, status.last_index) > status.applied
            || self.term().is_none()
        {
            self.settled_since = env.now;
        }
        if status.state.contains("lost acknowledged") {
            env.oracle.fail("committed entries are never lost or replaced", status.state);
        }
        if let Some(cause) = status.stopped.filter(|it| !it.starts_with("cannot write")) {
            env.oracle.fail("the journal stops only for disk errors", cause);
        }
    }

    /// Serves a read that began when clients had seen entry `known`.
    pub fn read(&self, known: usize, env: &Environment) {
        self.after_barrier(env, move |services| Report::Read {
            index: services.reader.load().index,
            known,
        });
    }

    fn after_barrier(&self, env: &Environment, report: impl FnOnce(&Services) -> Report + 'static) {
        let Some(services) = self.term().and_then(|_| self.services.clone()) else { return };
        let reporter = self.process.reporter.clone();
        env.executor.spawn_in(self.id, async move {
            if services.journal.read_barrier().await.is_ok() {
                reporter.send(report(&services));
            }
        });
    }

    /// Handles a request of a scheduler or operator.
    pub fn ask(&mut self, request: Request, env: &mut Environment) {
        if let Some(call) = request.call {
            if env.has(Bug::AnswerOnReceipt) {
                self.send(Output::Response(call, true), env);
            }
            self.after_barrier(env, |_| Report::Confirmed(Box::new(request)));
        } else if let Some(frontend) = self.accept(request.session, env) {
            frontend.submit(request);
        }
    }

    /// Handles an agent's message.
    pub fn receive(&mut self, session: Session, message: ToLeader, env: &mut Environment) {
        if let Some(frontend) = self.accept(session, env)
            && let Err(error) = frontend.receive(session, message)
        {
            env.oracle.fail("agents send valid messages", error);
        }
    }

    /// Returns the front end if this master leads, and otherwise redirects the client.
    fn accept(&mut self, session: Session, env: &mut Environment) -> Option<&mut Frontend> {
        if session != OPERATOR && !env.network.listens(session, End::Master) {
            return None;
        }
        if self.term().is_none() || self.frontend.is_none() {
            let hint = self.services.as_ref().and_then(|it| it.leader.redirect()?.parse().ok());
            self.send(Output::Close(session, Some(ToClient::NotLeader(hint))), env);
            return None;
        }
        self.frontend.as_mut()
    }

    /// Handles the end of a client's stream.
    pub fn ended(&mut self, session: Session, env: &Environment) {
        if let Some(frontend) = &mut self.frontend
            && !env.has(Bug::StreamEndUnheard)
        {
            frontend.ended(session);
        }
    }

    /// Queues a user's request, if this master leads.
    pub fn change_workloads(&self, user: &UserRequest, env: &Environment) {
        let Some((term, services)) = self.term().zip(self.services.clone()) else { return };
        let (api, request, key) = (user.api, user.request.clone(), user.key.to_string().into());
        env.executor.spawn_in(self.id, async move {
            services.leader.change(term, api, request, Some(key));
        });
    }

    /// Returns the body of its response to a GET of the typed API.
    pub fn read_workloads(&self, path: &str) -> Option<Vec<u8>> {
        Some(self.services.as_ref()?.leader.read_workloads(path))
    }

    /// Queues an administrator's command, if this master leads. `fact` must hold once it is acknowledged.
    pub fn administer(&self, command: Command, fact: Option<Fact>, env: &Environment) {
        let Some((term, services)) = self.term().zip(self.services.clone()) else { return };
        let reporter = self.process.reporter.clone();
        env.executor.spawn_in(self.id, async move {
            let is_acknowledged = services.leader.decide(term, command).await;
            if let Some(fact) = fact.filter(|_| is_acknowledged) {
                reporter.send(Report::Administered(fact));
            }
        });
    }

    /// Passes on an agent's report of whether its disk is full.
    pub fn report_disk(&self, session: Session, is_full: bool) {
        if let Some(services) = &self.services {
            services.leader.report_disk(session, is_full);
        }
    }

    pub(super) fn handle(&mut self, report: Report, env: &mut Environment) {
        let id = self.id;
        match report {
            Report::Opened(services) => {
                let (storage, leader) = (env.storage.clone(), services.leader.clone());
                env.executor.spawn_in(id, async move { storage.attach(&leader) });
                let (platform, leader) = (env.platform.clone(), services.leader.clone());
                env.executor.spawn_in(id, async move { platform.attach(&leader) });
                self.services = Some(*services);
            }
            Report::OpenFailed(error) => {
                let has_fault = {
                    let disk = lock(&self.process.disk.0);
                    disk.power != Power::On || disk.full_until.is_some()
                };
                if !has_fault && !self.is_corrupt {
                    env.oracle.fail("a master restarts from its disk", error);
                }
                self.restart(env);
            }
            Report::Applied { previous, entry, after, services } => {
                check_entry(previous, &entry, (&after.state, &services), env);
            }
            Report::Restored(snapshot, services) => {
                env.oracle.record(env.oracle.services.agrees(snapshot.index, &services));
                env.note(format_args!("master {id} loads snapshot {}", snapshot.index));
                env.oracle.restored(snapshot.index as usize, &snapshot.state);
            }
            Report::Released(release) => {
                let (index, term) =
                    (env.oracle.index_of(&release.state), release.state.cluster.term);
                let Some(services) = &self.services else { return };
                let frontend = self.frontend.get_or_insert_with(|| {
                    env.note(format_args!("master {id} decides in term {term}"));
                    env.oracle.elected(term, (id, self.generation));
                    Frontend::new(services.clone(), term, env.bug)
                });
                for output in frontend.outputs(*release) {
                    env.oracle.released(index, &output);
                    self.send(output, env);
                }
            }
            Report::LeadershipLost => {
                env.note(format_args!("master {id} no longer leads"));
                self.close_streams(env);
            }
            Report::Confirmed(request) => {
                if let Some(output) = self.frontend.as_mut().and_then(|it| it.call(*request)) {
                    self.send(output, env);
                }
            }
            Report::Read { index, known } => {
                env.oracle.record(reads::answered(id, index as usize, known));
                env.oracle.reads.observed(index as usize);
            }
            Report::Administered(fact) => env.oracle.administered(fact),
            Report::MembershipChanged(result) => {
                env.note(format_args!("master {id} changes the membership: {result:?}"));
            }
        }
    }

    fn close_streams(&mut self, env: &mut Environment) {
        self.frontend = None;
        self.settled_since = env.now;
        env.break_streams(|_, _, master| master == Endpoint::Master(self.id));
    }

    fn send(&self, output: Output, env: &mut Environment) {
        match output {
            Output::ToStream(session, message) => env.send_to_client(session, message),
            Output::Close(session, message) => {
                if let Some(message) = message {
                    env.send_to_client(session, message);
                }
                env.break_stream(session);
            }
            Output::Response(call, accepted) => {
                let delay_ms = env.delay_ms();
                if !env
                    .network
                    .blocks(Endpoint::Master(self.id), Endpoint::Scheduler(call.scheduler))
                {
                    let (scheduler, generation, call) =
                        (call.scheduler, call.generation, call.number);
                    env.after(
                        delay_ms,
                        SimEvent::Response { scheduler, generation, call, accepted },
                    );
                }
            }
        }
    }
}

fn check_entry(
    previous: u64,
    entry: &journal::Committed,
    (state, services): (&statemachine::State, &scheduler_core::State),
    env: &mut Environment,
) {
    let known = env.oracle.committed();
    env.platform.report(&mut env.oracle);
    env.oracle.applied(previous, entry, state);
    if entry.index.is_multiple_of(COMPARE_EVERY) {
        env.oracle.record(env.oracle.services.agrees(entry.index, services));
    }
    if env.oracle.committed() > known {
        let events = env.oracle.newest.join(" ");
        env.note(format_args!("entry {} is committed: {events}", entry.index));
        env.trace.detail(&entry.payload);
        check_time(state.cluster.now, env);
        env.oracle.observe(env.now);
        env.platform.committed(env.oracle.services.state());
    }
}

fn check_time(at: Time, env: &mut Environment) {
    match env.oracle.time.committed(at, Time(EPOCH_MS + env.now)) {
        Ok(Some(line)) => env.note(format_args!("{line}")),
        result => env.oracle.record(result.map(drop)),
    }
}
