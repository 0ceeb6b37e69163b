//! Reads registry credentials from a Docker config file among a container's URIs. As in Mesos, this is how containers
//! of type DOCKER authenticate to a private registry.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::pin::pin;
use std::slice;
use std::time::Duration;

use agent_sys::du;
use agent_sys::root::Root;
use nix::fcntl::OFlag;
use protocol::v1::command_info::Uri;
use tokio::task::block_in_place;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::Components;
use crate::container::{Container, LaunchError};
use crate::storage::sandbox;

/// The current and the legacy file of `docker login`.
const FILES: [&str; 2] = [".docker/config.json", ".dockercfg"];
/// Maximum size of a fetched URI that is searched for credentials.
const LIMIT_BYTES: u64 = 8 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Components {
    /// Fetches the URIs until one contains credentials. The sandbox cannot be used, because its owner depends on the
    /// image.
    pub(super) async fn fetch_logins(
        &self,
        container: &Container,
        uris: Vec<&Uri>,
    ) -> Result<Option<Vec<u8>>, LaunchError> {
        if !container.is_docker() {
            return Ok(None);
        }
        for uri in uris {
            let user = block_in_place(|| self.users.of(container));
            let user = user.map_err(|source| LaunchError::Isolate { isolator: "user", source })?;
            let (staging, user) = (self.images.partial(), user.as_ref());
            sandbox::create_with_output_files(&staging.directory, user, user)
                .map_err(LaunchError::Sandbox)?;
            let (uris, cancellation) = (slice::from_ref(uri), CancellationToken::new());
            let fetched = {
                let mut fetched =
                    pin!(self.fetcher.fetch_each(uris, &staging.directory, user, &cancellation));
                tokio::select! {
                    fetched = &mut fetched => fetched,
                    () = wait_until_too_large(&staging.directory) => {
                        cancellation.cancel();
                        fetched.await.or(Ok(()))
                    }
                }
            };
            let found = block_in_place(|| {
                let staging = staging;
                FILES.iter().find_map(|file| read(&staging.directory, file))
            });
            fetched?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }
}

/// Returns whether a URI is named like `docker.tar.gz` or `.docker/config.json`.
pub(super) fn is_named_like_config(uri: &Uri) -> bool {
    let path = uri.value.split(['?', '#']).next().unwrap_or_default();
    [path.rsplit('/').next().unwrap_or_default(), uri.output_file()]
        .iter()
        .any(|name| name.to_lowercase().contains("docker"))
}

/// Waits until `directory` exceeds the size limit. No disk quota applies to it.
async fn wait_until_too_large(directory: &Path) {
    let is_small =
        || du::measure(directory, false).is_ok_and(|it| it.is_complete && it.bytes <= LIMIT_BYTES);
    while block_in_place(is_small) {
        sleep(POLL_INTERVAL).await;
    }
}

/// Reads a file without following symlinks out of `directory` or blocking on a FIFO.
fn read(directory: &Path, file: &str) -> Option<Vec<u8>> {
    let found = Root::open(directory).ok()?.find(Path::new(file), OFlag::O_NONBLOCK).ok()?;
    let mut text = Vec::new();
    File::from(found).take(LIMIT_BYTES).read_to_end(&mut text).ok().map(|_| text)
}
