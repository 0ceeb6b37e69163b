//! Converts between the controller's orders and the agents' messages, which also carry secrets and tickets.

use std::collections::BTreeMap;
use std::sync::Arc;

use backup::orders::{Order, Source, Status, Volume};
use backup::restic::{self, Repository};
use controllers::backups::{AgentOrder, AgentStatus, Assignments, Peer, Snapshot};
use statemachine::resources::Resource;
use statemachine::{AgentId, Session};

use super::repository::snapshot_of;
use super::settings::{self, Repositories};
use super::tags;
use crate::service::feed;
use crate::service::master::Master;
use crate::sessions::token;

/// The role of the volumes of a drill. No real role can have this name.
const DRILL_ROLE: &str = "-drill";

pub(super) fn statuses(master: &Master) -> BTreeMap<AgentId, BTreeMap<String, AgentStatus>> {
    let mut all = BTreeMap::<_, BTreeMap<_, _>>::new();
    for (agent, report) in master.feed.reports(|reports| &reports.volumes) {
        for (name, status) in report {
            let status = match status {
                Status::Running(progress) => AgentStatus::Running(progress),
                Status::Done(snapshot) => AgentStatus::Done(snapshot.map(snapshot_of)),
                Status::Failed(cause) => AgentStatus::Failed(cause),
            };
            all.entry(agent).or_default().insert(name, status);
        }
    }
    all
}

/// Returns the space beside each agent's volumes that copies can use. By default, an agent keeps a tenth free, up to 2 GB.
pub(super) fn free_bytes(master: &Master) -> BTreeMap<AgentId, u64> {
    let records = master.feed.reports(|reports| &reports.host).into_iter();
    let spare = records.filter_map(|(agent, record)| {
        let disk = record.volumes_path().filter(|it| it.fault.is_none())?;
        let megabytes = disk.free_mb.saturating_sub((disk.size_mb / 10).min(2048));
        Some((agent, megabytes.saturating_mul(1 << 20)))
    });
    spare.collect()
}

/// Builds the agents' messages. It omits an order whose secrets cannot be decrypted, which the next round fails.
pub(super) fn render(master: &Master, term: u64, assignments: Assignments) -> feed::Assignments {
    let Assignments { policy, orders, host_paths, progress, stalled } = assignments;
    let repositories = policy.and_then(|policy| settings::repositories(master, &policy).ok());
    let mut rendered = feed::Assignments { term, orders: BTreeMap::new(), progress, stalled };
    for (agent, orders) in orders {
        let messages = orders
            .into_iter()
            .filter_map(|(name, order)| Some((name, message(order, repositories.as_ref())?)));
        rendered.orders.entry(agent).or_default().extend(messages);
    }
    for order in rendered.orders.values_mut().flat_map(|orders| orders.values_mut()) {
        add_host_paths(order, &host_paths);
        if let Order::Restore { snapshot, .. } = order {
            snapshot.original = original_id(master, &snapshot.id);
        }
    }
    rendered
}

/// Returns the first id of a backup's snapshot, which restic retains however often it changes the id.
pub(crate) fn original_id(master: &Master, snapshot: &str) -> Option<String> {
    let machines = master.committed.machines();
    let mut catalog = machines.scheduler.platform.backups.catalog.values();
    let backup = catalog.find(|it| *it.snapshot == *snapshot)?;
    backup.details.original.as_deref().map(str::to_owned)
}

fn add_host_paths(order: &mut Order, paths: &BTreeMap<String, Arc<str>>) {
    let path_of = |id: &str| paths.get(id).map(ToString::to_string);
    order.volumes_mut().into_iter().for_each(|volume| volume.host_path = path_of(&volume.id));
    // An agent extracts the backup of a host path only for a volume that has one. Only an installation writes there.
    if let Order::Restore { volumes, .. } = order {
        for (volume, saved) in volumes.iter_mut().filter(|(it, _)| it.role == DRILL_ROLE) {
            volume.host_path = path_of(saved);
        }
    }
}

fn message(order: AgentOrder, repositories: Option<&Repositories>) -> Option<Order> {
    let repository = repositories.map(|it| it.volumes.clone());
    let named = |volumes: Vec<Resource>| volumes.iter().filter_map(volume_of).collect();
    Some(match order {
        AgentOrder::Backup { volumes, dumps, description } => {
            let mut repository = repository?;
            repository.tags = tags::write(&description, &repositories?.key);
            Order::Backup { volumes: named(volumes), dumps, repository }
        }
        AgentOrder::Probe { snapshot } => {
            Order::Probe { snapshot: snapshot.to_string(), repository: repository? }
        }
        AgentOrder::Serve { arrival, volumes, session } => {
            Order::Serve { volumes: named(volumes), ticket: ticket(session, &arrival) }
        }
        AgentOrder::Fetch { arrival, volumes, source, is_final } => {
            let Peer { address, hostname, uses_tls, session } = source;
            let source = Source { address, hostname, uses_tls, ticket: ticket(session, &arrival) };
            Order::Fetch { arrival, volumes: named(volumes), source, is_final }
        }
        AgentOrder::Restore { arrival, volumes, snapshot } => {
            extraction(arrival, paired(&volumes), &snapshot, repository?)
        }
        AgentOrder::Drill { arrival, volumes, snapshot } => {
            // No agent has volumes of these names, so the extraction concerns none of its own.
            let named = volumes.iter().enumerate().map(|(position, saved)| {
                (
                    Volume {
                        role: DRILL_ROLE.into(),
                        id: format!("{arrival}-{position}"),
                        host_path: None,
                    },
                    saved.to_string(),
                )
            });
            let volumes = named.collect();
            extraction(arrival, volumes, &snapshot, repository?)
        }
        AgentOrder::Reinstate { arrival, volumes } => {
            Order::Reinstate { arrival, volumes: paired(&volumes) }
        }
        AgentOrder::Discard { copy } => Order::Discard { copy: copy.to_string() },
        AgentOrder::Install { arrival, volumes } => {
            Order::Install { arrival, volumes: named(volumes) }
        }
        AgentOrder::Retire { volumes, may_be_newer } => {
            Order::Retire { volumes: named(volumes), may_be_newer }
        }
    })
}

fn paired(volumes: &[(Resource, Arc<str>)]) -> Vec<(Volume, String)> {
    volumes.iter().filter_map(|(volume, id)| Some((volume_of(volume)?, id.to_string()))).collect()
}

fn extraction(
    arrival: String,
    volumes: Vec<(Volume, String)>,
    snapshot: &Snapshot,
    mut repository: Repository,
) -> Order {
    repository.is_read_only = true;
    let snapshot = restic::Snapshot {
        id: snapshot.id.to_string(),
        bytes: snapshot.bytes,
        ..restic::Snapshot::default()
    };
    Order::Restore { arrival, volumes, snapshot, repository }
}

fn ticket(session: Session, arrival: &str) -> String {
    pki::fingerprint(format!("{} {arrival}", token::of(session)).as_bytes())
}

fn volume_of(resource: &Resource) -> Option<Volume> {
    let (role, id) = resource.volume_id()?;
    Some(Volume { role: role.to_string(), id: id.to_string(), host_path: None })
}
