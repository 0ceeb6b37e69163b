//! The `volume/*` isolators.

pub(crate) mod host_path;
pub(crate) mod image;
pub(crate) mod sandbox_path;
pub(crate) mod secret;

use std::path::Path;

use agent_model::launch::IsolateError;

use crate::container::Container;
use crate::container::settings::Volume;

/// Rejects URIs that would be fetched into a read-only volume, which the fetcher could write to.
pub(crate) fn reject_fetches_into(
    container: &Container,
    volume: &Volume,
) -> Result<(), IsolateError> {
    for uri in &container.command.uris {
        let file = Path::new(uri.output_file());
        let mut parent = file.strip_prefix(".").unwrap_or(file).ancestors().skip(1);
        if parent.any(|parent| parent == Path::new(&volume.container_path)) {
            let why = format!("cannot fetch '{}' into a read-only volume", file.display());
            return Err(IsolateError::Refused(why));
        }
    }
    Ok(())
}
