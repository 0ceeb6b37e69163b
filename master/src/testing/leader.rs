//! Runs the leader loop without its front ends, for the cluster simulation.

use std::sync::Arc;

use controllers::{Adapter, Controller};
use futures::FutureExt;
use futures::future::BoxFuture;
use journal::{Journal, runtime};
use protocol::access::Rights;
use protocol::agents::HealthFault;
use protocol::rpc::ConnectOptions;
use protocol::v1::{AgentInfo, FrameworkInfo, TaskInfo};
use scheduler_api::{Api, Call, Context, HeldPorts, Request, Transaction};
use scheduler_core::View;
use statemachine::cluster::FeatureLevel;
use statemachine::{Command, LeaderSettings, Session};
use tokio::sync::mpsc;

use crate::leader::{
    AgentFaults, Caller, Decided, Inbox, Outgoing, Release, ReplyTo, Runner, Shell, WINDOW_BATCHES,
    inbox, lead,
};
use crate::quorum::features::FeatureGate;
pub use crate::quorum::features::SimulatedPeers;
use crate::quorum::leadership::{LeaderStatus, LeadershipWatch};
use crate::quorum::replica::Reader;
use crate::wire::builtin::WIRE;
use crate::wire::hooks::Decorator;

/// Stands for the `MasterLaunchTask` of all hook modules.
pub type LaunchHook = fn(TaskInfo, FrameworkInfo, AgentInfo) -> BoxFuture<'static, TaskInfo>;

/// A handle on a running leader loop.
#[derive(Clone, Debug)]
pub struct LeaderLoop {
    journal: Journal,
    inbox: Inbox,
    status: LeadershipWatch,
    faults: AgentFaults,
    committed: Reader,
    settings: Arc<LeaderSettings>,
    ports: HeldPorts,
}

impl LeaderLoop {
    /// Starts the loop. `deliver` receives each release, and `None` when leadership ends.
    #[expect(clippy::too_many_arguments, reason = "each replaces one part of a real master")]
    pub fn start(
        journal: Journal,
        committed: Reader,
        settings: Arc<LeaderSettings>,
        max_level: FeatureLevel,
        peers: Arc<dyn SimulatedPeers>,
        hook: Option<LaunchHook>,
        deliver: impl Fn(Option<Release<u64>>) + Send + 'static,
    ) -> Self {
        let (inbox, requests) = inbox();
        let (outgoing, mut released) = mpsc::channel(2 * WINDOW_BATCHES);
        let status = LeadershipWatch::new(journal.leadership(), journal.lease(), journal.heard());
        let mut features = FeatureGate::new(Some(max_level), ConnectOptions::default());
        features.simulated_peers = Some(peers);
        features.attach(&committed);
        let handle = Self {
            journal: journal.clone(),
            inbox,
            status: status.clone(),
            committed: committed.clone(),
            settings: settings.clone(),
            ports: HeldPorts::default(),
            faults: AgentFaults::default(),
        };
        runtime::spawn(lead(Shell {
            journal,
            committed,
            settings,
            accepts_mesos_agents: false,
            features,
            leadership: status.clone(),
            requests,
            outgoing,
            meter: Arc::default(),
            allocator: None,
            hooks: hook.map(|decorate| Decorator(Arc::new(decorate))),
            scheduler: scheduler_core::Options::default(),
            led: None,
            directory: None,
            public: None,
            whitelist: None,
            discovery: crate::leader::Discovery::default(),
            faults: handle.faults.clone(),
        }));
        runtime::spawn(async move {
            while let Some(next) = released.recv().await {
                deliver(match next {
                    Outgoing::Release(_, release) => Some(numbered(*release, &status)),
                    Outgoing::Lost => None,
                });
            }
        });
        handle
    }

    /// Runs a controller for the life of the current process.
    pub fn control<C: Controller>(&self, adapter: impl Adapter<C>) {
        let Self { journal, committed, inbox, status: leadership, settings, .. } = self.clone();
        let settings = Arc::new(move || settings.clone());
        let runner = Runner { journal, committed, inbox, leadership, settings };
        runtime::spawn(runner.run(Arc::new(adapter)));
    }

    /// Returns the problems of the other masters.
    pub fn quorum_findings(&self) -> controllers::conditions::Findings {
        let mut findings = controllers::conditions::Findings::default();
        crate::quorum::problems::check(&self.journal, &mut findings);
        findings
    }

    /// Returns the term in which this master serves.
    pub fn term(&self) -> Option<u64> {
        match self.status.now() {
            LeaderStatus::Leading(term) => Some(term),
            _ => None,
        }
    }

    /// Returns the address to which clients are redirected.
    pub fn redirect(&self) -> Option<String> {
        match self.status.now() {
            LeaderStatus::Following(address) => Some(address),
            _ => None,
        }
    }

    /// Queues a command, unless the inbox is full. Its decision is released with `ticket`.
    pub fn submit(&self, term: u64, command: Command, ticket: Option<u64>) {
        let ticket = ticket.map_or(ReplyTo::Discard, |number| ReplyTo::Scheduler(Session(number)));
        let _ = self.inbox.submit(term, (command, 0), Caller::default(), ticket).now_or_never();
    }

    /// Queues an agent's message to the built-in scheduler, unless the inbox is full.
    pub fn notify(
        &self,
        term: u64,
        agent: statemachine::AgentId,
        session: Session,
        notice: task_orders::Notice,
    ) {
        let _ = self.inbox.notify(term, agent, session, notice).now_or_never();
    }

    /// Records an agent's report of whether its disk is full.
    pub fn report_disk(&self, session: Session, is_full: bool) {
        let fault =
            || HealthFault { cause: "disk_full".into(), message: "the disk is full".into() };
        self.faults.set(session, is_full.then(fault), |_| true);
    }

    /// Passes the agents that do not respond to probes to the built-in scheduler.
    pub async fn report_silence(
        &self,
        term: u64,
        silent: std::collections::BTreeMap<statemachine::AgentId, Session>,
    ) {
        let _ = self
            .inbox
            .transact(term, 0, Caller::default(), |leader| leader.report_silence(silent))
            .await;
    }

    /// Prepares a change on the committed state and decides it, as the front end does. The response is discarded.
    pub fn change(&self, term: u64, api: Api, request: Request, key: Option<Arc<str>>) {
        let (this, body) = (self.clone(), request.body.to_string());
        runtime::spawn(async move {
            loop {
                let call =
                    Call { api, request: request.clone(), body: body.as_bytes(), key: key.clone() };
                let Some(prepared) = this.prepare(call) else { return };
                let decided =
                    this.inbox.transact(term, 0, Caller::default(), move |it| prepared.decide(it));
                if !decided.await.is_ok_and(|it| it.is_outdated()) {
                    return;
                }
            }
        });
    }

    /// Decides a command that needs no preparation. Returns whether it was accepted and committed.
    pub async fn decide(&self, term: u64, command: scheduler_core::services::Command) -> bool {
        let decided =
            self.inbox.transact(term, 0, Caller::default(), move |it| it.decide(&command).is_ok());
        decided.await.unwrap_or(false)
    }

    /// Returns the body of the response to a GET of the typed API.
    pub fn read_workloads(&self, path: &str) -> Vec<u8> {
        let request = Request { method: "GET".into(), path: path.into(), ..Request::default() };
        self.with_context(|context| scheduler_api::read(context, Api::Workloads, request).body)
    }

    fn prepare(&self, call: Call<'_>) -> Option<Box<scheduler_api::Prepared>> {
        self.with_context(|context| scheduler_api::prepare(context, call, &self.ports).ok())
    }

    fn with_context<R>(&self, handle: impl FnOnce(Context<'_>) -> R) -> R {
        let (machines, options) = (self.committed.machines(), &scheduler_api::Options::default());
        let (cluster, settings) = (&machines.cluster.state, &*self.settings);
        let view = View { cluster, settings, now: cluster.cluster.now, wire: &WIRE };
        let context = Context {
            state: &machines.scheduler,
            view,
            permissions: &Rights::ALL,
            options,
            failing_requests: None,
            progress: None,
        };
        handle(context)
    }
}

fn numbered(release: Release<ReplyTo>, status: &LeadershipWatch) -> Release<u64> {
    let decided = release.decided.into_iter().map(|Decided { ticket, outcome, effects, order }| {
        if let (Some(ReplyTo::Leader(term)), Ok(_)) = (&ticket, &outcome) {
            status.serve(*term);
        }
        let ticket = match ticket {
            Some(ReplyTo::Scheduler(Session(number))) => Some(number),
            Some(ReplyTo::Committed(completion)) => {
                (completion.0)();
                None
            }
            _ => None,
        };
        Decided { ticket, outcome, effects, order }
    });
    Release { state: release.state, decided: decided.collect() }
}
