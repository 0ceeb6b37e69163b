//! Combines the problems that the state shows with those that are reported.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::conditions::{Code, Link, Problem, Source};
use scheduler_core::model::{Path, Service};
use scheduler_core::services::{Status, status};
use scheduler_core::{State, View};
use statemachine::Time;

use super::findings::{Findings, Verdict};
use super::{backups, failover, frameworks, hosts, links, majorities, platform, workloads};

/// How long a new leader needs before the absence of a [`Source::Collected`] problem means anything.
const COLLECTION_MS: u64 = 60_000;
/// The number of placements that one survey explains. Each evaluates every agent.
const EXPLANATIONS_MAX: usize = 100;

/// All problems of one moment.
#[derive(Debug)]
pub struct Survey<'a> {
    state: &'a State,
    view: View<'a>,
    findings: Findings,
    unplaced: BTreeMap<Arc<str>, Path>,
    explanations: Cell<usize>,
}

impl<'a> Survey<'a> {
    /// Checks everything. Only the leader has `reports`, and only for the present.
    pub fn new(state: &'a State, view: View<'a>, reports: Option<&Findings>) -> Self {
        let mut findings = reports.cloned().unwrap_or_default();
        hosts::check(state, view, &mut findings);
        platform::check(state, view, &mut findings);
        backups::check(state, view, &mut findings);
        failover::check(state, view, &mut findings);
        frameworks::check(view, &mut findings);
        majorities::check(state, view, &mut findings);
        let unplaced = workloads::check(state, view, &mut findings);
        let collected_at = view.cluster.cluster.elected_at.after_ms(COLLECTION_MS);
        for (key, condition) in &*state.platform.conditions.open {
            let is_known = match Code::named(&condition.problem.code)
                .map_or(Source::Collected, |code| code.source)
            {
                Source::State | Source::History | Source::Plan => true,
                Source::Report => reports.is_some(),
                Source::Collected => {
                    reports.is_some() && findings.has_passed(collected_at, view.now)
                }
            };
            if !is_known {
                findings.verdicts.entry(key.clone()).or_insert(Verdict::Unknown);
            }
        }
        Self { state, view, findings, unplaced, explanations: Cell::new(0) }
    }

    /// Returns `None` if the problem with this key is known to be absent.
    pub fn verdict(&self, key: &str) -> Option<&Verdict> {
        self.findings.verdicts.get(key)
    }

    /// Iterates over the problems that are present, or are recorded and cannot be checked, with their keys.
    pub fn current(&self) -> impl Iterator<Item = (&Arc<str>, &Problem)> {
        self.findings.verdicts.iter().filter_map(|(key, verdict)| match verdict {
            Verdict::Present(problem) => Some((key, problem)),
            Verdict::Unknown => Some((key, &self.state.platform.conditions.open.get(key)?.problem)),
            Verdict::Superseded => None,
        })
    }

    /// Iterates over the problems that are known to be present, with their keys.
    pub(super) fn present(&self) -> impl Iterator<Item = (&Arc<str>, &Problem)> {
        self.current().filter(|(key, _)| self.is_present(key))
    }

    pub(super) fn is_present(&self, key: &str) -> bool {
        matches!(self.verdict(key), Some(Verdict::Present(_)))
    }

    /// Returns the number of failed requests of the problem with this key, also if the latest ones have succeeded.
    pub(super) fn request_errors(&self, key: &str) -> Option<u64> {
        self.findings.request_errors.get(key).copied()
    }

    /// Completes the cause of a service that waits for an agent.
    pub fn explained(&self, problem: &Problem) -> Problem {
        let service = self.unplaced.get(&problem.key()).and_then(|id| self.state.services.get(id));
        let service = service
            .filter(|_| self.explanations.replace(self.explanations.get() + 1) < EXPLANATIONS_MAX);
        match service.and_then(|service| {
            status(self.state, self.view, service).reason(self.state, self.view)
        }) {
            Some(reason) => {
                Problem { cause: format!("{}: {reason}", problem.cause).into(), ..problem.clone() }
            }
            None => problem.clone(),
        }
    }

    /// Returns whether a problem differs from its record in more than its [explanation](Self::explained).
    pub(super) fn differs(&self, problem: &Problem, recorded: &Problem) -> bool {
        if self.unplaced.contains_key(&problem.key()) {
            return (&problem.shortage, &problem.link) != (&recorded.shortage, &recorded.link);
        }
        problem.truncated() != *recorded
    }

    /// Returns the recorded cause of a service's missing instances, also if they are no problem yet.
    pub(super) fn link(&self, service: &Service, status: &Status) -> Option<Link> {
        links::of_shortage((self.state, self.view), service, status, &self.findings)
    }

    pub(super) fn due(&self) -> Option<Time> {
        self.findings.due
    }
}
