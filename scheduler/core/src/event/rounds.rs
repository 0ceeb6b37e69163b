//! Passes the result of a run to the job's children.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::model::{Job, JobName, Round, State};

impl State {
    /// Counts a success for each child. `round` is `None` for a run without an input.
    pub(super) fn satisfy_children(&mut self, parent: &JobName, round: Option<&Arc<Round>>) {
        let children: Vec<JobName> = self.children_of(parent).cloned().collect();
        for child in children {
            let Some(child) = self.job_mut(&child).filter(|it| !it.spec.is_suspended) else {
                continue;
            };
            if round.is_some() || !child.rounds.arrived.is_empty() {
                child.receive(parent, round.cloned().unwrap_or_default());
            }
            child.satisfied.insert(parent.clone());
        }
    }
}

impl Job {
    fn receive(&mut self, parent: &JobName, round: Arc<Round>) {
        if self.rounds.arrived.is_empty() {
            // A success without a round agrees with every one.
            for earlier in self.satisfied.iter().filter(|it| *it != parent) {
                self.rounds.arrive(earlier, Arc::default());
            }
        }
        self.rounds.arrive(parent, round);
        self.complete_round(parent);
    }

    /// Drops the results of former parents. The remaining ones may complete a round.
    pub(super) fn adjust_rounds(&mut self) {
        let (parents, rounds) = (self.spec.parents(), &mut self.rounds);
        let former: Vec<JobName> =
            rounds.arrived.keys().filter(|it| !parents.contains(it)).cloned().collect();
        for parent in &former {
            rounds.arrived.remove(parent);
        }
        match parents.first().cloned() {
            Some(first) => self.complete_round(&first),
            None => rounds.ready.clear(),
        }
    }

    fn complete_round(&mut self, anchor: &JobName) {
        let mut seen = BTreeSet::new();
        let parents: Vec<&JobName> =
            self.spec.parents().iter().filter(|it| seen.insert(*it)).collect();
        self.rounds.complete(anchor, &parents);
    }
}
