//! Isolator `volume/image`: mounts an image as a volume. Changes are deleted with the container.

use std::path::PathBuf;

use agent_config::Flags;
use agent_model::launch::IsolateError;
use agent_shim::container::image_root::{Backend, ImageRoot};
use agent_shim::container::spec::Spec;

use crate::container::{Container, ImageVolume};
use crate::images;
use crate::isolators::Isolator;
use crate::isolators::filesystem::image_changes::changes;
use crate::isolators::filesystem::linux::MountTarget;

#[derive(Debug)]
pub(crate) struct ImageVolumes {
    layers: PathBuf,
    backend: Backend,
    work_dir: PathBuf,
}

impl ImageVolumes {
    pub(crate) fn new(config: &Flags) -> Self {
        let (layers, backend) = (images::layers(&config.work_dir), config.images.backend());
        Self { layers, backend, work_dir: config.work_dir.clone() }
    }
}

impl Isolator for ImageVolumes {
    fn name(&self) -> &'static str {
        "volume/image"
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        for ImageVolume { number, image } in &container.image_volumes {
            let Some(volume) = container.settings.volumes.get(*number) else { continue };
            let changes = changes(&self.work_dir, &container.id).join(number.to_string());
            let (store, layers) = (self.layers.clone(), image.layers.clone());
            let (sandbox, inside) = (&container.sandbox, &volume.container_path);
            let target = MountTarget::new(sandbox, inside, volume.mode);
            let image = ImageRoot { store, layers, changes, backend: self.backend };
            target.mount_image(image, spec)?;
        }
        Ok(())
    }
}
