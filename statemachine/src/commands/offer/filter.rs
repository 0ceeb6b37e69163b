//! Creates the offer filter for declined resources.

use crate::commands::draft::Draft;
use crate::events::offer::OffersFiltered;
use crate::model::context::Context;
use crate::types::id::{AgentId, FrameworkId, Role};
use crate::types::resources::Resources;

/// The default duration of an offer filter.
pub const REFUSE_DEFAULT_MS: u64 = 5_000;

/// The maximum duration of an offer filter: 365 days.
pub const REFUSE_MAX_MS: u64 = 31_536_000_000;

/// Returns the filter duration for `refuse_seconds`, or none if no filter is requested.
pub fn refusal_ms(refuse_seconds: Option<f64>, context: &Context) -> Option<u64> {
    let milliseconds = match refuse_seconds {
        None => REFUSE_DEFAULT_MS,
        Some(0.0) => return None,
        Some(seconds) if seconds.is_nan() || seconds < 0.0 => REFUSE_DEFAULT_MS,
        Some(seconds) if seconds >= 31_536_000.0 => REFUSE_MAX_MS,
        Some(seconds) => (seconds * 1000.0) as u64,
    };
    Some(milliseconds.max(context.settings.allocation_interval_ms))
}

/// Records an offer filter, unless the resources are empty or no filter is requested.
pub(crate) fn record_filter(
    draft: &mut Draft<'_>,
    framework: FrameworkId,
    target: (Role, AgentId),
    resources: Resources,
    refuse_seconds: Option<f64>,
) {
    let Some(milliseconds) = refusal_ms(refuse_seconds, draft.context()) else {
        return;
    };
    if resources.is_empty() {
        return;
    }
    let until = draft.context().now.after_ms(milliseconds);
    let (role, agent) = target;
    draft.record(OffersFiltered { framework, role, agent, resources, until });
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::Time;
    use crate::framework::Disconnect;
    use crate::offer::Decline;
    use crate::testing::World;

    fn check(refuse_seconds: Option<f64>, expected: Option<u64>) {
        let context = Context { now: Time(0), seed: 0, principal: None, settings: Arc::default() };
        assert_eq!(refusal_ms(refuse_seconds, &context), expected, "{refuse_seconds:?}");
    }

    #[test]
    fn filters_last_between_the_allocation_interval_and_a_year() {
        check(None, Some(5_000));
        check(Some(0.0), None);
        check(Some(-3.0), Some(5_000));
        check(Some(f64::NAN), Some(5_000));
        check(Some(0.2), Some(1_000));
        check(Some(60.0), Some(60_000));
        check(Some(31_535_999.0), Some(31_535_999_000));
        check(Some(31_536_001.0), Some(31_536_000_000));
        check(Some(4_294_967_295.0), Some(31_536_000_000));
        check(Some(f64::INFINITY), Some(31_536_000_000));
    }

    #[test]
    fn filters_survive_a_failover_but_not_a_disconnection() {
        let mut world = World::new();
        let agent = world.agent("cpus:4;mem:4096");
        let id = world.framework(&["*"]);
        world.allocate();
        let offers = world.offers(id);
        world.must(Decline { framework: id, offers, refuse_seconds: Some(600.0) });
        world.lead(2);
        let again = world.subscription(Some("c-0000"), &["*"]);
        world.subscribe(again);
        let back = world.hello(Some(agent), "cpus:4;mem:4096");
        world.must(back);
        world.allocate();
        assert!(world.offers(id).is_empty(), "the filter still applies");
        let session = world.state.frameworks[&id].session().expect("connected");
        world.must(Disconnect { framework: id, session });
        let again = world.subscription(Some("c-0000"), &["*"]);
        world.subscribe(again);
        world.allocate();
        assert_eq!(world.offers(id).len(), 1, "a disconnection clears the filters");
    }
}
