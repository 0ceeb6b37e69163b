//! What makes a run immutable: its input, and the definitions that a job retains for its runs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use statemachine::{AgentId, Principal, TaskId, Time};

use super::indexes::Indexes;
use super::job::{
    Attempt, AttemptEnd, HISTORY_MAX, Job, JobSpec, Overlap, RESULTS_MAX, Run, Verdict,
};
use super::job_task::{CHRONOS_SEPARATOR, JobTask, SEPARATOR};
use super::round::Round;
use crate::template::is_default;

/// The grace period that agents give a task without a kill policy.
const KILL_GRACE_MS: u64 = 3000;
/// The same for a task with an image.
const IMAGE_KILL_GRACE_MS: u64 = 10_000;

/// The optional settings of a job's runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RunPolicy {
    /// The parameters that a start may set, with their defaults. One without a default is required.
    #[serde(skip_serializing_if = "is_default")]
    pub parameters: BTreeMap<Arc<str>, Option<Arc<str>>>,
    /// The maximum number of runs that execute at a time. The others wait in order.
    #[serde(skip_serializing_if = "is_default")]
    pub concurrent_runs: Option<u32>,
    /// A run stops once this many indexes have failed.
    #[serde(skip_serializing_if = "is_default")]
    pub max_failures: Option<u32>,
    /// The path of the mounted file that has a line for each index.
    #[serde(skip_serializing_if = "is_default")]
    pub values: Option<String>,
    /// A task that exits with one of these is not retried.
    #[serde(skip_serializing_if = "is_default")]
    pub fatal_exit_codes: BTreeSet<u8>,
    /// Whether the tasks of a run start, fail and run again together.
    #[serde(skip_serializing_if = "is_default")]
    pub is_gang: bool,
    /// Whether a gang succeeds, and its other tasks are killed, once rank 0 has succeeded.
    #[serde(skip_serializing_if = "is_default")]
    pub ends_with_leader: bool,
    /// Whether its tasks use only idle capacity, and yield to all other work.
    #[serde(skip_serializing_if = "is_default")]
    pub is_preemptible: bool,
}

/// What a run was created with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Input {
    /// Has its parameters.
    pub round: Arc<Round>,
    /// The run whose unfinished indexes it executes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub repeats: Option<u64>,
    /// Whether it has the definition of that run, instead of the job's current one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub keeps_definition: bool,
    /// Its share of [`Job::active_bytes`].
    pub bytes: u32,
}

/// The indexes of a run that repeats another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    pub indexes: Indexes,
    pub size: u32,
    /// The number of them that were never launched.
    pub fresh: u32,
}

/// A definition that retained runs use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Revision {
    /// `None` while it is the job's current definition.
    #[serde(skip_serializing_if = "is_default")]
    pub spec: Option<Arc<JobSpec>>,
    #[serde(skip_serializing_if = "is_default")]
    pub author: Option<Principal>,
    /// The number of its runs that have not ended.
    pub active: u32,
    /// The number of its runs in the history and the archive.
    pub ended: u32,
}

/// A run that has left the history. It is encoded, because few are ever read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchivedRun {
    pub ended_at: Time,
    pub revision: u64,
    /// Its share of the archive's size.
    pub weight: u32,
    pub run: Bytes,
}

impl ArchivedRun {
    /// Decodes the run.
    pub fn open(&self) -> Option<Arc<Run>> {
        statemachine::decode_value(&mut &self.run[..]).ok()
    }
}

impl JobSpec {
    /// Returns the name of its image, unless that has a digest.
    pub(crate) fn tagged_image(&self) -> Option<&str> {
        let name = self.task.template.containers.first()?.image.as_ref()?.name.as_str();
        (!name.contains('@')).then_some(name)
    }

    /// Returns how long a task has its resources at most: its time limit, and the grace period of the kill.
    pub fn duration_ms(&self) -> Option<u64> {
        let container = self.task.template.containers.first();
        let has_image = container.is_some_and(|it| it.image.is_some());
        let default = if has_image { IMAGE_KILL_GRACE_MS } else { KILL_GRACE_MS };
        let grace = container.and_then(|it| it.kill_grace_period);
        Some(self.time_limit_ms?.saturating_add(grace.map_or(default, |it| it.ms)))
    }

    /// Returns the maximum number of runs that execute at a time.
    pub fn concurrency(&self) -> usize {
        let usual = if self.overlap == Overlap::Allow { usize::MAX } else { 1 };
        self.policy.concurrent_runs.map_or(usual, |it| it as usize)
    }
}

impl Job {
    /// Finds an active, retained or archived run.
    pub fn run(&self, number: u64) -> Option<Arc<Run>> {
        let retained = || self.history.iter().find(|it| it.number == number);
        let found = self.active.get(&number).or_else(retained).cloned();
        found.or_else(|| self.archive.get(&number)?.open())
    }

    /// Returns the definition that a run was created with. A run without an input follows the job's.
    pub fn spec_of(&self, run: &Run) -> &Arc<JobSpec> {
        let earlier = self.revisions.get(&run.revision).and_then(|it| it.spec.as_ref());
        earlier.filter(|_| !crate::planted("RunFollowsDefinition")).unwrap_or(&self.spec)
    }

    /// Returns the maximum number of a run's tasks at a time.
    pub fn parallelism_of(&self, run: &Run) -> usize {
        let spec = self.spec_of(run);
        let limit = run.parallelism.unwrap_or(spec.parallelism) as usize;
        // Each agent may resolve the tag to another image.
        if run.awaits_image == Some(true) && !spec.policy.is_gang { limit.min(1) } else { limit }
    }

    /// Returns the principal that wrote the definition of a run.
    pub fn author_of(&self, run: &Run) -> Option<&Principal> {
        let earlier = self.revisions.get(&run.revision).filter(|it| it.spec.is_some());
        earlier.map_or(&self.author, |it| &it.author).as_ref()
    }

    /// Iterates over the current definition and those of the active runs.
    pub fn specs(&self) -> impl Iterator<Item = &Arc<JobSpec>> {
        let earlier = self.revisions.values().filter(|it| it.active > 0);
        std::iter::once(&self.spec).chain(earlier.filter_map(|it| it.spec.as_ref()))
    }

    /// Returns the key of the current definition in [`Self::revisions`], if a retained run uses it.
    pub fn current_revision(&self) -> Option<u64> {
        self.revisions.get_max().filter(|(_, it)| it.spec.is_none()).map(|(key, _)| *key)
    }

    /// Iterates over the active runs that have left the queue. Runs start in order, so it visits no others.
    pub fn started(&self) -> impl Iterator<Item = &Arc<Run>> {
        self.active.values().take_while(|it| !it.is_queued())
    }

    /// Iterates over the active runs that have launched nothing, in order.
    pub fn queued(&self) -> impl Iterator<Item = &Arc<Run>> {
        self.active.values().skip_while(|it| !it.is_queued())
    }

    /// Counts [`Self::queued`].
    pub fn queued_count(&self) -> usize {
        self.active.len() - self.started().count()
    }

    /// Returns the round of the latest run that has one.
    pub fn latest_round(&self) -> Option<&Arc<Round>> {
        let runs = self.active.values().rev().take(HISTORY_MAX).chain(&self.history);
        let attached = runs.filter(|it| it.round().is_some_and(|it| it.is_attached()));
        attached.max_by_key(|it| it.number)?.round()
    }
}

impl Run {
    /// Returns its round, which has its parameters.
    pub fn round(&self) -> Option<&Arc<Round>> {
        self.input.as_ref().map(|it| &it.round)
    }

    /// Returns the number of indexes that it executes.
    pub fn size(&self) -> u32 {
        self.selection.as_ref().map_or(self.count, |it| it.size)
    }

    /// Counts its tasks that have not ended. The ended tasks of a gang stay in `running` until all have.
    pub fn active_tasks(&self) -> usize {
        self.running.len().saturating_sub(self.gang_ends.len())
    }

    /// Returns the number of indexes that were never launched.
    pub fn fresh_count(&self) -> u32 {
        self.selection.as_ref().map_or(self.count.saturating_sub(self.next_index), |it| it.fresh)
    }

    /// Iterates over the indexes that were never launched, in the order of their launch.
    pub fn fresh(&self) -> impl Iterator<Item = u32> {
        self.indexes_from(self.next_index)
    }

    /// Iterates over the indexes that it executes, from `first` on.
    pub fn indexes_from(&self, first: u32) -> impl Iterator<Item = u32> {
        let selected = self.selection.iter().flat_map(move |it| it.indexes.starting_at(first));
        selected.chain(first..if self.selection.is_some() { first } else { self.count })
    }

    /// Counts the first of [`Self::fresh`] as launched.
    pub(crate) fn take_fresh(&mut self, index: u32) {
        self.next_index = self.next_index.max(index.saturating_add(1));
        if let Some(selection) = &mut self.selection {
            selection.fresh = selection.fresh.saturating_sub(1);
        }
    }

    /// Counts the last attempt of an index.
    pub(crate) fn conclude(&mut self, attempt: Attempt) {
        if attempt.has_succeeded() {
            self.succeeded += 1;
        } else {
            self.failed += 1;
            self.trail.in_doubt +=
                u32::from(attempt.end.as_ref().is_some_and(|end| end.is_in_doubt));
            if self.input.is_some() {
                self.trail.failed.insert(attempt.index);
            }
        }
        self.retain_result(attempt);
    }

    /// Adds an attempt to the results, where failures displace successes.
    pub(crate) fn retain_result(&mut self, attempt: Attempt) {
        if self.results.len() < RESULTS_MAX {
            self.results.push_back(attempt);
        } else if !attempt.has_succeeded()
            && let Some(position) = self.results.iter().position(Attempt::has_succeeded)
        {
            self.results.set(position, attempt);
        }
    }

    /// Returns the end of a gang's task that has terminated before its peers.
    pub fn gang_end(&self, index: u32) -> Option<&AttemptEnd> {
        self.gang_ends.iter().find(|(it, _)| *it == index).map(|(_, end)| end)
    }

    /// Returns whether an index is still to be launched.
    pub fn has_work(&self) -> bool {
        self.fresh_count() > 0 || !self.retries.is_empty()
    }

    /// Returns whether it waits for its first launch.
    pub fn is_queued(&self) -> bool {
        self.started_at.is_none() && self.stopping.is_none() && !self.is_interrupted
    }

    /// Returns the id of an attempt's task.
    pub fn task_id(&self, job: &str, index: u32, attempt: u32) -> TaskId {
        let separator = if self.input.is_some() { SEPARATOR } else { CHRONOS_SEPARATOR };
        JobTask { due: self.due, attempt, job, run: self.number, index }.id(separator)
    }

    /// Returns the failed indexes. A run without an input has only those in its results.
    pub fn failed_indexes(&self) -> Indexes {
        if self.input.is_some() {
            return self.trail.failed.clone();
        }
        let has_failed =
            |it: &&Attempt| it.end.as_ref().is_some_and(|it| it.verdict == Verdict::Failed);
        self.results.iter().filter(has_failed).map(|it| it.index).collect()
    }

    /// Returns the indexes of an ended run that did not succeed, including those that were never launched.
    pub fn unfinished(&self) -> Indexes {
        let mut indexes = self.trail.failed.clone();
        indexes.add_from(&self.trail.abandoned, 0);
        match &self.selection {
            Some(selection) => indexes.add_from(&selection.indexes, self.next_index),
            None => indexes.add_from(&Indexes::of_range(self.next_index..self.count), 0),
        }
        indexes
    }

    /// Iterates over the attempts whose details are retained.
    pub fn detailed(&self) -> impl Iterator<Item = &Attempt> {
        let active = self.running.values().chain(self.retries.values());
        self.superseded.iter().chain(&self.results).chain(active).filter(|it| !it.is_unstarted())
    }

    /// Returns the agent of an attempt.
    pub fn agent_of(&self, index: u32, attempt: u32) -> Option<AgentId> {
        let placed = self.trail.attempts_of(index).find(|(number, _)| *number == attempt);
        let detailed = || self.detailed().find(|it| (it.index, it.number) == (index, attempt));
        placed.map(|(_, agent)| agent).or_else(|| Some(detailed()?.agent))
    }
}
