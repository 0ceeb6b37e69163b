//! Supplies the operations that remove hosts with what is outside the journal: it records the kept copies and the pushed images
//! that only one agent has, and takes the masters of removed nodes out of the quorum.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use platform_state::nodes::Authority;
use scheduler_core::model::operations::{
    ImageCopies, Inventory, RetiredHost, RetirementStage, Target,
};
use scheduler_core::services::Command;
use scheduler_core::volumes::transfers::has_moved;
use statemachine::AgentId;
use statemachine::agent::Agent;
use statemachine::cluster::FeatureLevel;

use crate::{Controller, Status};

type Round<'a> = crate::Round<'a, Order, Outcome>;

const TIMEOUT_MS: u64 = 60_000;
/// The pause before an order is repeated.
const RETRY_MS: u64 = 500;
/// How long after an election the other masters may seem to lag.
const SETTLE_MS: u64 = 10_000;

/// The kept copies of the agents that report them.
pub type Reports = BTreeMap<AgentId, Vec<ReportedCopy>>;

/// One kept copy.
#[derive(Clone, Debug)]
pub struct ReportedCopy {
    pub id: Arc<str>,
    /// The persistence id of its volume, and the name that users know.
    pub volume: Arc<str>,
    pub name: Arc<str>,
    /// Whether the volume has left the agent. Otherwise the copy has destroyed, replaced or conflicting data.
    pub is_left_over: bool,
}

/// Work that the leader does outside the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// Checks whether other agents have the pushed images of this one.
    CheckImages(AgentId),
    /// Takes the master of this node out of the quorum, and creates the next CA.
    RetireMaster(Arc<str>),
}

/// The result of an [`Order`].
#[derive(Clone, Debug)]
pub enum Outcome {
    Images(ImageCopies),
    Retired(Box<Authority>),
    Rejected(String),
    /// The order should be repeated.
    Unavailable,
}

/// The controller. Its output lists the nodes that were removed.
#[derive(Debug, Default)]
pub struct Retirements {
    /// The uptime from which each order may be repeated.
    retries: BTreeMap<String, u64>,
}

impl Retirements {
    /// Runs an order, with a pause after its previous end.
    fn run(&mut self, round: &mut Round<'_>, key: String, order: Order) -> Option<Outcome> {
        if self.retries.contains_key(&key) {
            return None;
        }
        let outcome = match round.order(key.clone(), TIMEOUT_MS, || order) {
            Status::Running => return None,
            Status::Done(outcome) => outcome,
            Status::TimedOut => Outcome::Unavailable,
        };
        self.retries.insert(key, round.uptime_ms + RETRY_MS);
        Some(outcome)
    }

    fn inventory(&mut self, round: &mut Round<'_>, agent: &Agent, reports: &Reports) -> Inventory {
        let state = round.state;
        let mut inventory = state.inventories.get(&agent.id).map_or_default(|own| (**own).clone());
        if let Some(copies) = reports.get(&agent.id) {
            let only = copies.iter().filter(|copy| {
                !(copy.is_left_over && has_moved(state, round.view.cluster, agent.id, &copy.volume))
            });
            inventory.copies = only.map(|copy| (copy.id.clone(), copy.name.clone())).collect();
        }
        let remover = state.operations.remover_of(agent).filter(|_| state.has_pushed_images());
        inventory.images.take_if(|(number, _)| Some(*number) != remover);
        if let Some(number) = remover
            && inventory.images != Some((number, ImageCopies::Complete))
            && let Some(Outcome::Images(copies)) = self.run(
                round,
                format!("images {number} {}", agent.id.0),
                Order::CheckImages(agent.id),
            )
        {
            inventory.images = Some((number, copies));
        }
        inventory
    }

    fn retire_masters(&mut self, round: &mut Round<'_>) {
        let state = round.state;
        for (operation, retirement) in state.operations.retirements() {
            let (RetiredHost::Node(name), RetirementStage::LeavingQuorum) =
                (&retirement.host, retirement.stage)
            else {
                continue;
            };
            let (operation, order) = (operation.number, Order::RetireMaster(name.clone()));
            let settled_at = round.view.cluster.cluster.elected_at.after_ms(SETTLE_MS);
            let next = match self.run(round, format!("master {operation}"), order) {
                Some(Outcome::Retired(next)) => Ok(next),
                Some(Outcome::Rejected(cause)) if settled_at <= round.view.now => Err(cause),
                _ => continue,
            };
            round.commit_together([Command::FinishRetirement { operation, next }]);
        }
    }
}

impl Controller for Retirements {
    type Reports = Reports;
    type Order = Order;
    type Outcome = Outcome;
    type Output = Vec<Arc<str>>;

    const NAME: &str = "retirements";

    fn step(&mut self, round: &mut Round<'_>, reports: &Reports) -> Vec<Arc<str>> {
        let (state, cluster) = (round.state, round.view.cluster);
        if cluster.cluster.feature_level < FeatureLevel::SAFE_DEFAULTS {
            return Vec::new();
        }
        self.retries.retain(|_, uptime_ms| !round.has_uptime(*uptime_ms));
        let mut agents: BTreeSet<AgentId> = state.inventories.keys().copied().collect();
        agents.extend(reports.iter().filter(|(_, own)| !own.is_empty()).map(|(id, _)| *id));
        if !state.operations.running.is_empty() {
            let all = cluster.agents.values();
            agents.extend(
                all.filter(|own| state.operations.remover_of(own).is_some()).map(|own| own.id),
            );
        }
        let mut changes = Vec::new();
        for agent in agents {
            let known = cluster.agents.get(&agent);
            let inventory = known.map_or_default(|known| self.inventory(round, known, reports));
            let recorded = state.inventories.get(&agent).map_or_default(|own| (**own).clone());
            changes.extend(
                (inventory != recorded).then_some(Command::RecordInventory { agent, inventory }),
            );
        }
        round.commit_together(changes);
        self.retire_masters(round);
        let removed =
            state.operations.ended.iter().filter_map(|operation| match &operation.target {
                Target::Node(name) if state.platform.nodes.node(name).is_none() => {
                    Some(name.clone())
                }
                _ => None,
            });
        removed.collect()
    }
}
