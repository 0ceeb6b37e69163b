//! Decides which digests a new version keeps.

use statemachine::Time;

use crate::model::{Images, Service, Spec};

/// Returns the digests of a new version of `service`.
///
/// It keeps those of the version that it `restores`, and otherwise those of the current one. An image with `force_pull`
/// is resolved again whenever the instances are replaced.
pub(super) fn inherited(
    service: &Service,
    spec: &Spec,
    restarted_at: Time,
    restores: Option<Time>,
) -> Images {
    let current = &service.current;
    let restores = restores.filter(|_| !crate::planted("RollbackResolvesTag"));
    // A version that never ran takes the digest of the next, because the tag can only have moved further.
    let first = restores.filter(|it| service.versions.contains_key(it));
    let earlier = || first.into_iter().flat_map(|it| service.versions.range(it..)).map(|it| it.1);
    let is_replaced =
        current.spec.fingerprint != spec.fingerprint || current.restarted_at != restarted_at;
    let images = spec.template.containers.iter().filter_map(|it| it.image.as_deref());
    let digests = images.filter_map(|image| {
        let is_kept = !(service.is_removed || image.force_pull && is_replaced);
        let mut sources = earlier().chain(is_kept.then_some(current));
        let digest = sources.find_map(|it| it.images.digest(&image.name))?;
        Some((image.name.as_str().into(), digest.clone()))
    });
    Images(digests.collect())
}
