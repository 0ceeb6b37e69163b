//! The scheduler as the leader runs it: the working state, and what must be reconsidered.
//!
//! Only the state is replicated. A new leader starts by reconsidering everything.

mod adopted_images;
mod agenda;
mod claims;
mod consent;
mod contact;
mod crowding;
mod data_use;
mod failed_deployments;
mod failures;
mod gangs;
mod group_volumes;
mod health;
mod holds;
mod hooks;
mod images;
mod inquiries;
mod jobs;
mod large_tasks;
mod launch;
mod lending;
mod lifecycle;
mod loans;
mod matcher;
mod mean_shares;
mod migration;
mod moves;
mod notices;
mod offers;
mod operations;
mod overdue;
mod overuse;
mod ownership;
mod postponed;
mod preparation;
mod project_routes;
mod queue;
mod ranking;
mod readiness;
mod records;
mod releases;
mod relocation;
mod replicas;
mod reservations;
mod responses;
mod restored_access;
mod review;
mod search;
mod sharing;
mod shortlist;
mod shutdowns;
mod stop_requests;
mod subscription;
mod successor_requests;
mod successors;
mod supervise;
mod survey;
mod takeover;
mod task_slots;
mod transfers;
mod unclaimed;
mod unsurveyed;
mod updates;
mod vacancies;
mod visitors;
mod volumes;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use statemachine::framework::Framework;
use statemachine::{Principal, Session, Time};

use self::agenda::Agenda;
use self::failures::Failures;
pub use self::health::HEALTH_CAUSE;
pub use self::takeover::Switch;
use crate::event::{Event, apply};
use crate::host::Host;
use crate::model::{Path, Receipt, State, Timeline, Workload};
use crate::services::{self, Command, Contacts, Rejection, Reply};
use crate::volumes::restore::timeline;

/// The session of the scheduler's framework. No stream has it, so the master drops its messages.
pub const SESSION: Session = Session(u64::MAX);

/// The maximum number of planning and launching rounds in one step.
const ROUNDS_MAX: usize = 4;

/// The master flags that affect the scheduler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The name of its framework.
    pub framework_name: Arc<str>,
    /// The delay before a job's failed task is retried, unless the job has its own.
    pub failure_retry_ms: u64,
    /// The time after which a disconnected agent is marked unreachable.
    pub ping_timeout_ms: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            framework_name: "marathon".into(),
            failure_retry_ms: 60_000,
            ping_timeout_ms: 75_000,
        }
    }
}

/// The scheduler of one leader. Its state runs ahead of the journal.
#[derive(Debug, Default)]
pub struct Scheduler {
    state: State,
    options: Options,
    agenda: Agenda,
    contacts: Contacts,
    failures: Failures,
    move_pauses: BTreeMap<Path, moves::Pause>,
    reports: task_slots::Reports,
    preparations: preparation::Preparations,
    successors: successor_requests::Requests,
    move_preparations: preparation::MovePreparations,
    watches: BTreeMap<Path, watch::Watch>,
    consents: stop_requests::Consents,
    /// The services whose rollout waits for its turn in a member set.
    queued: BTreeSet<Path>,
    /// The services that wait for each prerequisite.
    followers: BTreeMap<Path, BTreeSet<Path>>,
    /// Whether a registered agent may have a mark from Mesos that is not applied yet.
    has_marked_agents: bool,
}

impl Scheduler {
    /// Continues from a committed state.
    pub fn new(state: State, options: Options) -> Self {
        let has_marked_agents = state.takeover.is_some();
        let (contacts, failures) = (Contacts::default(), Failures::of(&state));
        Self {
            agenda: Agenda::everything(&state),
            contacts,
            failures,
            move_pauses: BTreeMap::new(),
            reports: task_slots::Reports::new(),
            preparations: BTreeMap::new(),
            successors: BTreeMap::new(),
            move_preparations: BTreeMap::new(),
            watches: BTreeMap::new(),
            consents: BTreeMap::new(),
            queued: BTreeSet::new(),
            followers: BTreeMap::new(),
            state,
            options,
            has_marked_agents,
        }
    }

    /// Returns the working state.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Notes that this leader is the first of a restored journal.
    pub fn note_restore(&mut self) {
        self.agenda.survey.note_restore();
    }

    /// Returns the journal's timeline, also before its restore is recorded.
    pub fn timeline(&self, cluster: &statemachine::State) -> Timeline {
        timeline(&self.state, self.agenda.survey.is_restored.then_some(cluster.cluster.elected_at))
    }

    /// Decides a request without a principal, and records its events.
    pub fn decide(&mut self, host: &mut dyn Host, command: &Command) -> Result<Reply, Rejection> {
        self.decide_as(host, command, None)
    }

    /// Decides a request, and records its events. `caller` owns the volumes of the services that it defines.
    pub fn decide_as(
        &mut self,
        host: &mut dyn Host,
        command: &Command,
        caller: Option<&Principal>,
    ) -> Result<Reply, Rejection> {
        let (seed, view) = (host.random(), host.view());
        match command {
            Command::StartRelease(proposal) => {
                return Step { scheduler: self, host }.start_release(proposal, caller);
            }
            Command::StartOperation(submission) => {
                return Step { scheduler: self, host }.start_operation(submission, caller);
            }
            Command::FinishRetirement { operation, next } => {
                return Step { scheduler: self, host }.finish_retirement(*operation, next.clone());
            }
            Command::CancelOperation(id) => {
                return Step { scheduler: self, host }.cancel_operation(id, caller);
            }
            Command::Platform(command) => {
                services::check_frameworks(&self.state, view, command)?;
            }
            _ => {}
        }
        let mut decision = services::decide(&self.state, view.now, seed, command)?;
        services::complete(&self.state, caller, &mut decision.events)?;
        services::keep_writers(&self.state, view.cluster, &mut decision.events);
        let mut step = Step { scheduler: self, host };
        if let Command::Platform(platform_state::Command::Backups(command)) = command {
            step.prepare_transfer(command)?;
        }
        if let Command::Platform(platform_state::Command::Restores(
            platform_state::restores::Command::ProvideVolumes { group },
        )) = command
        {
            step.provide_in_advance(group)?;
        }
        if let Command::Adopt(adoption) = command {
            step.adopt(adoption.framework, &decision.events)?;
        } else if matches!(command, Command::ConfirmRestore) {
            step.confirm_restore();
            step.resume_access();
        } else {
            decision.events.iter().for_each(|event| step.record(event));
        }
        if let Command::Platform(platform_state::Command::Usage(command)) = command {
            let platform_state::usage::Command::RecordOveruse { agent, .. } = command;
            step.follow_overuse(*agent);
        }
        if matches!(command, Command::AcceptVolumes(_)) {
            step.plan_volume_users();
        }
        if let Command::Change(change) = command {
            step.send_signals(&change.treatments);
        }
        Ok(decision.reply)
    }

    /// Decides a request about jobs, and records its events.
    pub fn decide_jobs(
        &mut self,
        host: &mut dyn Host,
        command: &crate::jobs::Command,
    ) -> Result<(), Rejection> {
        let view = host.view();
        let events = crate::jobs::decide(&self.state, view, command)?;
        let mut step = Step { scheduler: self, host };
        for event in &events {
            step.record(event);
        }
        step.stop_strays(command);
        Ok(())
    }

    /// Records an event of another history, such as a request that `replay what-if` repeats.
    pub fn assume(&mut self, host: &mut dyn Host, event: &Event) {
        Step { scheduler: self, host }.record(event);
    }

    /// Records the result of the request that was just decided.
    pub fn remember(&mut self, host: &mut dyn Host, receipt: Receipt) {
        let event = Event::RequestCompleted { receipt: Arc::new(receipt) };
        Step { scheduler: self, host }.record(&event);
    }

    /// Rejects a client's command that would take over or remove the scheduler's framework while it is in use, or
    /// admit an agent that Mesos marked gone.
    pub fn protect(
        &self,
        cluster: &statemachine::State,
        command: &statemachine::Command,
    ) -> Result<(), statemachine::Rejection> {
        use statemachine::{Command, Rejection};
        self.reject_gone(command)?;
        if let Command::Guarded(guarded) = command {
            return self.protect(cluster, &guarded.command);
        }
        if let Command::Subscribe(subscribe) = command
            && let Some(tenant) = &subscribe.description.tenant
            && !self.state.platform.namespaces.is_current(tenant)
        {
            return Err(Rejection::FrameworkInvalid("the namespace was removed".into()));
        }
        let Some(own) = self.framework(cluster) else { return Ok(()) };
        match command {
            Command::Subscribe(it) if it.wire_id.as_ref() == Some(&own.wire_id) => {
                Err(Rejection::FrameworkInvalid(
                    "the framework id belongs to the built-in scheduler".into(),
                ))
            }
            Command::Teardown(it) if it.framework == own.id && self.has_workloads() => {
                let cause =
                    "cannot tear down the built-in scheduler: remove its services and jobs first";
                Err(Rejection::Conflict(cause.into()))
            }
            _ => Ok(()),
        }
    }

    /// Notes what the events of a decision change for the scheduler. `cluster` includes them.
    pub fn observe(&mut self, cluster: &statemachine::State, events: &[statemachine::Event]) {
        for event in events {
            self.agenda.survey.note(&self.state, cluster, event);
            self.agenda.operations.note_cluster_event(event);
        }
        if !self.state.is_unused() {
            self.observe_arrivals(cluster, events);
            for event in events {
                self.contacts.note(event, cluster.cluster.now);
                self.agenda.note_cluster_event(&self.state, cluster, event);
            }
        }
    }

    /// Returns whether [`Self::step`] has work to do.
    pub fn is_due(&self, cluster: &statemachine::State, now: Time) -> bool {
        self.agenda.is_due(now)
            || !self.reports.is_empty()
            || self.has_marked_agents
            || self.is_recall_due(cluster, now)
            || !self.agenda.postponed.is_paused(now)
                && self.framework(cluster).is_some_and(|own| {
                    !own.offers.is_empty()
                        || cluster.maintenance.offers.values().any(|it| it.1 == own.id)
                })
    }

    /// Returns the earliest time at which a slot, a retry or a deadline is due.
    pub fn next_timer(&self) -> Option<Time> {
        self.agenda.next_timer()
    }

    /// Processes updates, advances deployments, and launches what waits, until the entry is full.
    pub fn step(&mut self, host: &mut dyn Host) {
        let mut step = Step { scheduler: self, host };
        for _ in 0..ROUNDS_MAX {
            let view = step.host.view();
            if !step.scheduler.is_due(view.cluster, view.now) || step.host.is_full() {
                return;
            }
            step.round();
        }
    }

    fn framework<'a>(&self, cluster: &'a statemachine::State) -> Option<&'a Arc<Framework>> {
        cluster.frameworks.get(&self.state.framework?)
    }

    fn has_workloads(&self) -> bool {
        !self.state.services.is_empty() || !self.state.jobs.is_empty()
    }
}

/// The scheduler while it adds to one journal entry.
struct Step<'a> {
    scheduler: &'a mut Scheduler,
    host: &'a mut dyn Host,
}

impl Step<'_> {
    fn round(&mut self) {
        let now = self.now();
        self.scheduler.agenda.fire_timers(now);
        if self.scheduler.has_marked_agents {
            self.apply_marks();
        }
        self.survey_agents();
        self.subscribe();
        while !self.host.is_full() {
            let agenda = &mut self.scheduler.agenda;
            if let Some(job) = agenda.record_jobs.pop() {
                self.migrate_job(&job);
            } else if let Some(task) = agenda.tasks.pop_first() {
                self.process_update(&task);
            } else if let Some((agent, volumes)) = agenda.records.pop_first() {
                self.review_records(agent, &volumes);
            } else if let Some((agent, session)) = agenda.shutdowns.pop_first() {
                self.answer_shutdown(agent, session);
            } else if let Some(project) = agenda.projects.pop_first() {
                self.supervise_project(&project);
            } else if let Some(deployment) = agenda.deployments.pop_first() {
                self.advance_deployment(deployment);
            } else if let Some(workload) = agenda.workloads.pop_first() {
                match &workload {
                    Workload::Service(id) => self.supervise(id),
                    Workload::Job(name) => self.supervise_job(name),
                }
                self.note_usage(&workload);
            } else if agenda.operations.is_due(now) {
                self.review_operations();
            } else if let Some((agent, data)) = agenda.unclaimed.pop_first() {
                self.claim_data(agent, &data);
            } else if let Some((agent, reports)) = self.scheduler.reports.pop_first() {
                self.answer_slots(agent, reports);
            } else if self.host.view().wire.awaits_hooks() {
                self.sweep_replicas();
                self.recall_loans();
                return self.follow_hooks();
            } else {
                let agents = std::mem::take(&mut agenda.agents);
                self.sweep_replicas();
                self.release_reservations(&agents);
                self.restore_order();
                self.settle_claims();
                self.review_holds(&agents);
                self.request_offers(&agents);
                self.rescind_overdue_offers();
                self.use_offers();
                self.recall_loans();
                self.lend();
                self.sample_shares();
                return self.follow_hooks();
            }
        }
    }

    fn now(&self) -> Time {
        self.host.view().now
    }

    fn framework(&self) -> Option<Arc<Framework>> {
        self.scheduler.framework(self.host.view().cluster).cloned()
    }

    fn record(&mut self, event: &Event) {
        let now = self.now();
        let authored = self.host.author().and_then(|it| event.authored_by(it));
        let event = authored.as_ref().unwrap_or(event);
        self.scheduler.agenda.note_event(&self.scheduler.state, event);
        self.scheduler
            .agenda
            .projects
            .extend(crate::releases::concerned(&self.scheduler.state, event));
        self.scheduler.failures.note(&self.scheduler.state, now, event);
        let cluster = self.host.view().cluster;
        let level = cluster.cluster.feature_level;
        let notice = crate::jobs::notice((&self.scheduler.state, cluster), (now, level), event);
        let launch_count = crate::volumes::kept_launch_count(&self.scheduler.state, event);
        let homes = services::home_records(&self.scheduler.state, self.host.view(), event);
        let (advanced, accepted) = (self.advanced_by(event), self.accepted_by(event));
        let tombstone =
            crate::volumes::tombstones::following(&self.scheduler.state, cluster, event);
        apply(&mut self.scheduler.state, now, event);
        self.host.record(event);
        if let Some(tombstone) = tombstone {
            self.record(&tombstone);
        }
        for consequence in notice.iter().chain(&launch_count).chain(&homes).chain(&accepted) {
            self.record(consequence);
        }
        for reservation in advanced {
            self.advance_records(reservation);
        }
    }

    fn call(
        &mut self,
        command: impl Into<statemachine::Command>,
    ) -> Result<(statemachine::Reply, Vec<statemachine::Event>), statemachine::Rejection> {
        let (reply, events) = self.host.call(command.into())?;
        self.scheduler.observe(self.host.view().cluster, &events);
        Ok((reply, events))
    }

    /// Makes a call whose result is read from the cluster's state later.
    fn send(&mut self, command: impl Into<statemachine::Command>) {
        let _ = self.call(command);
    }
}
