//! Quality-of-service controllers, which select revocable containers for preemption.

use std::fmt::Debug;
use std::fs;

use agent_config::oversubscription::{ControllerKind, OversubscriptionFlags};
use agent_core::decide::Correction;

use super::{Holder, OversubscriptionError};

/// The kernel's load averages.
const LOAD: &str = "/proc/loadavg";

/// Selects revocable containers to preempt in favor of non-revocable workloads.
pub(crate) trait QosController: Debug + Send + Sync {
    /// Returns false if it is known to have no correction.
    fn is_due(&self) -> bool {
        true
    }

    /// Returns the containers to preempt now.
    fn corrections(&self, holders: &[Holder]) -> Vec<Correction>;
}

/// Returns the built-in controller, or `None` if there is nothing to monitor.
pub(super) fn of(
    flags: &OversubscriptionFlags,
) -> Result<Option<Box<dyn QosController>>, OversubscriptionError> {
    match flags.qos_controller {
        ControllerKind::Noop | ControllerKind::Idle | ControllerKind::Module(_) => Ok(None),
        ControllerKind::Load => {
            let thresholds =
                Thresholds { five: flags.load_threshold_5min, fifteen: flags.load_threshold_15min };
            if thresholds.five.or(thresholds.fifteen).is_none() {
                return Err(OversubscriptionError::NoThreshold);
            }
            Ok(Some(Box::new(Load(thresholds))))
        }
    }
}

/// The load averages at which the host counts as overloaded.
#[derive(Debug, Clone, Copy)]
struct Thresholds {
    five: Option<f64>,
    fifteen: Option<f64>,
}

impl Thresholds {
    /// Returns whether the text of `/proc/loadavg` reaches a threshold, or `None` if it cannot be parsed.
    fn are_reached(self, text: &str) -> Option<bool> {
        let mut loads = text.split(' ').skip(1).map(|load| load.parse::<f64>().ok());
        let (five, fifteen) = (loads.next()??, loads.next()??);
        let is_reached = |limit: Option<f64>, load: f64| limit.is_some_and(|limit| load >= limit);
        Some(is_reached(self.five, five) || is_reached(self.fifteen, fifteen))
    }
}

/// Preempts all revocable containers while the host is overloaded.
#[derive(Debug)]
struct Load(Thresholds);

impl QosController for Load {
    fn corrections(&self, holders: &[Holder]) -> Vec<Correction> {
        let revocable: Vec<_> = holders.iter().filter(|holder| holder.is_revocable()).collect();
        if revocable.is_empty() {
            return Vec::new();
        }
        let reached = fs::read_to_string(LOAD).ok().and_then(|text| self.0.are_reached(&text));
        let Some(reached) = reached else {
            tracing::warn!("cannot read the load average from {LOAD}; no containers are preempted");
            return Vec::new();
        };
        revocable.into_iter().filter(|_| reached).map(Holder::correction).collect()
    }
}

#[cfg(test)]
mod tests {
    use agent_model::keys::ExecutorKey;

    use super::super::{Root, Tenure};
    use super::*;
    use crate::testing::oversubscription_flags as flags;

    fn holder(name: &str, is_revocable: bool) -> Holder {
        let mut resources = protocol::resource::parse("cpus:1", "*").expect("resources");
        if is_revocable {
            resources[0].revocable = Some(protocol::v1::resource::RevocableInfo::default());
        }
        let executor = ExecutorKey { framework_id: "f".to_owned(), executor_id: name.to_owned() };
        let root = Root { container_id: name.to_owned(), cpus: 1.0, tenure: Tenure::Owner };
        Holder { executor, container_id: name.to_owned(), resources, root }
    }

    /// Checks the thresholds against load averages of 2 over 5 minutes and 1 over 15 minutes.
    fn check(five: Option<f64>, fifteen: Option<f64>, reached: bool) {
        let text = "9.99 2.00 1.00 1/234 5678\n";
        let thresholds = Thresholds { five, fifteen };
        assert_eq!(thresholds.are_reached(text), Some(reached), "{thresholds:?}");
    }

    #[test]
    fn either_threshold_is_enough() {
        check(Some(2.0), None, true);
        check(Some(2.1), None, false);
        check(None, Some(1.0), true);
        check(None, Some(1.1), false);
        check(Some(3.0), Some(0.5), true);
        check(Some(0.5), Some(3.0), true);
        check(Some(3.0), Some(3.0), false);
        assert_eq!(Thresholds { five: Some(0.0), fifteen: None }.are_reached("nothing"), None);
    }

    #[test]
    fn only_revocable_containers_are_preempted() {
        let holders = [holder("firm", false), holder("lent", true)];
        for (flag, preempted) in [("0", vec!["lent"]), ("1e9", vec![])] {
            let text = format!("--qos-controller load --load-threshold-5min {flag}");
            let controller = of(&flags(&text)).expect("flags").expect("a controller");
            let corrections = controller.corrections(&holders);
            let found: Vec<_> = corrections.iter().map(|it| it.container_id.as_str()).collect();
            assert_eq!(found, preempted, "from a load of {flag} on");
        }
    }

    #[test]
    fn a_load_controller_needs_a_threshold() {
        let error = of(&flags("--qos-controller load")).expect_err("no threshold").to_string();
        assert!(error.contains("--load-threshold-5min"), "{error}");
        assert!(of(&flags("")).expect("flags").is_none());
    }
}
