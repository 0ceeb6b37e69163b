//! Selects the image provisioner backend from the flag or by probing the host.

use std::path::Path;

use agent_config::Config;
use agent_model::layout::IMAGES;
use agent_shim::container::image_root::{self, Backend, ImageRoot};
use agent_sys::remove::remove;
use agent_sys::root::Root;

use super::layer;

/// Errors say in words why it cannot be as the operator says.
pub fn choose(config: &Config) -> Result<Backend, String> {
    let wanted = config.images.image_provisioner_backend;
    let has_images = config.has_mounts();
    if !has_images || wanted.is_some_and(|wanted| wanted != Backend::Overlay) {
        return Ok(wanted.unwrap_or_default());
    }
    match try_overlay(&config.work_dir) {
        Err(why) if wanted.is_some() => Err(why),
        Err(why) => {
            tracing::warn!(why, "overlayfs is unavailable; using the copy backend for images");
            Ok(Backend::Copy)
        }
        Ok(()) => Ok(Backend::Overlay),
    }
}

/// Has a layer hide files of the one below, and a container remove one. File systems differ in what they can: an overlay
/// takes neither its own marks nor changes to another one.
fn try_overlay(work_dir: &Path) -> Result<(), String> {
    let place = work_dir.join(IMAGES).join("trial");
    let (store, changes) = (place.join("layers"), place.join("changes"));
    let layer = "hides";
    let hide = || {
        // of an agent that was killed while it tried
        remove(&place)?;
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
    let tried = hidden.and_then(|()| root.try_out(&["etc/hosts", "mnt/mesos"], "etc/resolv.conf"));
    remove(&place).map_err(|error| format!("cannot remove {}: {error}", place.display()))?;
    tried
}
