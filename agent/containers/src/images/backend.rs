//! Selects the image provisioner backend from the flag or by probing the host.

use std::path::Path;

use agent_config::Flags;
use agent_model::layout::IMAGES;
use agent_shim::container::image_root::{self, Backend, ImageRoot};
use agent_sys::remove::remove;
use agent_sys::root::Root;

use super::layer;

/// Selects the backend. Fails if the requested one does not work on this host.
pub fn choose(config: &Flags) -> Result<Backend, String> {
    let requested = config.images.image_provisioner_backend;
    let has_images = config.has_mounts();
    if !has_images || requested.is_some_and(|requested| requested != Backend::Overlay) {
        return Ok(requested.unwrap_or_default());
    }
    match try_overlay(&config.work_dir) {
        Err(why) if requested.is_some() => Err(why),
        Err(why) => {
            tracing::warn!(why, "overlayfs is unavailable; using the copy backend for images");
            Ok(Backend::Copy)
        }
        Ok(()) => Ok(Backend::Overlay),
    }
}

/// Tests whiteouts in a layer and deletion in a container. Support depends on the filesystem: overlayfs, for example,
/// accepts neither its own whiteouts nor an upper directory.
fn try_overlay(work_dir: &Path) -> Result<(), String> {
    let scratch = work_dir.join(IMAGES).join("trial");
    let (store, changes) = (scratch.join("layers"), scratch.join("changes"));
    let layer = "hides";
    let hide = || {
        // Left over if an agent was killed during the probe.
        remove(&scratch)?;
        image_root::prepare(&store)?;
        std::fs::create_dir_all(store.join(layer))?;
        layer::hide(&Root::open(&store.join(layer))?, Path::new("/etc"), b".wh.hosts")?;
        layer::hide(&Root::open(&store.join(layer))?, Path::new("/mnt"), layer::OPAQUE)
    };
    let hidden = hide().map_err(|error| format!("cannot create overlayfs whiteouts: {error}"));
    let root = ImageRoot {
        store: store.clone(),
        layers: vec![layer.to_owned()],
        changes,
        backend: Backend::Overlay,
    };
    let result = hidden.and_then(|()| root.probe(&["etc/hosts", "mnt/mesos"], "etc/resolv.conf"));
    remove(&scratch).map_err(|error| format!("cannot remove {}: {error}", scratch.display()))?;
    result
}
