//! The released view of the scheduler agrees with its live state, and release 0.2.0 can follow at its feature level.

use std::sync::Arc;

use scheduler::view;
use scheduler_core::{Record, State};
use statemachine::Time;
use statemachine::cluster::FeatureLevel;

use super::{Violation, require};

/// Converting the whole state is slow, and a difference lasts.
const COMPARE_EVERY: usize = 8;

/// The state that a reader of the released events has.
#[derive(Debug, Default)]
pub(super) struct ReleasedView {
    released: scheduler::State,
    /// Both states at their last comparison.
    compared: (State, scheduler::State),
}

impl ReleasedView {
    /// Checks the records of an entry, and the live state after them.
    pub(super) fn entry(
        &mut self,
        index: usize,
        (at, level): (Time, FeatureLevel),
        records: &[Record],
        live: &State,
    ) -> Result<(), Violation> {
        const AGREES: &str = "the released view agrees with the live state";
        let failed = |error: statemachine::DecodeError| Violation {
            invariant: AGREES,
            text: error.to_string(),
        };
        let released = view::records(records).map_err(failed)?;
        for event in released.iter().flat_map(|it| &it.events) {
            scheduler::apply(&mut self.released, at, event);
        }
        if level <= FeatureLevel::SCHEDULER {
            let kept = view::live_records(&released);
            let mut kept = kept.iter().flat_map(|it| &it.events);
            let dropped =
                records.iter().flat_map(|it| &it.events).find(|it| kept.next() != Some(it));
            require(dropped.is_none(), "feature level 4 records only what 0.2.0 keeps", || {
                format!("{dropped:?}")
            })?;
        }
        if records.is_empty() || !index.is_multiple_of(COMPARE_EVERY) {
            return Ok(());
        }
        let (changed, actual) = self.without_compared(live);
        self.compared = (live.clone(), self.released.clone());
        let expected = view::state(&changed).map_err(failed)?;
        let actual = Self::with_prerequisites(actual, live, &expected);
        require(expected == actual, AGREES, || {
            let (expected, actual) = (format!("{expected:?}"), format!("{actual:?}"));
            let same = expected.chars().zip(actual.chars()).take_while(|(a, b)| a == b).count();
            let near = |text: &str| {
                text.chars().skip(same.saturating_sub(100)).take(200).collect::<String>()
            };
            format!(
                "at entry {index}, the state has `{}` and the events give `{}`",
                near(&expected),
                near(&actual)
            )
        })
    }

    /// Returns both states without the deployments and versions that have changed in neither since their comparison.
    fn without_compared(&self, live: &State) -> (State, scheduler::State) {
        let (mut changed, mut released, (old_live, old_released)) =
            (live.clone(), self.released.clone(), &self.compared);
        for (own, viewed) in old_live.finished.iter().zip(&old_released.finished) {
            if changed.finished.front() == Some(own) && released.finished.front() == Some(viewed) {
                changed.finished.pop_front();
                released.finished.pop_front();
            }
        }
        for (id, own) in &old_live.deployments {
            if live.deployments.get(id) == Some(own)
                && released.deployments.get(id) == old_released.deployments.get(id)
            {
                changed.deployments.remove(id);
                released.deployments.remove(id);
            }
        }
        for (old_own, old_viewed) in old_live.services.values().zip(old_released.services.values())
        {
            let Some((own, viewed)) = changed
                .services
                .get_mut(&old_own.id)
                .zip(released.services.get_mut(&old_viewed.id))
            else {
                continue;
            };
            for (at, version) in &old_own.versions {
                if own.versions.get(at) == Some(version)
                    && viewed.versions.get(at) == old_viewed.versions.get(at)
                {
                    Arc::make_mut(own).versions.remove(at);
                    Arc::make_mut(viewed).versions.remove(at);
                }
            }
        }
        (changed, released)
    }

    /// Copies when the rollouts of services with prerequisites have started, which no released event can express.
    fn with_prerequisites(
        mut actual: scheduler::State,
        live: &State,
        expected: &scheduler::State,
    ) -> scheduler::State {
        for (service, (id, viewed)) in live.services.values().zip(&expected.services) {
            if !service.current.spec.lifecycle.waits_for.is_empty()
                && let Some(own) = actual.services.get_mut(id).map(Arc::make_mut)
            {
                own.target = viewed.target;
                if let Some((own, viewed)) = own.rollout.as_mut().zip(viewed.rollout.as_ref()) {
                    (own.phase, own.progress_at) = (viewed.phase, viewed.progress_at);
                }
            }
        }
        actual
    }
}
