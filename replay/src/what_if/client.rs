//! The simulated framework. It launches pending tasks that fit, oldest first, up to its largest
//! recorded batch, and declines the rest until it has new work.

use std::sync::Arc;

use bytes::Bytes;
use statemachine::offer::{Accept, Decline, Offer, OfferReference, Operation};
use statemachine::quota::Amounts;
use statemachine::resources::{Resource, Resources, Scalar, Value};
use statemachine::task::TaskSpec;
use statemachine::{Command, TaskId};

use super::Run;

/// Longer than any simulated period.
const REFUSE_SECONDS: f64 = 1e9;

/// An offer and the simulated framework's response to it.
struct Response<'a> {
    offer: &'a Offer,
    rest: Resources,
    launched: Vec<usize>,
    tasks: Vec<TaskSpec>,
    /// Set once another task would fit but the batch limit is reached.
    wants_more: bool,
}

/// Responds to a framework's offers for one role. Returns each command with the pending runs that it launches, at most
/// `at_once` per offer. A run prefers the agent on which it really ran, so that agent failures affect the same runs.
pub(super) fn respond<'a>(
    offers: &[Arc<Offer>],
    waiting: impl Iterator<Item = (usize, &'a Run)>,
    at_once: usize,
) -> Vec<(Command, Vec<usize>)> {
    let mut responses: Vec<_> = offers.iter().map(|offer| Response::new(offer)).collect();
    for (position, run) in waiting {
        if responses.iter().all(|response| response.wants_more) {
            break;
        }
        let recorded_agent =
            responses.iter().position(|response| response.offer.agent == run.agent);
        let mut candidates = recorded_agent.into_iter().chain(0..responses.len());
        candidates.any(|at| responses[at].launch(position, &run.needs, at_once));
    }
    responses.into_iter().map(Response::into_command).collect()
}

impl<'a> Response<'a> {
    fn new(offer: &'a Offer) -> Self {
        let (launched, tasks, rest) = (Vec::new(), Vec::new(), offer.resources.clone());
        Self { offer, rest, launched, tasks, wants_more: false }
    }

    /// Launches a run if it fits.
    fn launch(&mut self, run: usize, needs: &Amounts, at_once: usize) -> bool {
        if self.wants_more {
            return false;
        }
        let Some(resources) = select(&self.rest, needs) else { return false };
        self.wants_more = self.launched.len() == at_once;
        if self.wants_more {
            return false;
        }
        self.rest.remove_all(&resources);
        self.launched.push(run);
        self.tasks.push(TaskSpec {
            id: task_id(run),
            agent: Some(self.offer.agent),
            resources,
            executor: None,
            payload: Bytes::default(),
            fault: None,
        });
        true
    }

    fn into_command(self) -> (Command, Vec<usize>) {
        let Self { offer, launched, tasks, wants_more, .. } = self;
        let (framework, id) = (offer.framework, offer.id);
        let refuse_seconds = Some(if wants_more { 0.0 } else { REFUSE_SECONDS });
        if tasks.is_empty() {
            return (Decline { framework, offers: vec![id], refuse_seconds }.into(), launched);
        }
        let offers = vec![OfferReference { id: Some(id), text: id.to_string().into() }];
        let operations = vec![Operation::Launch(tasks)];
        (Accept { framework, offers, operations, refuse_seconds }.into(), launched)
    }
}

/// Returns a task id that no real framework would use.
pub(super) fn task_id(run: usize) -> TaskId {
    format!("what-if/{run}").into()
}

/// Selects `needs` from `rest`, reserved resources first, or returns `None` if they do not fit.
fn select(rest: &Resources, needs: &Amounts) -> Option<Resources> {
    let mut select = Resources::default();
    for (name, Scalar(amount)) in needs {
        let mut left = *amount;
        let plain = |it: &&Resource| it.name == *name && it.disk.is_none() && !it.revocable;
        let mut parts: Vec<_> = rest.iter().filter(plain).collect();
        parts.sort_by_key(|part| part.reservations.is_empty());
        for part in parts {
            let Value::Scalar(Scalar(held)) = part.value else { continue };
            let taken = left.min(held);
            if taken > 0 {
                select.add(&Resource { value: Value::Scalar(Scalar(taken)), ..part.clone() });
                left -= taken;
            }
        }
        if left > 0 {
            return None;
        }
    }
    Some(select)
}

#[cfg(test)]
mod tests {
    use statemachine::testing::{plus, reserved, resources};

    use super::*;
    use query::amounts;

    fn check(rest: &Resources, needs: &str, expected: Option<&Resources>) {
        assert_eq!(select(rest, &amounts(&resources(needs))).as_ref(), expected, "{needs}");
    }

    #[test]
    fn reserved_resources_are_used_first() {
        let held = reserved(&resources("cpus:1"), "a");
        let rest = plus(&held, &resources("cpus:2;mem:64"));
        check(&rest, "cpus:1", Some(&held));
        check(&rest, "cpus:2;mem:64", Some(&plus(&held, &resources("cpus:1;mem:64"))));
        check(&rest, "cpus:3.5", None);
        check(&rest, "gpus:1", None);
    }
}
