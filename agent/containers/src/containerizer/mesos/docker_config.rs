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
use tokio::task::block_in_place;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::Components;
use crate::container::{Container, LaunchError};
use crate::storage::sandbox;

/// Where `docker login` writes, and where it once did.
const FILES: [&str; 2] = [".docker/config.json", ".dockercfg"];
/// What comes of a URI with logins is no larger.
const LIMIT_BYTES: u64 = 8 << 20;
const PAUSE: Duration = Duration::from_millis(10);

impl Components {
    /// Fetches its URIs until one has logins. Not into its sandbox: whose that is only the image can say.
    pub(super) async fn fetch_logins(
        &self,
        container: &Container,
    ) -> Result<Option<Vec<u8>>, LaunchError> {
        for uri in container.command.uris.iter().filter(|_| container.is_docker()) {
            let user = block_in_place(|| self.users.of(container));
            let user = user.map_err(|source| LaunchError::Isolate { isolator: "user", source })?;
            let (place, user) = (self.images.partial(), user.as_ref());
            sandbox::make_files(&place.directory, user, user).map_err(LaunchError::Sandbox)?;
            let (uris, given_up) = (slice::from_ref(uri), CancellationToken::new());
            let fetched = {
                let mut fetched =
                    pin!(self.fetcher.fetch_each(uris, &place.directory, user, &given_up));
                tokio::select! {
                    fetched = &mut fetched => fetched,
                    () = outgrown(&place.directory) => {
                        given_up.cancel();
                        fetched.await.or(Ok(()))
                    }
                }
            };
            let found = block_in_place(|| {
                let place = place;
                FILES.iter().find_map(|file| read(&place.directory, file))
            });
            fetched?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }
}

/// No quota holds here, and logins are small.
async fn outgrown(directory: &Path) {
    let is_small = || du::measure(directory).is_ok_and(|it| it.is_whole && it.bytes <= LIMIT_BYTES);
    while block_in_place(is_small) {
        sleep(PAUSE).await;
    }
}

/// No link leads out of the directory, and no pipe is waited for.
fn read(directory: &Path, file: &str) -> Option<Vec<u8>> {
    let found = Root::open(directory).ok()?.find(Path::new(file), OFlag::O_NONBLOCK).ok()?;
    let mut text = Vec::new();
    File::from(found).take(LIMIT_BYTES).read_to_end(&mut text).ok().map(|_| text)
}
