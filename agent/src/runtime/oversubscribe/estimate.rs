//! Resource estimators, which determine the revocable resources to offer.

use std::fmt::Debug;

use agent_config::oversubscription::{EstimatorKind, OversubscriptionFlags};
use protocol::{resource, v1};

use super::{Holder, OversubscriptionError};

/// Estimates the revocable resources to offer.
pub(crate) trait ResourceEstimator: Debug + Send + Sync {
    /// Returns the total revocable resources, including those in use, given all containers' resources.
    fn estimate(&self, holders: &[Holder]) -> Vec<v1::Resource>;
}

/// Returns the built-in estimator. A module replaces it once the containerizer exists.
pub(super) fn of(
    flags: &OversubscriptionFlags,
) -> Result<Box<dyn ResourceEstimator>, OversubscriptionError> {
    let text = flags.oversubscribed_resources.as_deref();
    match (&flags.resource_estimator, text) {
        (EstimatorKind::Noop | EstimatorKind::Idle | EstimatorKind::Module(_), None) => {
            Ok(Box::new(Noop))
        }
        (EstimatorKind::Noop | EstimatorKind::Idle | EstimatorKind::Module(_), Some(_)) => {
            Err(OversubscriptionError::NotFixed)
        }
        (EstimatorKind::Fixed, None) => Err(OversubscriptionError::NothingFixed),
        (EstimatorKind::Fixed, Some(text)) => Ok(Box::new(Fixed(revocable(text)?))),
    }
}

/// Parses resources and marks them revocable.
fn revocable(text: &str) -> Result<Vec<v1::Resource>, OversubscriptionError> {
    let mut resources = resource::parse(text, "*")?;
    for resource in &mut resources {
        let is_plain = resource.reservations.is_empty()
            && resource.disk.is_none()
            && resource.shared.is_none()
            && resource.provider_id.is_none();
        if !is_plain {
            return Err(OversubscriptionError::NotPlain(resource.name.clone()));
        }
        resource.revocable = Some(v1::resource::RevocableInfo::default());
    }
    if resources.is_empty() { Err(OversubscriptionError::NothingFixed) } else { Ok(resources) }
}

/// Offers no revocable resources.
#[derive(Debug)]
struct Noop;

impl ResourceEstimator for Noop {
    fn estimate(&self, _: &[Holder]) -> Vec<v1::Resource> {
        Vec::new()
    }
}

/// Offers a constant amount.
#[derive(Debug)]
struct Fixed(Vec<v1::Resource>);

impl ResourceEstimator for Fixed {
    fn estimate(&self, _: &[Holder]) -> Vec<v1::Resource> {
        self.0.clone()
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::testing::oversubscription_flags as flags;

    /// Checks the names of the revocable resources for these flags, or the error.
    fn check(text: &str, expected: Result<&[&str], &str>) {
        let found = of(&flags(text)).map(|estimator| estimator.estimate(&[]));
        match (found, expected) {
            (Ok(found), Ok(names)) => {
                let is_revocable = |it: &v1::Resource| it.revocable.is_some();
                assert!(found.iter().all(is_revocable), "{text}: {found:?}");
                let found: Vec<_> = found.iter().map(|it| it.name.as_str()).collect();
                assert_eq!(found, names, "{text}");
            }
            (Err(error), Err(part)) => {
                assert!(error.to_string().contains(part), "{text}: {error}");
            }
            (found, _) => panic!("{text}: {found:?}"),
        }
    }

    #[test]
    fn estimator_offers_the_configured_resources() {
        check("", Ok(&[]));
        check("--resource-estimator noop", Ok(&[]));
        check(
            "--resource-estimator fixed --oversubscribed-resources cpus:4;mem:1024",
            Ok(&["cpus", "mem"]),
        );
    }

    #[test]
    fn inconsistent_estimator_flags_are_rejected() {
        check("--resource-estimator fixed", Err("requires --oversubscribed-resources"));
        check("--oversubscribed-resources cpus:1", Err("requires --resource-estimator=fixed"));
        let fixed =
            |text: &str| format!("--resource-estimator fixed --oversubscribed-resources={text}");
        check(&fixed(""), Err("requires --oversubscribed-resources"));
        check(&fixed("cpus"), Err("invalid --oversubscribed-resources"));
        check(&fixed("cpus(a):1"), Err("without reservations or volumes: cpus"));
    }
}
