//! Applies the digests of images to versions.

use std::sync::Arc;

use statemachine::Time;

use crate::model::{Images, Service, Version};

pub(super) fn pin(service: &mut Service, version: Time, images: &Images) {
    let pinned = service.equivalents(version).map(|it| {
        let mut pinned = Version::clone(it);
        pinned.images.complete(images);
        Arc::new(pinned)
    });
    for version in pinned.collect::<Vec<_>>() {
        if service.current.at == version.at {
            service.current = version.clone();
        }
        service.versions.insert(version.at, version);
    }
}
