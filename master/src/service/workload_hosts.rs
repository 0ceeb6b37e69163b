//! Finds the agents that have run a workload, so that a read of its logs or usage asks no others.
//!
//! The state prunes ended tasks, and the journal's index has no key for a workload's launches. So each master reads the
//! launches from its journal when it first needs them, and afterwards only the new entries.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use history::Journal;
use history::class::Class;
use history::moment::Moment;
use history::past::Past;
use protocol::v1::FrameworkInfo;
use statemachine::framework::Description;
use statemachine::{AgentId, Event, FrameworkId, State, TaskKey, Time};
use task_logs::retention::AGE_MAX;
use task_usage::names::{framework_workload, workload_of};
use tokio::sync::Mutex;

use super::master::Master;
use crate::wire::convert::decode_own;

/// How long agents retain data about a workload.
const RETENTION_MS: u64 = AGE_MAX.as_millis() as u64;
/// Allows for the difference between the clocks of the masters and an agent.
const MARGIN_MS: u64 = 3_600_000;
/// An older index is built again, which drops what has expired.
const AGE_MS_MAX: u64 = RETENTION_MS / 2;
/// A read waits this long for the index, which is then completed in the background.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// A master's index, once a read has needed it.
pub(crate) type Cache = Arc<Mutex<Option<Index>>>;

/// The selected workloads that have run, and the registered agents that can have data about them.
#[derive(Debug)]
pub(crate) struct Found {
    pub(crate) workloads: Vec<Arc<str>>,
    pub(crate) agents: BTreeSet<AgentId>,
}

/// Finds the hosts of the selected workloads from `since` on. A workload is a service, a job or a namespace's framework,
/// by its name in the logs.
///
/// Returns `None` if any agent can, because the journal lacks a part of that period or has not been read yet.
pub(crate) async fn find(
    master: &Master,
    since: Time,
    selects: impl Fn(&str) -> bool,
) -> Option<Found> {
    let (machines, now) = (master.committed.machines(), master.now());
    let (last, first) = (machines.cluster.index, master.journal.status().first_index);
    let (cache, work_dir) =
        (Arc::clone(&master.queries.workload_hosts), master.config.work_dir.clone());
    let updated = async {
        let mut index = cache.lock_owned().await;
        if index.as_ref().is_some_and(|it| it.last >= last) {
            return Some(index);
        }
        let update = move || {
            let advanced = advance(index.take(), &work_dir, (first, last), now);
            *index = advanced
                .inspect_err(|error| tracing::debug!(%error, "cannot index the hosts of workloads"))
                .ok();
            index
        };
        tokio::task::spawn_blocking(update).await.ok()
    };
    let index = tokio::time::timeout(WAIT_MAX, updated).await.ok()??;
    let since = Time(since.0.max(now.0.saturating_sub(RETENTION_MS)).saturating_sub(MARGIN_MS));
    let index = index.as_ref().filter(|it| it.last >= last)?;
    let workloads: Vec<_> = index.workloads.keys().filter(|name| selects(name)).cloned().collect();
    Some(Found { agents: index.agents(&machines.cluster.state, since, &workloads)?, workloads })
}

/// Adds the entries up to `last` to an index, or to a new one.
fn advance(
    index: Option<Index>,
    work_dir: &Path,
    (first, last): (u64, u64),
    now: Time,
) -> Result<Index, Box<dyn Error>> {
    let journal = Journal::open_since(work_dir, first)?;
    let is_usable = |it: &Index| {
        it.last + 1 >= journal.first() && now.0.saturating_sub(it.built.0) < AGE_MS_MAX
    };
    let mut index = if let Some(index) = index.filter(is_usable) {
        index
    } else {
        let start = Time(now.0.saturating_sub(RETENTION_MS + 2 * MARGIN_MS));
        let oldest = journal.oldest()?;
        let before = journal.first_since(start)?.saturating_sub(1).min(last);
        Index::of(
            &if before > oldest.index { journal.past(Moment::Index(before))? } else { oldest },
            now,
        )
    };
    let last = last.min(journal.last().unwrap_or(0));
    for entry in journal.batches(index.last + 1..=last) {
        let (_, batch) = entry?;
        for event in batch.records.iter().flat_map(|record| &record.events) {
            index.learn(event, batch.at);
        }
    }
    index.last = index.last.max(last);
    Ok(index)
}

/// The agents of each workload since a past state.
#[derive(Debug, Default)]
pub(crate) struct Index {
    /// The last entry that it includes.
    last: u64,
    /// The time of that state.
    began: Time,
    built: Time,
    /// The workloads of namespaces' frameworks. A framework that is renamed has several.
    frameworks: BTreeMap<FrameworkId, BTreeSet<Arc<str>>>,
    hostnames: BTreeMap<AgentId, Arc<str>>,
    /// The agents that know of launches which the journal has lost, as after its restore from a backup.
    adopted: BTreeSet<AgentId>,
    running: BTreeMap<TaskKey, AgentId>,
    workloads: BTreeMap<Arc<str>, BTreeMap<AgentId, Stay>>,
}

/// The tasks of one workload on one agent.
#[derive(Debug, Default)]
struct Stay {
    /// The number of tasks without a recorded end. A task on a lost host never has one.
    running: usize,
    ended: Time,
}

impl Index {
    fn of(Past { index, state }: &Past, now: Time) -> Self {
        let mut new =
            Self { last: *index, began: state.cluster.now, built: now, ..Self::default() };
        new.hostnames
            .extend(state.agents.values().map(|it| (it.id, it.description.hostname.clone())));
        for framework in state.frameworks.values() {
            new.name(framework.id, &framework.description);
        }
        for task in state.tasks.values() {
            new.launch(task.key.clone(), task.agent);
        }
        new
    }

    fn learn(&mut self, event: &Event, at: Time) {
        match (Class::of(event), event) {
            (Class::Subscription { framework, description, .. }, _) => {
                self.name(framework, description);
            }
            (Class::Launch(launch), _) => {
                for (task, _) in launch.tasks() {
                    self.launch(
                        TaskKey { framework: launch.framework, task: task.clone() },
                        launch.agent,
                    );
                }
            }
            // A task that was only reported as lost may come back.
            (_, Event::TaskUpdated(it))
                if it.latest.is_terminal() && it.status.state.is_terminal() =>
            {
                self.end(&it.key, at);
            }
            (_, Event::FrameworkAdopted(it)) => self.name(it.id, &it.description),
            (_, Event::AgentRegistered(it)) => {
                self.hostnames.extend([(it.id, it.description.hostname.clone())]);
            }
            (_, Event::AgentReregistered(it)) => {
                self.hostnames.extend([(it.id, it.description.hostname.clone())]);
            }
            (_, Event::AgentAdopted(it)) => self.adopted.extend([it.id]),
            _ => {}
        }
    }

    fn name(&mut self, framework: FrameworkId, description: &Description) {
        if let Some(tenant) = &description.tenant {
            let name = decode_own::<FrameworkInfo>(&description.payload).name;
            self.frameworks
                .entry(framework)
                .or_default()
                .insert(framework_workload(&tenant.namespace, &name).into());
        }
    }

    fn workloads_of(&self, key: &TaskKey) -> Vec<Arc<str>> {
        match self.frameworks.get(&key.framework) {
            Some(names) => names.iter().cloned().collect(),
            None => workload_of(&key.task).map(Arc::from).into_iter().collect(),
        }
    }

    fn launch(&mut self, key: TaskKey, agent: AgentId) {
        let workloads = self.workloads_of(&key);
        if !workloads.is_empty() {
            self.running.insert(key, agent);
        }
        for workload in workloads {
            self.workloads.entry(workload).or_default().entry(agent).or_default().running += 1;
        }
    }

    fn end(&mut self, key: &TaskKey, at: Time) {
        let Some(agent) = self.running.remove(key) else { return };
        // It is unknown under which of several names the task was counted.
        if let [workload] = &self.workloads_of(key)[..]
            && let Some(stay) = self.workloads.get_mut(workload).and_then(|it| it.get_mut(&agent))
        {
            *stay = Stay { running: stay.running.saturating_sub(1), ended: at };
        }
    }

    fn agents(
        &self,
        state: &State,
        since: Time,
        workloads: &[Arc<str>],
    ) -> Option<BTreeSet<AgentId>> {
        if since < self.began {
            return None;
        }
        let stays = workloads.iter().filter_map(|name| self.workloads.get(name)).flatten();
        let used =
            stays.filter(|(_, stay)| stay.running > 0 || stay.ended >= since).map(|(id, _)| id);
        let is_present =
            |id: &AgentId| state.agents.get(id).is_some_and(|it| it.unreachable_since.is_none());
        let (mut found, absent): (BTreeSet<AgentId>, BTreeSet<AgentId>) =
            used.chain(&self.adopted).copied().partition(is_present);
        // A host that registers under a new id keeps its data.
        let hostnames: BTreeSet<_> =
            absent.iter().filter_map(|id| self.hostnames.get(id)).collect();
        if !hostnames.is_empty() {
            found.extend(
                state
                    .agents
                    .values()
                    .filter(|it| hostnames.contains(&it.description.hostname))
                    .map(|it| it.id),
            );
        }
        Some(found)
    }
}

#[cfg(test)]
mod tests {
    use statemachine::testing::World;

    use super::*;

    #[test]
    fn a_period_selects_the_hosts_of_running_and_of_later_ended_tasks() {
        let mut world = World::new();
        let [a, b, c] = [(); 3].map(|()| world.agent("cpus:1;mem:64"));
        let key = |id: &str| TaskKey { framework: FrameworkId(1), task: id.into() };
        let mut index = Index { began: Time(10), ..Index::default() };
        for (task, agent) in [
            ("ct~1~0~sum~1.0", a),
            ("ct~1~0~sum~1.1", b),
            ("ct~1~0~sum~1.2", b),
            ("ct~1~0~other~1.0", c),
        ] {
            index.launch(key(task), agent);
        }
        for task in ["ct~1~0~sum~1.0", "ct~1~0~sum~1.1", "ct~1~0~sum~1.1"] {
            index.end(&key(task), Time(20));
        }
        let hosts = |index: &Index, since| index.agents(&world.state, Time(since), &["sum".into()]);
        assert_eq!(
            [9, 20, 21].map(|since| hosts(&index, since)),
            [None, Some([a, b].into()), Some([b].into())]
        );

        let former = AgentId(1000);
        index.hostnames.insert(former, world.state.agents[&c].description.hostname.clone());
        index.launch(key("ct~1~0~sum~2.0"), former);
        assert!(
            hosts(&index, 21).is_some_and(|found| found.contains(&c) && !found.contains(&former))
        );
        index.adopted.insert(a);
        assert!(hosts(&index, 21).is_some_and(|found| found.contains(&a)));
    }
}
