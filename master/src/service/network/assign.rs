//! Turns the network on, and assigns and releases subnets and service addresses, while this master leads.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use network::model::{STATUS_TOPIC, Status};
use platform_state::network::{Command, Settings};
use scheduler_api::NetworkMode;
use scheduler_core::State;
use scheduler_core::model::Path;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::endpoints::settings_of;
use super::source::changed;
use crate::leader::Caller;
use crate::quorum::leadership::LeaderStatus;
use crate::quorum::replica::Machines;
use crate::service::builtin::{Snapshot, decide_platform};
use crate::service::master::Master;

/// The pause between rounds, in which commits and reports are coalesced.
const PAUSE: Duration = Duration::from_millis(5);
/// The interval of rounds while the network is off, and the minimum between two readings of all reports.
const SLOW_PAUSE: Duration = Duration::from_millis(100);
/// The pause after a rejected command, such as for an exhausted range.
const REJECTION_PAUSE: Duration = Duration::from_secs(5);
/// The maximum number of services in one command.
const SERVICES_MAX: usize = 1000;
/// The length of a `WireGuard` key in base64.
const KEY_BYTES: usize = 44;

/// Runs whenever this master leads. Dropping the handle stops it.
pub(crate) fn spawn(master: Arc<Master>) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            lead(&master, master.leadership.leading().await).await;
            sleep(SLOW_PAUSE).await;
        }
    }))
}

async fn lead(master: &Master, term: u64) {
    let (mut applied, mut reported) = (master.committed.listen(), master.feed.reported());
    let (mut assigner, mut hosts_at) = (Assigner::default(), None::<Instant>);
    while master.leadership.now() == LeaderStatus::Leading(term) {
        applied = applied.resubscribe();
        let machines = master.committed.machines();
        let is_on = machines.scheduler.platform.network.settings.is_some();
        let mut commands = Vec::new();
        if is_on {
            commands = assigner.addresses(&machines.scheduler);
            if hosts_at.is_none_or(|it| it.elapsed() >= SLOW_PAUSE) {
                reported.mark_unchanged();
                commands.extend(subnets(master, &machines));
                hosts_at = Some(Instant::now());
            }
        } else if is_needed(master, &machines) {
            commands.push(Command::Configure { settings: Settings::default() });
        }
        drop(machines);
        let mut pause = if is_on { PAUSE } else { SLOW_PAUSE };
        for command in commands {
            match decide_platform(master, term, Caller::default(), command.into()).await {
                Ok(Ok(())) => {}
                Ok(Err(rejection)) => {
                    tracing::warn!(%rejection, "cannot change the cluster network");
                    pause = REJECTION_PAUSE;
                }
                Err(_) => return,
            }
        }
        sleep(pause).await;
        let is_reported = reported.has_changed().unwrap_or(false);
        tokio::select! {
            _ = applied.recv() => {}
            _ = reported.changed(), if !is_reported => reported.mark_changed(),
            () = sleep(if is_reported { SLOW_PAUSE } else { 10 * SLOW_PAUSE }) => {}
        }
    }
}

/// Returns whether the network is to be turned on.
fn is_needed(master: &Master, machines: &Machines) -> bool {
    let state = &machines.scheduler;
    let is_used = || {
        let mut jobs = state.jobs.values().map(|it| &it.spec.task.template.network);
        state.services.values().any(|it| settings_of(it).is_some())
            || jobs.any(|it| it.cluster().is_some())
    };
    let is_wanted = match master.config.options.services.network() {
        _ if state.platform.nodes.is_managed() => true,
        NetworkMode::On => true,
        NetworkMode::OnDemand => is_used(),
        NetworkMode::Off => false,
    };
    is_wanted && Snapshot::latest(master).view().has_workloads_level()
}

/// Gives a subnet to each agent that can join, and releases those of the agents that the cluster no longer knows.
fn subnets(master: &Master, machines: &Machines) -> Vec<Command> {
    let (agents, network) = (&machines.cluster.state.agents, &machines.scheduler.platform.network);
    let gone = network.hosts.keys().filter(|it| !agents.contains_key(*it));
    let mut commands: Vec<_> = gone.map(|it| Command::ReleaseSubnet { agent: *it }).collect();
    for (agent, status) in master.feed.reports::<Status>(STATUS_TOPIC) {
        let is_current = status.range == network.settings.map(|it| it.range);
        let Some(address) = status.address.filter(|_| is_current && agents.contains_key(&agent))
        else {
            continue;
        };
        let public_key = status.public_key.filter(|it| it.len() == KEY_BYTES).map(Arc::<str>::from);
        let known = network.hosts.get(&agent);
        if known.is_none_or(|it| it.address != address || it.public_key != public_key) {
            // A host that registers as a new agent replaces its former self.
            let former = network.hosts.iter().filter(|(id, it)| {
                it.address == address
                    && **id != agent
                    && agents.get(*id).is_some_and(|it| !it.connection.is_connected())
            });
            commands.extend(former.map(|(id, _)| Command::ReleaseSubnet { agent: *id }));
            commands.push(Command::AssignSubnet {
                agent,
                address,
                public_key,
                preferred: status.subnet,
            });
        }
    }
    commands
}

/// The state that was examined last, and the services whose address did not match it.
#[derive(Default)]
struct Assigner {
    state: State,
    pending: BTreeSet<Path>,
}

impl Assigner {
    fn addresses(&mut self, state: &State) -> Vec<Command> {
        let addresses = &state.platform.network.addresses;
        self.pending.extend(changed(&self.state.services, &state.services));
        let reassigned = changed(&self.state.platform.network.addresses, addresses);
        self.pending.extend(reassigned.filter_map(|it| it.parse::<Path>().ok()));
        self.state = state.clone();
        let has_address = |id: &Path| addresses.contains_key(id.as_str());
        let needs_one =
            |id: &Path| state.services.get(id).is_some_and(|it| settings_of(it).is_some());
        self.pending.retain(|id| needs_one(id) != has_address(id));
        let select = |has: bool| {
            let ids = self.pending.iter().filter(|it| has_address(it) == has).take(SERVICES_MAX);
            let ids: Vec<Arc<str>> = ids.map(|it| it.as_str().into()).collect();
            Some(ids).filter(|it| !it.is_empty())
        };
        let released = select(true).map(|services| Command::ReleaseAddresses { services });
        let assigned = select(false).map(|services| Command::AssignAddresses { services });
        released.into_iter().chain(assigned).collect()
    }
}
