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

/// For longer than any time that is run again.
const REFUSE_SECONDS: f64 = 1e9;

/// An offer, and what its framework does with it.
struct Hand<'a> {
    offer: &'a Offer,
    rest: Resources,
    launched: Vec<usize>,
    tasks: Vec<TaskSpec>,
    /// Set once it would launch more on it, but not at once.
    wants_more: bool,
}

/// The answers to all offers that a framework has for a role, and those of the waiting runs that each launches: `at_once`
/// of them at most. Of several agents with room a run takes the one where it really ran, so that what becomes of an agent
/// happens to those to whom it did.
pub(super) fn answers<'a>(
    offers: &[Arc<Offer>],
    waiting: impl Iterator<Item = (usize, &'a Run)>,
    at_once: usize,
) -> Vec<(Command, Vec<usize>)> {
    let mut hands: Vec<_> = offers.iter().map(|offer| Hand::new(offer)).collect();
    for (place, run) in waiting {
        if hands.iter().all(|hand| hand.wants_more) {
            break;
        }
        let home = hands.iter().position(|hand| hand.offer.agent == run.agent);
        let mut places = home.into_iter().chain(0..hands.len());
        places.any(|at| hands[at].launch(place, &run.needs, at_once));
    }
    hands.into_iter().map(Hand::answer).collect()
}

impl<'a> Hand<'a> {
    fn new(offer: &'a Offer) -> Self {
        let (launched, tasks, rest) = (Vec::new(), Vec::new(), offer.resources.clone());
        Self { offer, rest, launched, tasks, wants_more: false }
    }

    /// Launches a run, if there is room.
    fn launch(&mut self, run: usize, needs: &Amounts, at_once: usize) -> bool {
        if self.wants_more {
            return false;
        }
        let Some(resources) = cut(&self.rest, needs) else { return false };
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

    fn answer(self) -> (Command, Vec<usize>) {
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

/// No client would choose such an id.
pub(super) fn task_id(run: usize) -> TaskId {
    format!("what-if/{run}").into()
}

/// As much as is needed, reserved resources first; none if that is not there.
fn cut(rest: &Resources, needs: &Amounts) -> Option<Resources> {
    let mut cut = Resources::default();
    for (name, Scalar(amount)) in needs {
        let mut left = *amount;
        let plain = |it: &&Resource| it.name == *name && it.disk.is_none() && !it.revocable;
        let mut parts: Vec<_> = rest.iter().filter(plain).collect();
        parts.sort_by_key(|part| part.reservations.is_empty());
        for part in parts {
            let Value::Scalar(Scalar(held)) = part.value else { continue };
            let taken = left.min(held);
            if taken > 0 {
                cut.add(&Resource { value: Value::Scalar(Scalar(taken)), ..part.clone() });
                left -= taken;
            }
        }
        if left > 0 {
            return None;
        }
    }
    Some(cut)
}

#[cfg(test)]
mod tests {
    use statemachine::testing::{plus, reserved, resources};

    use super::*;
    use query::amounts;

    fn check(rest: &Resources, needs: &str, expected: Option<&Resources>) {
        assert_eq!(cut(rest, &amounts(&resources(needs))).as_ref(), expected, "{needs}");
    }

    #[test]
    fn what_is_reserved_is_used_first() {
        let held = reserved(&resources("cpus:1"), "a");
        let rest = plus(&held, &resources("cpus:2;mem:64"));
        check(&rest, "cpus:1", Some(&held));
        check(&rest, "cpus:2;mem:64", Some(&plus(&held, &resources("cpus:1;mem:64"))));
        check(&rest, "cpus:3.5", None);
        check(&rest, "gpus:1", None);
    }
}
