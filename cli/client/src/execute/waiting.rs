//! Explains why no suitable offer has arrived.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::explanation::Explanation;
use tokio::time::{Instant, timeout};

use crate::client::Leader;
use crate::say::say;

/// Delay before the first diagnosis.
const DELAY: Duration = Duration::from_secs(2);
/// Interval between diagnoses, and the timeout of each.
const INTERVAL: Duration = Duration::from_secs(10);

/// Prints each reason for waiting once.
pub(super) struct WaitReporter {
    /// The scalars that the job needs.
    needs: String,
    reported: BTreeSet<String>,
    /// When to call [`Self::diagnose`] next.
    pub(super) due: Instant,
}

impl WaitReporter {
    pub(super) fn new(needs: String) -> Self {
        Self { needs, reported: BTreeSet::new(), due: Instant::now() + DELAY }
    }

    /// Reports an offer that lacks a resource.
    pub(super) fn declined(&mut self, hostname: &str, resource: &str) {
        self.report(resource, &format!("the offer from {hostname} lacks the requested {resource}"));
    }

    /// Reports the leader's reasons.
    pub(super) async fn diagnose(&mut self, leader: &Leader, framework_id: &str) {
        let query = [("framework_id", framework_id), ("needs", &self.needs)];
        let result = timeout(INTERVAL, leader.explain(&query)).await;
        match result {
            Ok(Ok(explanation)) => self.explain(&explanation),
            _ => self.report("", "the master gives no reason; see `mesolith framework explain`"),
        }
        self.due = Instant::now() + INTERVAL;
    }

    fn explain(&mut self, explanation: &Explanation) {
        let obstacles = explanation.roles.iter().flat_map(|role| &role.obstacle);
        if let Some(obstacle) = explanation.obstacle.iter().chain(obstacles).next() {
            return self.report(obstacle, obstacle);
        }
        let mut verdicts = BTreeMap::new();
        for agent in explanation.roles.iter().flat_map(|role| &role.agents) {
            verdicts.entry(agent.verdict.as_str()).or_insert((0, agent)).0 += 1;
        }
        if verdicts.is_empty() {
            self.report("NO_AGENTS", "no agent is registered");
        }
        // An offer is on its way, or `declined` has reported it.
        verdicts.retain(|verdict, _| !["OFFERED", "NEXT", "REFUSED"].contains(verdict));
        for (verdict, (count, agent)) in verdicts {
            let others = if count > 1 { format!(" and {} more", count - 1) } else { String::new() };
            self.report(verdict, &format!("agent {}{others}: {}", agent.hostname, agent.message));
        }
    }

    fn report(&mut self, key: &str, reason: &str) {
        if self.reported.insert(key.to_owned()) {
            say(&format!("waiting for an offer with {}: {reason}", self.needs));
        }
    }
}
