//! Finds the launches of a task in the journal.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use history::class::Class;
use history::filter::Field;
use history::journal::{Journal, JournalError};
use history::moment::Moment;
use history::names::Names;
use history::placements;
use history::resolve::{framework_name, ids_named};
use history::subjects::IndexKey;
use history::suggest::{Unknown, near};
use statemachine::resources::Resources;
use statemachine::task::Task;
use statemachine::{AgentId, Event, ExecutorId, FrameworkId, Role, State, Time};

use super::WhyError;

/// The launch of a task, or its rejection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Launch {
    /// The entry's index.
    pub(crate) index: u64,
    pub(crate) framework: FrameworkId,
    /// The custom executor, if any.
    pub(crate) executor: Option<ExecutorId>,
    /// The target agent.
    pub(crate) agent: Option<AgentId>,
    /// The allocation role, or `None` if the task was rejected.
    pub(crate) role: Option<Role>,
    /// The task's resources; empty if it was rejected.
    pub(crate) needs: Resources,
    at: Time,
}

impl From<&Task> for Launch {
    /// Reconstructs a launch whose entry was pruned.
    fn from(task: &Task) -> Self {
        Self {
            index: 0,
            framework: task.key.framework,
            executor: task.executor.clone(),
            agent: Some(task.agent),
            role: Some(task.role.clone()),
            needs: task.resources.clone(),
            at: task.launched_at,
        }
    }
}

/// Returns every launch of this task id, in any framework, in order.
fn launches(journal: &Journal, task: &str) -> Result<Vec<Launch>, JournalError> {
    let mut found = Vec::new();
    for index in journal.about(IndexKey::Task(&task.into()))? {
        let Some(batch) = journal.batch(index)? else { continue };
        let events = batch.records.iter().flat_map(|record| &record.events);
        found.extend(events.filter_map(|event| launch(event, task, index, batch.at)));
    }
    Ok(found)
}

fn launch(event: &Event, task: &str, index: u64, at: Time) -> Option<Launch> {
    let rejected = |framework, agent| Launch {
        index,
        framework,
        executor: None,
        agent,
        role: None,
        needs: Resources::default(),
        at,
    };
    if let Event::TaskRefused(it) = event {
        return (&*it.task == task).then(|| rejected(it.framework, it.agent));
    }
    let launch = Class::of(event).launch()?;
    Some(Launch {
        needs: launch.resources_of(task)?.clone(),
        executor: launch.executor.cloned(),
        role: Some(launch.role.clone()),
        ..rejected(launch.framework, Some(launch.agent))
    })
}

/// The launch that a query selects.
#[derive(Clone, Debug)]
pub(crate) struct Found {
    pub(crate) launch: Launch,
    /// The framework's v1 id.
    pub(crate) framework: String,
    /// How many times the framework had launched this task id.
    pub(crate) launches: usize,
}

/// Finds the last launch up to a moment, optionally within one framework.
pub(crate) fn last(
    journal: &Journal,
    task: &str,
    framework: Option<&str>,
    at: Moment,
) -> Result<Found, WhyError> {
    journal.reached(at)?;
    let mut found = launches(journal, task)?;
    found.retain(|launch| match at {
        Moment::Index(index) => launch.index <= index,
        Moment::Time(time) => launch.at <= time,
        Moment::Now => true,
    });
    let (mut names, mut selected) = (BTreeMap::new(), BTreeSet::new());
    for launch in &found {
        if let Entry::Vacant(name) = names.entry(launch.framework) {
            let state = journal.past(Moment::Index(launch.index))?.state;
            let id = name.insert(wire_id(&state, launch.framework));
            if is_selected(&state, launch.framework, id, framework) {
                selected.insert(launch.framework);
            }
        }
    }
    if let Some(asked) = framework
        && !names.is_empty()
        && selected.is_empty()
    {
        let near = names.into_values().collect();
        let place = format!("for task '{task}'");
        return Err(Unknown { what: "framework", name: asked.into(), place, near }.into());
    }
    names.retain(|id, _| selected.contains(id));
    found.retain(|launch| names.contains_key(&launch.framework));
    let frameworks: Vec<_> = names.into_values().collect();
    match (found.pop(), <[String; 1]>::try_from(frameworks)) {
        (None, _) => Err(unknown(journal, task, framework, at)?.into()),
        (_, Err(frameworks)) => Err(WhyError::Ambiguous { task: task.into(), frameworks }),
        (Some(launch), Ok([framework])) => {
            Ok(Found { launch, framework, launches: found.len() + 1 })
        }
    }
}

/// Returns whether a framework has the `requested` id or name, or none was requested.
pub(super) fn is_selected(
    state: &State,
    id: FrameworkId,
    wire_id: &str,
    requested: Option<&str>,
) -> bool {
    let completed = state.completed_frameworks.iter().map(|it| &it.framework);
    let mut frameworks = state.frameworks.get(&id).into_iter().chain(completed);
    requested.is_none_or(|requested| {
        Field::Framework.is_asked(requested, wire_id)
            || frameworks.any(|it| it.id == id && framework_name(it) == requested)
    })
}

/// Resolves a task name to the id of the only task that has it at a moment. Active tasks take precedence.
pub(crate) fn id_of_name(
    journal: &Journal,
    name: &str,
    framework: Option<&str>,
    at: Moment,
) -> Result<Option<String>, WhyError> {
    let state = journal.past(at)?.state;
    let (candidates, names) = (ids_named(&state, Field::Task, name), Names::of(&state));
    let matches = placements::tasks(&state).filter(|task| {
        let id = task.key.framework;
        candidates.contains(&*task.key.task)
            && is_selected(&state, id, &names.framework(id), framework)
    });
    let (completed, active): (Vec<_>, Vec<_>) = matches.partition(|it| it.state.is_terminal());
    let matches = if active.is_empty() { completed } else { active };
    let mut ids: BTreeSet<_> = matches.iter().map(|it| it.key.task.to_string()).collect();
    if ids.len() > 1 {
        return Err(Unknown::shared_name("task id", name, ids).into());
    }
    Ok(ids.pop_first())
}

fn wire_id(state: &State, id: FrameworkId) -> String {
    state.frameworks.get(&id).map_or_default(|it| it.wire_id.to_string())
}

/// Builds the error for a task that was never launched.
fn unknown(
    journal: &Journal,
    task: &str,
    framework: Option<&str>,
    at: Moment,
) -> Result<Unknown, WhyError> {
    let past = journal.past(at)?;
    let removed = past.state.completed_frameworks.iter().map(|removed| &removed.framework);
    let frameworks = past.state.frameworks.values().chain(removed);
    let completed = frameworks.flat_map(|framework| &framework.completed).map(|task| &task.key);
    let tasks: BTreeSet<_> =
        past.state.tasks.keys().chain(completed).map(|key| &*key.task).collect();
    let of = framework.map_or_default(|id| format!("of framework '{id}' "));
    let place = format!("{of}up to index {}", past.index);
    Ok(Unknown { what: "task", name: task.into(), place, near: near(task, tasks) })
}
