//! Has the successor of each lease [prepare](task_preparation) its service, so that a failover needs no registry.

use std::sync::Arc;

use platform_state::failover::{Event, Lease, Preparation};
use statemachine::{AgentId, Session, Time};
use task_preparation::Verdict;

use super::successor_requests::Request;
use super::updates::truncated;
use super::{Scheduler, Step};
use crate::model::{Path, Service, Workload};
use crate::services::replaced_by;
use crate::volumes::failover::is_requested;

/// The interval at which the leases of a service are checked for a new successor.
const REVIEW_MS: u64 = 2000;
/// The delays before a request is repeated: without a verdict, after a rejection, and in case the image was pruned.
const UNANSWERED_MS: u64 = 10_000;
const REJECTED_MS: u64 = 60_000;
const REFRESH_MS: u64 = 600_000;

impl Scheduler {
    /// Notes an agent's verdict, if it responds to the latest request to a successor.
    pub(super) fn receive_successor_verdict(
        &mut self,
        (agent, session): (AgentId, Session),
        verdict: &Verdict,
    ) -> Option<()> {
        let (service, instance, _) = replaced_by(&self.state, &verdict.task)?;
        let name = task_lease::name(service.id.as_str(), instance.index);
        let (request, version) = (self.successors.get_mut(name.as_str())?, Time(verdict.version));
        (request.subject == (agent, session, version)).then(|| {
            let error = verdict.error.as_deref().map(truncated);
            request.verdict = Some(Preparation { version, error });
            self.agenda.workloads.insert(Workload::Service(service.id.clone()));
        })
    }
}

impl Step<'_> {
    /// Sends the requests of a service that are due, and records new verdicts. Returns when that must be repeated.
    pub(super) fn review_successors(&mut self, id: &Path) -> Option<Time> {
        let state = &self.scheduler.state;
        let service = state.services.get(id).filter(|service| is_requested(service))?.clone();
        let all = state.platform.failover.clone();
        self.scheduler.successors.retain(|name, _| all.leases.contains_key(name));
        for (name, lease) in all.leases_of(id.as_str()) {
            self.review_successor(&service, name, lease);
        }
        Some(self.now().after_ms(REVIEW_MS))
    }

    fn review_successor(
        &mut self,
        service: &Service,
        name: &Arc<str>,
        lease: &Lease,
    ) -> Option<()> {
        let (now, agent) = (self.now(), lease.successor.filter(|_| lease.phase.is_open())?);
        let session = self.host.view().cluster.agents.get(&agent)?.session()?;
        let subject = (agent, session, service.current.at);
        let known = self.scheduler.successors.get(name).filter(|known| known.subject == subject);
        let (sent_at, verdict) = known.map(|known| (known.sent_at, known.verdict.clone())).unzip();
        let verdict = verdict.flatten();
        let delay_ms = match &verdict {
            None => UNANSWERED_MS,
            Some(Preparation { error: Some(_), .. }) => REJECTED_MS,
            Some(_) => REFRESH_MS,
        };
        if let Some(preparation) = verdict.filter(|new| lease.preparation.as_ref() != Some(new)) {
            let event = Event::SuccessorPrepared { name: name.clone(), preparation };
            self.record(&crate::event::Event::Platform(event.into()));
        }
        sent_at.is_none_or(|at| now.0.abs_diff(at.0) >= delay_ms).then_some(())?;
        let instance = service.instances.values().find(|instance| {
            !instance.is_stopped()
                && task_lease::name(service.id.as_str(), instance.index) == **name
        })?;
        let order = self.preparation_of((service, &service.current), instance, agent)?;
        self.host.order(agent, order);
        let request = Request { subject, sent_at: now, verdict: None };
        self.scheduler.successors.insert(name.clone(), request);
        Some(())
    }
}
