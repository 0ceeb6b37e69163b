//! Runs requests against the built-in scheduler's state.

use std::sync::Arc;

use bytes::Bytes;
use network::model::{DNS_PORT, VXLAN_PORT, WIREGUARD_PORT};
use scheduler_api::{Api, Call, Context, HeldPorts, Request, Response, Transaction as _};
use scheduler_core::View;
use scheduler_core::services::{Command, Rejection};
use scheduler_core::volumes::units::{Unit, units};
use statemachine::{LeaderSettings, Time};
use tokio::sync::Semaphore;

use super::master::Master;
use super::translations::Translations;
use crate::auth::Permissions;
use crate::config::Flags;
use crate::leader::{Caller, Runner, SubmitError};
use crate::quorum::replica::Machines;
use crate::wire::builtin::WIRE;

/// The number of reads that are rendered at a time.
const CONCURRENT_READS: usize = 2;
/// The number of changes that are prepared at a time. A parsed body is many times larger than its text.
const CONCURRENT_PREPARATIONS: usize = 2;
/// The total size of the prepared definitions that wait for their commit.
const PREPARED_BYTES_MAX: usize = 64 << 20;
/// How often a change is prepared before it is rejected. Each time, another change of the same objects has succeeded.
const ATTEMPTS_MAX: usize = 100;
/// The number of events about rejected changes that wait for a slow subscriber.
const CONFLICTS_MAX: usize = 64;

/// What reads of the scheduler's state need besides the state.
#[derive(Debug)]
pub(crate) struct Builtin {
    /// The units of volumes, with the states that they were computed from.
    units: arc_swap::ArcSwap<(std::sync::Weak<Machines>, Arc<[Unit]>)>,
    options: scheduler_api::Options,
    settings: LeaderSettings,
    readers: Arc<Semaphore>,
    preparers: Arc<Semaphore>,
    prepared_bytes: Semaphore,
    pub(crate) translations: Translations,
    ports: HeldPorts,
    /// Marathon's events about rejected changes, which the journal lacks.
    pub(crate) conflicts: tokio::sync::broadcast::Sender<serde_json::Value>,
}

/// The committed states, and the flags to evaluate them with.
#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(crate) machines: Arc<Machines>,
    settings: LeaderSettings,
    now: Time,
}

impl Builtin {
    pub(crate) fn new(config: &Flags) -> Self {
        let own = [config.port, config.advertised().1, VXLAN_PORT, WIREGUARD_PORT, DNS_PORT];
        let reserved_ports = own.into_iter().chain(config.dns.dns_port).collect();
        Self {
            options: scheduler_api::Options { reserved_ports, ..config.services.api() },
            settings: config.settings(),
            readers: Arc::new(Semaphore::new(CONCURRENT_READS)),
            preparers: Arc::new(Semaphore::new(CONCURRENT_PREPARATIONS)),
            prepared_bytes: Semaphore::new(PREPARED_BYTES_MAX),
            translations: Translations::default(),
            ports: HeldPorts::default(),
            units: arc_swap::ArcSwap::default(),
            conflicts: tokio::sync::broadcast::Sender::new(CONFLICTS_MAX),
        }
    }
}

fn settings(master: &Master) -> LeaderSettings {
    let whitelist = master.config.allowlists.whitelist.as_ref().map(|it| it.hosts.get());
    LeaderSettings { whitelist, ..master.builtin.settings.clone() }
}

/// Returns the runner of this master's controllers.
pub(crate) fn runner(master: Arc<Master>) -> Runner {
    Runner {
        journal: master.journal.clone(),
        committed: master.committed.clone(),
        inbox: master.inbox.clone(),
        leadership: master.leadership.clone(),
        settings: Arc::new(move || Arc::new(settings(&master))),
    }
}

impl Snapshot {
    pub(crate) fn latest(master: &Master) -> Self {
        Self {
            machines: master.committed.machines(),
            settings: settings(master),
            now: master.now(),
        }
    }

    pub(crate) fn context<'a>(
        &'a self,
        master: &'a Master,
        permissions: &'a Permissions,
    ) -> Context<'a> {
        let (state, options) = (&self.machines.scheduler, &master.builtin.options);
        Context {
            state,
            view: self.view(),
            permissions,
            options,
            failing_requests: None,
            progress: None,
        }
    }

    pub(crate) fn view(&self) -> View<'_> {
        let cluster = &self.machines.cluster.state;
        View { cluster, settings: &self.settings, now: self.now, wire: &WIRE }
    }
}

/// Lists the units of volumes. They are computed once for each committed state.
pub(crate) fn volume_units(
    master: &Master,
    scheduler: &scheduler_core::State,
    cluster: &statemachine::State,
) -> Arc<[Unit]> {
    let is_same = |machines: &Machines| std::ptr::eq(&raw const machines.scheduler, scheduler);
    let (known, latest) = (master.builtin.units.load_full(), master.committed.machines());
    if known.0.upgrade().is_some_and(|it| is_same(&it)) {
        return known.1.clone();
    }
    let computed: Arc<[Unit]> = units(scheduler, cluster).into();
    if is_same(&latest) {
        master.builtin.units.store(Arc::new((Arc::downgrade(&latest), computed.clone())));
    }
    computed
}

/// Renders from the latest states on a blocking thread. Returns `None` if the master is shutting down.
pub(crate) async fn read<R: Send + 'static>(
    master: &Arc<Master>,
    render: impl FnOnce(&Master, &Snapshot) -> R + Send + 'static,
) -> Option<R> {
    let permit = master.builtin.readers.clone().acquire_owned().await.ok()?;
    read_with(master, permit, render).await
}

/// Like [`read`], with the permit of another queue. The thread keeps it if the client disconnects.
pub(crate) async fn read_with<R: Send + 'static>(
    master: &Arc<Master>,
    permit: impl Send + 'static,
    render: impl FnOnce(&Master, &Snapshot) -> R + Send + 'static,
) -> Option<R> {
    let master = master.clone();
    let rendering = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        render(&master, &Snapshot::latest(&master))
    });
    rendering.await.ok()
}

/// A request to change services or jobs.
#[derive(Clone, Debug)]
pub(crate) struct PendingChange {
    pub(crate) api: Api,
    pub(crate) request: Request,
    pub(crate) body: Bytes,
    pub(crate) key: Option<Arc<str>>,
    pub(crate) permissions: Permissions,
}

/// The result of [`change`].
#[derive(Debug)]
pub(crate) enum Changed {
    /// The leader loop decided it, and the decision is committed.
    Decided(Response),
    /// It did not reach the leader loop.
    Nothing(Response),
    ShuttingDown,
    /// Leadership was lost before the commit.
    Unknown,
}

/// Parses, bounds and authorizes a change on a blocking thread, and only then passes it to the leader loop.
pub(crate) async fn change(
    master: &Arc<Master>,
    term: u64,
    caller: Caller,
    pending: PendingChange,
) -> Changed {
    for _ in 0..ATTEMPTS_MAX {
        let of_team = master
            .builtin
            .translations
            .enter_change(&pending.permissions, pending.body.len())
            .await;
        let Ok(permit) = master.builtin.preparers.clone().acquire_owned().await else { break };
        let permit = (permit, of_team);
        let (own, PendingChange { api, request, body, key, permissions }) =
            (master.clone(), pending.clone());
        // The thread keeps the permit if the client disconnects.
        let preparation = tokio::task::spawn_blocking(move || {
            let (snapshot, call) =
                (Snapshot::latest(&own), Call { api, request, body: &body, key });
            (
                scheduler_api::prepare(
                    snapshot.context(&own, &permissions),
                    call,
                    &own.builtin.ports,
                ),
                permit,
            )
        });
        let (prepared, permit) = match preparation.await {
            Ok((Ok(prepared), permit)) => (prepared, permit),
            Ok((Err(response), _)) => return Changed::Nothing(response),
            Err(_) => return Changed::ShuttingDown,
        };
        let bytes = prepared.bytes().min(PREPARED_BYTES_MAX);
        let _held = master.builtin.prepared_bytes.acquire_many(bytes as u32).await;
        drop(permit);
        match master
            .inbox
            .transact(term, bytes, caller.clone(), move |it| prepared.decide(it))
            .await
        {
            Ok(decided) if decided.is_outdated() => {}
            Ok(decided) => {
                let snapshot = Snapshot::latest(master);
                return Changed::Decided(
                    decided.respond(snapshot.context(master, &pending.permissions)),
                );
            }
            Err(_) => return Changed::Unknown,
        }
    }
    Changed::Nothing(scheduler_api::conflicted(pending.api))
}

/// Decides a command that the master itself has built and authorized, and returns once it is committed.
pub(crate) async fn decide_platform(
    master: &Master,
    term: u64,
    caller: Caller,
    command: platform_state::Command,
) -> Result<Result<(), Rejection>, SubmitError> {
    decide_together(master, term, caller, vec![command]).await
}

/// Like [`decide_platform`], for commands that must be in one journal entry. It stops at the first rejection.
pub(crate) async fn decide_together(
    master: &Master,
    term: u64,
    caller: Caller,
    commands: Vec<platform_state::Command>,
) -> Result<Result<(), Rejection>, SubmitError> {
    let mut commands = commands.into_iter().map(Command::Platform);
    let decided = master.inbox.transact(term, 0, caller, move |transaction| {
        commands.try_for_each(|it| transaction.decide(&it).map(drop))
    });
    decided.await
}
