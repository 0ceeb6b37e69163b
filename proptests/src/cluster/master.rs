//! One master's host: starts and kills its process, and connects it to clients and the oracle.

use std::time::Duration;

use journal::{Member, runtime};
use protocol::agents::from_agent;
use statemachine::Session;
use statemachine::cluster::FeatureLevel;

use super::Node;
use super::disk::{Power, SimulatedDisk};
use super::frontend::{Frontend, Output};
use super::process::{Process, Report, Services};
use crate::bug::Bug;
use crate::executor::lock;
use crate::happening::{End, Happening, Life, OPERATOR, Place, Request, ToClient};
use crate::invariants::reads;
use crate::nature::Nature;

/// The cluster's id.
pub const CLUSTER: &str = "c";
/// The Unix time at which a run starts.
pub const EPOCH_MS: u64 = 1_800_000_000_000;
/// Interval between two health checks.
const BEAT_MS: u64 = 250;

/// One master.
#[derive(Debug)]
pub struct Master {
    /// Its number.
    pub id: Node,
    /// How often it was started.
    pub life: Life,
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
            life: 0,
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
    pub fn start(&mut self, nature: &mut Nature) {
        self.life += 1;
        self.up = true;
        self.settled_since = nature.now;
        self.process.disk = SimulatedDisk::default();
        nature.set_life(self.id, self.life, true);
        nature.note(format_args!("master {} starts", self.id));
        nature.executor.spawn_in(self.id, self.process.clone().run(nature.settings.clone()));
        nature.after(BEAT_MS, Happening::Beat(Place::Master(self.id), self.life));
    }

    /// Kills its process. Queued writes are lost.
    pub fn crash(&mut self, nature: &mut Nature) {
        nature.note(format_args!("master {} dies", self.id));
        lock(&self.process.disk.0).power = Power::Off;
        (self.up, self.services) = (false, None);
        self.close_streams(nature);
        nature.executor.kill(self.id);
        nature.set_life(self.id, self.life, false);
    }

    fn restart(&mut self, nature: &mut Nature) {
        self.crash(nature);
        nature.after(500, Happening::Start(Place::Master(self.id)));
    }

    /// Stops it permanently.
    pub fn end(&mut self, nature: &mut Nature) {
        self.crash(nature);
        nature.masters.retain(|id| *id != self.id);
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

    /// Sets `--max-feature-level`, and restarts it if that is a change.
    pub fn set_max_level(&mut self, level: FeatureLevel, nature: &mut Nature) {
        if std::mem::replace(&mut self.process.max_level, level) != level && self.up {
            self.restart(nature);
        }
    }

    /// Checks its health.
    pub fn beat(&mut self, nature: &mut Nature) {
        nature.after(BEAT_MS, Happening::Beat(Place::Master(self.id), self.life));
        if lock(&self.process.disk.0).power == Power::Off {
            return self.restart(nature);
        }
        let status = self.services.as_ref().map(|it| it.journal.status()).unwrap_or_default();
        if std::mem::replace(&mut self.appended, status.last_index) > status.applied
            || self.term().is_none()
        {
            self.settled_since = nature.now;
        }
        if status.state.contains("lost acknowledged") {
            nature.oracle.fail("committed entries are never lost or replaced", status.state);
        }
        if let Some(cause) = status.stopped.filter(|it| !it.starts_with("cannot write")) {
            nature.oracle.fail("the journal stops only for disk errors", cause);
        }
    }

    /// Serves a read that began when clients had seen entry `known`.
    pub fn read(&self, known: usize, nature: &Nature) {
        self.after_barrier(nature, move |services| Report::Read {
            index: services.reader.load().index,
            known,
        });
    }

    fn after_barrier(&self, nature: &Nature, report: impl FnOnce(&Services) -> Report + 'static) {
        let Some(services) = self.term().and_then(|_| self.services.clone()) else { return };
        let reporter = self.process.reporter.clone();
        nature.executor.spawn_in(self.id, async move {
            if services.journal.read_barrier().await.is_ok() {
                reporter.send(report(&services));
            }
        });
    }

    /// Handles a request of a scheduler or operator.
    pub fn ask(&mut self, request: Request, nature: &mut Nature) {
        if let Some(call) = request.call {
            if nature.has(Bug::AnswerOnReceipt) {
                self.send(Output::Answer(call, true), nature);
            }
            self.after_barrier(nature, |_| Report::Confirmed(Box::new(request)));
        } else if let Some(frontend) = self.accept(request.session, nature) {
            frontend.submit(request);
        }
    }

    /// Handles an agent's message.
    pub fn receive(&mut self, session: Session, message: from_agent::Message, nature: &mut Nature) {
        if let Some(frontend) = self.accept(session, nature)
            && let Err(error) = frontend.receive(session, message)
        {
            nature.oracle.fail("agents send valid messages", error);
        }
    }

    /// Returns the front end if this master leads, and otherwise redirects the client.
    fn accept(&mut self, session: Session, nature: &mut Nature) -> Option<&mut Frontend> {
        if session != OPERATOR && !nature.network.listens(session, End::Master) {
            return None;
        }
        if self.term().is_none() || self.frontend.is_none() {
            let hint = self.services.as_ref().and_then(|it| it.leader.redirect()?.parse().ok());
            self.send(Output::Close(session, Some(ToClient::NotLeader(hint))), nature);
            return None;
        }
        self.frontend.as_mut()
    }

    /// Handles the end of a client's stream.
    pub fn ended(&mut self, session: Session, nature: &Nature) {
        if let Some(frontend) = &mut self.frontend
            && !nature.has(Bug::StreamEndUnheard)
        {
            frontend.ended(session);
        }
    }

    pub(super) fn handle(&mut self, report: Report, nature: &mut Nature) {
        let id = self.id;
        match report {
            Report::Opened(services) => self.services = Some(*services),
            Report::OpenFailed(error) => {
                let has_fault = {
                    let disk = lock(&self.process.disk.0);
                    disk.power != Power::On || disk.full_until.is_some()
                };
                if !has_fault && !self.is_corrupt {
                    nature.oracle.fail("a master restarts from its disk", error);
                }
                self.restart(nature);
            }
            Report::Applied { previous, entry, after } => {
                let known = nature.oracle.committed();
                nature.oracle.applied(previous, &entry, &after.state);
                if nature.oracle.committed() > known {
                    let events = nature.oracle.newest.join(" ");
                    nature.note(format_args!("entry {} is committed: {events}", entry.index));
                }
            }
            Report::Restored(snapshot) => {
                nature.note(format_args!("master {id} loads snapshot {}", snapshot.index));
                nature.oracle.restored(snapshot.index as usize, &snapshot.state);
            }
            Report::Released(release) => {
                let (index, term) =
                    (nature.oracle.index_of(&release.state), release.state.cluster.term);
                let Some(services) = &self.services else { return };
                let frontend = self.frontend.get_or_insert_with(|| {
                    nature.note(format_args!("master {id} decides in term {term}"));
                    nature.oracle.elected(term, (id, self.life));
                    Frontend::new(services.clone(), term, nature.bug)
                });
                for output in frontend.outputs(*release) {
                    nature.oracle.released(index, &output);
                    self.send(output, nature);
                }
            }
            Report::LeadershipLost => {
                nature.note(format_args!("master {id} no longer leads"));
                self.close_streams(nature);
            }
            Report::Confirmed(request) => {
                if let Some(rejection) = self.frontend.as_mut().and_then(|it| it.call(*request)) {
                    self.send(rejection, nature);
                }
            }
            Report::Read { index, known } => {
                nature.oracle.judge(reads::answered(id, index as usize, known));
                nature.oracle.reads.told(index as usize);
            }
            Report::MembershipChanged(result) => {
                nature.note(format_args!("master {id} changes the membership: {result:?}"));
            }
        }
    }

    fn close_streams(&mut self, nature: &mut Nature) {
        self.frontend = None;
        self.settled_since = nature.now;
        nature.break_streams(|_, _, master| master == Place::Master(self.id));
    }

    fn send(&self, output: Output, nature: &mut Nature) {
        match output {
            Output::Tell(session, message) => nature.tell(session, message),
            Output::Close(session, message) => {
                if let Some(message) = message {
                    nature.tell(session, message);
                }
                nature.break_stream(session);
            }
            Output::Answer(call, taken) => {
                let delay_ms = nature.delay_ms();
                if !nature.network.blocks(Place::Master(self.id), Place::Scheduler(call.scheduler))
                {
                    let (scheduler, life, call) = (call.scheduler, call.life, call.number);
                    nature.after(delay_ms, Happening::Answer { scheduler, life, call, taken });
                }
            }
        }
    }
}
