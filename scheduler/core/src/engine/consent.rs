//! Asks the members of a set whether they may stop, with their command `may_stop`.
//!
//! Refusals are journaled. A consent is the leader's memory, and lasts only until the state of the set changes.

use std::mem::discriminant;

use platform_state::backups::Transfer;
use statemachine::{AgentId, TaskId, Time};
use task_orders::Order;
use task_preparation::observation::Inquiry;

use super::stop_requests::{Request, Response};
use super::{Scheduler, Step};
use crate::event::Event;
use crate::model::{Instance, Path, Refusal, Service, Workload};
use crate::services::{Plan, Rejection, turn_of};
use crate::template::Members;
use crate::volumes::transfers::instances;
use crate::waits::{TurnCause, Wait};

/// The pause before an inquiry is repeated.
const RETRY_MS: u64 = 1000;
/// How long a consent is valid.
const CONSENT_MS: u64 = 5000;
/// An inquiry without a response counts as refused after this time.
const SILENCE_MS: u64 = Members::TIMEOUT_MS + 10_000;

impl Scheduler {
    /// Notes the result of a command that was requested from this agent.
    pub(super) fn receive_consent(
        &mut self,
        agent: AgentId,
        task: &str,
        (status, description): (Option<u32>, &str),
    ) -> Option<()> {
        let (service, _) = self.state.instance_of(&task.into())?;
        let request = self.consents.get_mut(&service.id)?.get_mut(&TaskId::from(task))?;
        (request.agent == agent).then(|| {
            request.is_new = true;
            request.response = match status {
                Some(0) => Response::Consent,
                Some(Members::LAST_STATUS) => Response::Refusal(Refusal::Last),
                _ => Response::Refusal(Refusal::NotNow(description.into())),
            };
            self.agenda.workloads.insert(Workload::Service(service.id.clone()));
        })
    }
}

impl Step<'_> {
    /// Records the responses that differ in kind from the journaled ones.
    pub(super) fn record_refusals(&mut self, id: &Path) {
        let (now, mut events) = (self.now(), Vec::new());
        let Some(service) = self.scheduler.state.services.get(id) else { return };
        for (task, request) in self.scheduler.consents.get_mut(id).into_iter().flatten() {
            if std::mem::take(&mut request.is_new) {
                request.updated_at = now;
            }
            let refusal = match &request.response {
                _ if now.0.abs_diff(request.updated_at.0) >= SILENCE_MS => {
                    Some(Refusal::NotNow("its agent does not respond, or is too old".into()))
                }
                Response::Awaited => continue,
                Response::Consent => None,
                Response::Refusal(refusal) => Some(refusal.clone()),
            };
            if refusal.as_ref().map(discriminant) != service.refusals.get(task).map(discriminant) {
                let (service, task) = (id.clone(), task.clone());
                events.push(Event::StopRefusalChanged { service, task, refusal });
            }
        }
        for event in &events {
            self.record(event);
        }
    }

    /// Removes the withdrawals from a plan that lack their member's consent, and forgets the stops that are no longer due.
    /// Returns whether the service waits only for other services, or for a consent.
    pub(super) fn await_consent(&mut self, service: &Service, plan: &mut Plan) -> bool {
        let (mut due, mut asked, mut causes) = (Vec::new(), Vec::new(), Vec::new());
        for (id, turn) in &plan.turns {
            let Some(instance) = service.instances.get(id) else { continue };
            let task = instance.tasks.first().map(|task| &task.id);
            due.extend(task);
            match turn.as_ref().map(|turn| &turn.cause) {
                Some(TurnCause::Down(other)) => {
                    causes.push(*other != service.id);
                    continue;
                }
                Some(TurnCause::Refused(_) | TurnCause::Last) => {
                    self.has_consent(service, instance);
                    causes.push(true);
                }
                None if plan.withdraw.iter().any(|(own, _)| own == id)
                    && !self.has_consent(service, instance) =>
                {
                    plan.withdraw.retain(|(own, _)| own != id);
                    causes.push(true);
                }
                None => {}
            }
            asked.extend(task);
        }
        if let Some(mut requests) = self.scheduler.consents.remove(&service.id) {
            requests.retain(|task, _| asked.contains(&task));
            self.scheduler
                .consents
                .extend((!requests.is_empty()).then(|| (service.id.clone(), requests)));
        }
        for task in service.refusals.keys().filter(|task| !due.contains(task)) {
            let (service, task) = (service.id.clone(), task.clone());
            self.record(&Event::StopRefusalChanged { service, task, refusal: None });
        }
        plan.withdraw.is_empty() && !causes.is_empty() && !causes.contains(&false)
    }

    /// Returns [`Rejection::Conflict`] while a move must not stop one of its instances.
    pub(super) fn permit_move(&mut self, transfer: &Transfer) -> Result<(), Rejection> {
        let state = self.scheduler.state.clone();
        for (service, instance) in instances(&state, |labels| transfer.includes(labels)) {
            if let Some(turn) = turn_of((&state, self.host.view()), service, instance) {
                return Err(Rejection::Conflict(Wait::Turn(turn).to_string()));
            } else if !self.has_consent(service, instance) {
                return Err(Rejection::Conflict(format!("asking {} to stop", service.id)));
            }
        }
        Ok(())
    }

    /// Returns whether an instance has no command, cannot run it, or has just allowed its stop. Otherwise, asks it.
    fn has_consent(&mut self, service: &Service, instance: &Instance) -> bool {
        let settings = service.policy_of(instance).lifecycle.members.as_ref();
        let command = settings.map(|own| &own.may_stop).filter(|command| !command.is_empty());
        let is_asked = instance.is_ready() && instance.silence.is_none();
        let (Some(command), Some(task), Some(framework), true) =
            (command, instance.tasks.first(), self.framework(), is_asked)
        else {
            return true;
        };
        let (now, agent) = (self.now(), instance.agent);
        let requests = self.scheduler.consents.entry(service.id.clone()).or_default();
        let request = requests.entry(task.id.clone()).or_insert(Request {
            agent,
            sent_at: Time(0),
            updated_at: now,
            response: Response::Awaited,
            is_new: false,
        });
        let allows = match &request.response {
            Response::Consent => true,
            // The plan has then checked that no other member is due.
            Response::Refusal(last @ Refusal::Last) => service.refusal_of(instance) == Some(last),
            Response::Awaited | Response::Refusal(Refusal::NotNow(_)) => false,
        };
        let allows = allows && now.0.abs_diff(request.updated_at.0) < CONSENT_MS;
        if !allows && now.0.abs_diff(request.sent_at.0) >= RETRY_MS {
            request.sent_at = now;
            let inquiry =
                Inquiry::MayStop { command: command.clone(), timeout_ms: Members::TIMEOUT_MS };
            let (framework, task) = (framework.wire_id.to_string(), task.id.to_string());
            self.host.order(agent, Order::Observe { framework, task, inquiry });
        }
        allows
    }
}
