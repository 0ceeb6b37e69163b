//! Turns the steps of moves and restores into orders for agents.

use platform_state::backups::{Source, Transfer};
use scheduler_core::volumes::driver::{Agents, Driver, Progress, Work};
use scheduler_core::volumes::failover::stall_limit_ms;
use scheduler_core::volumes::units::Unit;
use statemachine::AgentId;
use statemachine::resources::Resource;

use super::context::{Context, HOUR_MS};
use super::orders::{AgentOrder, AgentStatus, Peer, Snapshot};

/// A step cannot be resumed, and a user can cancel it earlier.
const TIMEOUT_MS: u64 = 7 * 24 * HOUR_MS;

pub(super) fn advance(context: &mut Context<'_, '_>, driver: &mut Driver) {
    let (states, reports) = ((context.round.state, context.round.view), context.reports);
    let outcome = driver.advance(states, &reports.units, context);
    for command in outcome.commands {
        context.round.commit(command);
    }
    for (number, progress) in outcome.progress {
        context.show(&number.to_string(), &progress);
    }
    if let Some(next) = driver.next_due() {
        context.round.is_due(next);
    }
}

impl Agents for Context<'_, '_> {
    fn work(
        &mut self,
        target: AgentId,
        (number, transfer): (u64, &Transfer),
        work: Work,
    ) -> Progress {
        let arrival = transfer.arrival(number);
        let volumes: Vec<_> =
            transfer.volumes.iter().map(|(volume, _)| volume.resource.clone()).collect();
        let (name, order) = match &transfer.source {
            _ if work == Work::Install => {
                (format!("install-{arrival}"), AgentOrder::Install { arrival, volumes })
            }
            Source::Agent(agent) => {
                let Some(source) = self.peer(*agent) else { return Progress::Unconfirmed };
                // A new session of the source has another ticket, and so starts other orders.
                let (session, is_final) = (source.session, work == Work::Finish);
                let name = |kind: &str| format!("{kind}-{arrival}-{}", session.0);
                let serve = AgentOrder::Serve {
                    arrival: arrival.clone(),
                    volumes: volumes.clone(),
                    session,
                };
                match self.follow(*agent, name("serve"), serve) {
                    Progress::Done => {}
                    other => return other,
                }
                (
                    name(if is_final { "finish" } else { "fetch" }),
                    AgentOrder::Fetch { arrival, volumes, source, is_final },
                )
            }
            Source::Kept { .. } => {
                let copies = transfer.volumes.iter().map(|(_, id)| id.clone());
                let volumes = volumes.into_iter().zip(copies).collect();
                (format!("reinstate-{arrival}"), AgentOrder::Reinstate { arrival, volumes })
            }
            Source::Backup { snapshot, bytes, .. } => {
                if let Err(cause) = &self.reports.access {
                    return Progress::Failed(cause.clone());
                }
                let mut paths = self.reports.units.iter().flat_map(Unit::host_paths);
                if self.state.is_rehearsal()
                    && let Some((_, path)) = paths.find(|(part, _)| transfer.includes(&part.labels))
                {
                    let cause =
                        "is a host path that the original may use, so a rehearsal leaves it alone";
                    return Progress::Failed(format!("{path} {cause}"));
                }
                let saved = transfer.volumes.iter().map(|(_, id)| id.clone());
                let volumes = volumes.into_iter().zip(saved).collect();
                let snapshot =
                    Snapshot { id: snapshot.clone(), bytes: *bytes, ..Snapshot::default() };
                (format!("restore-{arrival}"), AgentOrder::Restore { arrival, volumes, snapshot })
            }
        };
        let progress = self.follow(target, name, order);
        // A failover has other hosts to go to.
        let limit_ms = stall_limit_ms(self.round.state, number);
        if let (Progress::Running(text), Some(limit_ms)) = (&progress, limit_ms)
            && self.round.has_lasted(format!("{number} stalled at {text}"), limit_ms)
        {
            return Progress::Failed(format!("no progress for {} s: {text}", limit_ms / 1000));
        }
        progress
    }

    fn measured_bytes(&self, (number, transfer): (u64, &Transfer)) -> Option<u64> {
        let Source::Agent(source) = transfer.source else { return None };
        let name = format!("serve-{}-{}", transfer.arrival(number), self.peer(source)?.session.0);
        match self.reports.agents.get(&source)?.get(&name)? {
            AgentStatus::Done(measured) => measured.as_ref().map(|it| it.bytes),
            AgentStatus::Running(_) | AgentStatus::Failed(_) => None,
        }
    }

    fn free_bytes(&self, agent: AgentId) -> Option<u64> {
        self.reports.free_bytes.get(&agent).copied()
    }

    fn retire(&mut self, agent: AgentId, volumes: &[Resource], may_be_newer: bool) -> Progress {
        let latest = self.state.transfers.get_max().map_or(0, |newest| newest.0);
        let first = volumes.iter().find_map(Resource::volume_id).map_or("", |(_, id)| id);
        let order = AgentOrder::Retire { volumes: volumes.to_vec(), may_be_newer };
        self.follow(agent, format!("retire-{latest}-{first}"), order)
    }
}

impl Context<'_, '_> {
    fn follow(&mut self, agent: AgentId, name: String, order: AgentOrder) -> Progress {
        match self.assign(agent, name, TIMEOUT_MS, order) {
            None => Progress::Unconfirmed,
            Some(AgentStatus::Running(progress)) => Progress::Running(progress),
            Some(AgentStatus::Done(_)) => Progress::Done,
            Some(AgentStatus::Failed(cause)) => Progress::Failed(cause),
        }
    }

    fn peer(&self, agent: AgentId) -> Option<Peer> {
        let agent = self.connected(agent)?;
        Some(Peer {
            address: agent.description.address.to_string(),
            hostname: agent.description.hostname.to_string(),
            uses_tls: agent.description.speaks_tls,
            session: agent.session()?,
        })
    }
}
