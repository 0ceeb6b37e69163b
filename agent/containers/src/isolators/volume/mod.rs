//! The `volume/*` isolators.

pub(crate) mod host_path;
pub(crate) mod image;
pub(crate) mod sandbox_path;
pub(crate) mod secret;

use std::path::Path;

use agent_model::launch::IsolateError;
use protocol::v1;

use crate::container::Container;

/// Refuses URIs that are to go into a volume which is read-only: to the fetcher none is.
pub(crate) fn refuse_writes(
    container: &Container,
    volume: &v1::Volume,
) -> Result<(), IsolateError> {
    for uri in &container.command.uris {
        let file = Path::new(uri.output_file());
        let mut above = file.strip_prefix(".").unwrap_or(file).ancestors().skip(1);
        if above.any(|above| above == Path::new(&volume.container_path)) {
            let why = format!("cannot fetch '{}' into a read-only volume", file.display());
            return Err(IsolateError::Refused(why));
        }
    }
    Ok(())
}
