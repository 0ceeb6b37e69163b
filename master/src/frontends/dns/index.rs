//! Finds running tasks by name. An update costs as much as the state has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use statemachine::agent_capability::RELOCATES;
use statemachine::task::Task;
use statemachine::{FrameworkId, State, TaskKey};

use super::entry::{FrameworkEntry, TaskEntry};
use super::ip_sources::IpSources;
use super::labels::reversed;
use super::published::may_be_running;

#[derive(Default)]
pub(super) struct Index {
    pub(super) frameworks: BTreeMap<FrameworkId, FrameworkEntry>,
    pub(super) sources: IpSources,
    pub(super) tasks: BTreeMap<TaskKey, Arc<TaskEntry>>,
    /// Every name of every task, with its labels reversed.
    names: BTreeSet<(String, TaskKey)>,
}

impl Index {
    pub(super) fn update(&mut self, before: &State, after: &State) {
        for change in before.frameworks.diff(&after.frameworks) {
            match change {
                DiffItem::Add(id, framework) => {
                    self.frameworks
                        .extend(FrameworkEntry::new(framework).map(|entry| (*id, entry)));
                }
                DiffItem::Update { old: (_, old), new: (id, new) }
                    if old.description != new.description =>
                {
                    self.replace_framework(after, *id, FrameworkEntry::new(new));
                }
                DiffItem::Update { .. } => {}
                DiffItem::Remove(id, _) => self.replace_framework(after, *id, None),
            }
        }
        for change in before.tasks.diff(&after.tasks) {
            match change {
                DiffItem::Add(_, task) | DiffItem::Update { new: (_, task), .. } => {
                    self.insert(after, task);
                }
                DiffItem::Remove(key, _) => self.remove(key),
            }
        }
    }

    fn replace_framework(&mut self, state: &State, id: FrameworkId, entry: Option<FrameworkEntry>) {
        let old = self.frameworks.remove(&id);
        let is_renamed = old.as_ref().map(|it| &it.name) != entry.as_ref().map(|it| &it.name);
        self.frameworks.extend(entry.map(|entry| (id, entry)));
        if is_renamed {
            let tasks =
                state.tasks.range(first_key(id)..).take_while(|(key, _)| key.framework == id);
            tasks.for_each(|(_, task)| self.insert(state, task));
        }
    }

    fn insert(&mut self, state: &State, task: &Task) {
        self.remove(&task.key);
        let framework = self.frameworks.get(&task.key.framework).filter(|_| may_be_running(task));
        if let Some(mut entry) =
            framework.and_then(|framework| TaskEntry::new(task, &framework.name))
        {
            entry.addresses = self.sources.select(task, &entry.addresses);
            let agent = state.agents.get(&task.agent);
            if entry.is_on_host
                && agent.is_some_and(|it| it.description.capabilities.has(RELOCATES))
            {
                // Its name then has the agent's current address.
                entry.addresses.clear();
            }
            if entry.is_on_bridge && !self.sources.has_routed_bridges() {
                entry.keep_addresses_local();
            }
            self.names.extend(name_keys(&entry, &task.key));
            self.tasks.insert(task.key.clone(), Arc::new(entry));
        }
    }

    fn remove(&mut self, key: &TaskKey) {
        if let Some(entry) = self.tasks.remove(key) {
            for name in name_keys(&entry, key) {
                self.names.remove(&name);
            }
        }
    }

    /// Returns the running tasks that have this name, whether they are published or not.
    pub(super) fn find(&self, name: &str) -> impl Iterator<Item = (&TaskKey, &Arc<TaskEntry>)> {
        let name = reversed(name);
        let names = self.names.range((name.clone(), first_key(FrameworkId(0)))..);
        names
            .take_while(move |(it, _)| *it == name)
            .filter_map(|(_, key)| self.tasks.get_key_value(key))
    }

    /// Returns whether the name of a running task is below this name.
    pub(super) fn has_descendant(&self, name: &str) -> bool {
        let prefix = reversed(name) + ".";
        let next = self.names.range((prefix.clone(), first_key(FrameworkId(0)))..).next();
        next.is_some_and(|(it, _)| it.starts_with(&prefix))
    }
}

fn first_key(framework: FrameworkId) -> TaskKey {
    TaskKey { framework, task: "".into() }
}

fn name_keys(entry: &TaskEntry, key: &TaskKey) -> impl Iterator<Item = (String, TaskKey)> {
    entry.names.iter().chain([&entry.instance]).map(|name| (reversed(name), key.clone()))
}
