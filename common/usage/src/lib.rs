//! Bounds what namespaces really use. Agents report their [`Usage`], and the leader divides each quota into a [`Budget`].
//! The victims are the [`heaviest`] users, or for memory those that [`shortage`] selects. Amounts are in megabytes.
#![forbid(unsafe_code)]

pub mod load;
pub mod names;
pub mod shortage;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The key of the [`Budgets`] in the feed.
pub const KEY: &str = "quotas";
/// The file that replaces the content of a job's sandbox that was deleted for disk space. It has the cause.
pub const TOMBSTONE: &str = "DELETED-BY-AGENT";
/// The maximum length of [`Usage::excesses`].
const EXCESSES_MAX: usize = 16;

/// An agent's usage of one resource, by namespace.
pub type Report = BTreeMap<String, Usage>;

/// The sizes of extracted image layers, by their names.
pub type Layers = BTreeMap<String, u64>;

/// What a namespace uses on one agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Usage {
    pub used: u64,
    /// How far its users are above their reservations, in descending order. The last is the sum of the remaining users.
    pub excesses: Vec<u64>,
    /// The layers from registries that its tasks use. They are not part of `used`, and count once in the cluster.
    pub layers: Layers,
    /// The part of `used` that belongs to jobs which can be requeued. Only memory has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requeueable: Option<u64>,
}

/// The budgets of the namespaces that have a quota.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Budgets {
    /// The id of the built-in scheduler's framework. Only its tasks belong to namespaces.
    pub framework: String,
    pub memory: BTreeMap<String, Budget>,
    pub disk: BTreeMap<String, Budget>,
    /// Replaces [`load::NORMAL_MILLICPUS`] for the namespaces whose quota of CPUs is too small for that on each host.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub weights: BTreeMap<String, u64>,
}

/// What a namespace may use on each agent. It has amounts instead of orders, so applying it twice stops nothing twice.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Budget {
    pub quota: u64,
    /// The size of one copy of the namespace's images.
    fixed: u64,
    /// The layers from registries that are part of `fixed`.
    layers: BTreeSet<String>,
    /// The limits of the agents that have the heaviest users, while the quota is exceeded.
    lowered: BTreeMap<String, u64>,
}

impl Usage {
    pub fn new(used: u64, excesses: impl Iterator<Item = u64>) -> Self {
        let mut excesses: Vec<u64> = excesses.filter(|excess| *excess > 0).collect();
        excesses.sort_unstable_by_key(|excess| Reverse(*excess));
        if excesses.len() > EXCESSES_MAX {
            let rest = excesses.drain(EXCESSES_MAX - 1..).fold(0, u64::saturating_add);
            excesses.push(rest);
        }
        Self { used, excesses, ..Self::default() }
    }

    /// Iterates over the excesses. No part of the last sum outweighs a user before it.
    fn weighted(&self) -> impl Iterator<Item = (u64, u64)> {
        self.excesses.iter().scan(u64::MAX, |weight, excess| {
            *weight = u64::min(*weight, *excess);
            Some((*weight, *excess))
        })
    }
}

impl Budgets {
    /// Returns the prefix of the job, possibly empty, if a task is a job's. Its sandbox then has results.
    pub fn owner_of_results<'a>(&self, framework: &str, task: &'a str) -> Option<&'a str> {
        let is_builtin = self.framework.is_empty() || self.framework == framework;
        (is_builtin && is_job_task(task)).then(|| prefix_of_task(task).unwrap_or_default())
    }
}

impl Budget {
    /// Divides a quota between agents, by their numbers. `pushed` is the size of the namespace's pushed images.
    pub fn divide(quota: u64, pushed: u64, agents: &[(String, &Usage)]) -> Self {
        let layers = distinct_layers(agents.iter().map(|(_, usage)| *usage));
        let fixed = layers.values().copied().fold(pushed, u64::saturating_add);
        let total = agents.iter().map(|(_, usage)| usage.used).fold(fixed, u64::saturating_add);
        let (mut deficit, mut lowered) = (total.saturating_sub(quota), BTreeMap::new());
        let mut users = Vec::new();
        for (agent, usage) in agents.iter().filter(|_| total > quota) {
            users.extend(
                usage.weighted().map(|(weight, excess)| (weight, excess, agent, usage.used)),
            );
        }
        users.sort_by_key(|user| Reverse(user.0));
        // Jobs yield first, on any agent, but only for use above reservations: a lowered quota requeues none.
        deficit = deficit.min(users.iter().map(|user| user.1).fold(0, u64::saturating_add));
        let jobs = agents
            .iter()
            .filter_map(|(agent, usage)| Some((usage.requeueable?, agent, usage.used)));
        for (excess, agent, used) in
            jobs.chain(users.into_iter().map(|(_, excess, agent, used)| (excess, agent, used)))
        {
            let part = excess.min(deficit);
            if part > 0 {
                let limit: &mut u64 = lowered.entry(agent.clone()).or_insert(used);
                (*limit, deficit) = (limit.saturating_sub(part), deficit - part);
            }
        }
        Self { quota, fixed, layers: layers.into_keys().collect(), lowered }
    }

    /// Returns the size of the namespace's images with further layers, if those take it beyond the quota.
    pub fn exceeded_by(&self, layers: &Layers) -> Option<u64> {
        let new = layers.iter().filter(|(name, _)| !self.layers.contains(*name));
        let total = new.map(|(_, size)| *size).fold(self.fixed, u64::saturating_add);
        (total > self.fixed && total > self.quota).then_some(total)
    }

    /// Returns how much of `used` the leader requires an agent to free. The cause may be on another agent.
    pub fn assigned_deficit(&self, agent: &str, used: u64) -> u64 {
        self.lowered.get(agent).map_or(0, |limit| used.saturating_sub(*limit))
    }

    /// Returns how much of `used` an agent has to free. One that exceeds the whole quota needs no leader to know that.
    pub fn deficit(&self, agent: &str, used: u64) -> u64 {
        let whole = self.quota.saturating_sub(self.fixed);
        used.saturating_sub(whole).max(self.assigned_deficit(agent, used))
    }
}

/// Returns each layer that any agent reports.
pub fn distinct_layers<'a>(usages: impl Iterator<Item = &'a Usage>) -> Layers {
    usages.flat_map(|usage| usage.layers.clone()).collect()
}

/// Returns the fewest users whose excesses over their reservations cover `deficit`, heaviest first. A user without an
/// excess is never among them.
pub fn heaviest<T>(users: impl IntoIterator<Item = (u64, T)>, mut deficit: u64) -> Vec<T> {
    let mut users: Vec<_> = users.into_iter().filter(|(excess, _)| *excess > 0).collect();
    users.sort_by_key(|(excess, _)| Reverse(*excess));
    let mut chosen = Vec::new();
    for (excess, user) in users {
        if deficit == 0 {
            break;
        }
        deficit = deficit.saturating_sub(excess);
        chosen.push(user);
    }
    chosen
}

/// Returns whether an id has the form that the built-in scheduler gives the tasks of jobs.
pub fn is_job_task(id: &str) -> bool {
    id.starts_with("ct~")
}

/// Returns the prefix of the service or job that the built-in scheduler's id of a task or executor names.
pub fn prefix_of_task(id: &str) -> Option<&str> {
    let split = match id.strip_prefix("ct~").or_else(|| id.strip_prefix("ct:")) {
        Some(rest) => rest.split(['~', ':']).nth(2)?.split_once('.'),
        None => id.split_once(".instance-")?.0.split_once('_'),
    };
    split.map(|(prefix, _)| prefix)
}
