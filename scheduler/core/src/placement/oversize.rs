//! Recognizes work that no amount of waiting lets start.

use statemachine::agent::Agent;

use super::fit::{Shortage, Source};
use super::spread::is_eligible;
use crate::host::View;
use crate::model::Needs;

/// Returns why one instance exceeds a quota limit, or would not fit on any registered agent even if that were empty.
pub fn never_fits(view: View<'_>, needs: &Needs) -> Option<String> {
    let cause = exceeded_quota(view, needs).or_else(|| lacking_capacity(view, needs))?;
    Some(format!("it can never start on this cluster: {cause}"))
}

fn exceeded_quota(view: View<'_>, needs: &Needs) -> Option<String> {
    needs.role.ancestors().chain([needs.role.clone()]).find_map(|role| {
        let quota = view.cluster.quotas.get(&role)?;
        needs.total().named().find_map(|(name, needed)| {
            let limit = quota.limits.get(&name).filter(|limit| **limit < needed)?;
            Some(format!(
                "it needs {needed} of {name}, and the quota of role '{role}' allows {limit}"
            ))
        })
    })
}

fn lacking_capacity(view: View<'_>, needs: &Needs) -> Option<String> {
    // Nothing is known about the agents of a cluster that is still starting.
    if view.cluster.agents.is_empty() {
        return None;
    }
    let eligible =
        view.cluster.agents.values().filter(|agent| is_eligible(view, &needs.constraints, agent));
    let shortages: Vec<Shortage> =
        eligible.map(|agent| shortage(view, needs, agent)).collect::<Option<_>>()?;
    let closest = shortages.into_iter().max_by_key(|shortage| match shortage {
        Shortage::Amount { needed, available, .. } => {
            available.0.saturating_mul(1000) / needed.0.max(1)
        }
        Shortage::Port(_) | Shortage::Volume(_) => i64::MAX,
    });
    Some(match closest {
        None => "no agent satisfies its constraints".into(),
        Some(Shortage::Amount { name, needed, available }) => {
            format!("it needs {needed} of {name}, and the best agent has {available}")
        }
        Some(Shortage::Port(port)) => format!("no suitable agent offers port {port}"),
        Some(Shortage::Volume(name)) => format!("no suitable agent has a disk for volume '{name}'"),
    })
}

/// Returns what an empty agent lacks, both with its dynamic reservations and without them.
fn shortage(view: View<'_>, needs: &Needs, agent: &Agent) -> Option<Shortage> {
    let source = Source::Common(view.wire);
    source.take(needs, &agent.total, 0).err()?;
    source.take(needs, &agent.description.resources, 0).err()
}
