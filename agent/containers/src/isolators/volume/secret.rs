//! Isolator `volume/secret`: mounts secrets as read-only files.

use std::fs::{DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::PathBuf;

use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;
use protocol::v1;
use protocol::v1::volume::Mode;

use crate::container::Container;
use crate::isolators::Isolator;
use crate::isolators::filesystem::linux::MountTarget;
use crate::storage::sandbox;

/// Returns the secret of a secret volume.
pub(crate) fn held_by(volume: &v1::Volume) -> Option<&v1::Secret> {
    volume.source.as_ref()?.secret.as_ref()
}

#[derive(Debug)]
pub(crate) struct SecretVolumes {
    runtime_dir: PathBuf,
}

impl SecretVolumes {
    pub(crate) fn new(runtime_dir: PathBuf) -> Self {
        Self { runtime_dir }
    }

    /// Writes a secret to the container's runtime directory, with which it is removed.
    fn write(
        &self,
        container_id: &str,
        number: usize,
        data: &[u8],
        spec: &Spec,
    ) -> io::Result<PathBuf> {
        let directory = self.runtime_dir.join(container_id).join("secrets");
        DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
        let path = directory.join(number.to_string());
        let mut file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o400).open(&path)?;
        file.write_all(data)?;
        sandbox::set_owner(&file, spec.user.as_ref())?;
        Ok(path)
    }
}

impl Isolator for SecretVolumes {
    fn name(&self) -> &'static str {
        "volume/secret"
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let volumes = container.info.iter().flat_map(|info| &info.volumes).enumerate();
        for (number, volume) in volumes {
            let Some(secret) = held_by(volume) else { continue };
            let inside = &volume.container_path;
            let target = MountTarget::new(&container.sandbox, inside, Mode::Ro);
            let data = secret.value.as_ref().map(|value| &value.data[..]).unwrap_or_default();
            let file = self.write(&container.id, number, data, spec).map_err(|source| {
                IsolateError::Io { doing: format!("cannot write the secret '{inside}'"), source }
            })?;
            target.mount(&file, spec)?;
        }
        Ok(())
    }
}
