//! Keeps the CA and the removed nodes in the journal in step with their copies in this master's `--node-dir`.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use controllers::Adapter;
use controllers::authority::{ClusterAuthority, Directory, Installation, Seal};
use futures::future::BoxFuture;
use pki::{Authority, Leaf, NodeDir};
use platform_state::nodes::{self, KEY_CONTEXT, Removals, State};
use scheduler_core::View;
use tokio_util::task::AbortOnDropHandle;

use super::{state, unavailable};
use crate::service::keys;
use crate::service::master::Master;
use crate::service::operator::OperatorError;

const INTERVAL: Duration = Duration::from_millis(500);
/// The interval until this master has applied a CA.
const FIRST_INTERVAL: Duration = Duration::from_millis(20);
/// The number of consecutive failures after which one is logged. A new master lacks the keyring for a moment.
const SILENT_FAILURES: u32 = 20;

fn directory(master: &Master) -> Result<NodeDir, OperatorError> {
    let missing = || {
        OperatorError::Invalid(
            "this master has no --node-dir, so it does not manage certificates; see `mesolith init --help`".to_owned(),
        )
    };
    master.config.node_dir.as_ref().map(NodeDir::new).ok_or_else(missing)
}

/// Returns the current CA with its key.
pub(super) fn current(master: &Master, state: &State) -> Result<Authority, OperatorError> {
    let dir = directory(master)?;
    let stored = state.authority().ok_or_else(|| unavailable("the cluster has no CA yet"))?;
    match master.keyring.open(KEY_CONTEXT, &stored.key) {
        Ok(key) => Ok(Authority::from_stored(stored, &key)),
        Err(error) => {
            let local =
                dir.authority().ok().flatten().filter(|it| *it.certificate == *stored.certificate);
            local
                .ok_or_else(|| OperatorError::Invalid(format!("cannot open the CA's key: {error}")))
        }
    }
}

/// Fails until a restored leader has recorded the newer CA of its directory. A rotation would give two CAs one generation.
pub(super) fn check_latest(master: &Master, current: &Authority) -> Result<(), OperatorError> {
    let local = directory(master)?.authority().map_err(unavailable)?;
    if local.is_some_and(|it| it.generation > current.generation) {
        return Err(unavailable("the restored masters are still recording their CA; retry"));
    }
    Ok(())
}

/// Returns the CA of a managed master. The copy in its directory can be one rotation behind.
pub(crate) fn for_backup(master: &Master) -> io::Result<Option<Authority>> {
    let Ok(dir) = directory(master) else { return Ok(None) };
    match current(master, &state(master)) {
        Ok(authority) => Ok(Some(authority)),
        Err(_) => dir.authority().map_err(io::Error::other),
    }
}

/// Encrypts a CA's key for the journal.
pub(super) async fn seal(
    master: &Master,
    term: u64,
    authority: &Authority,
) -> Result<nodes::Authority, OperatorError> {
    let key = keys::seal(master, term, KEY_CONTEXT, authority.key.as_bytes()).await;
    Ok(authority.to_stored(key.map_err(unavailable)?))
}

/// The adapter of [`ClusterAuthority`].
pub(crate) struct AuthorityAdapter(pub(crate) Arc<Master>);

impl Adapter<ClusterAuthority> for AuthorityAdapter {
    fn is_used(&self, _: &scheduler_core::State) -> bool {
        self.0.config.node_dir.is_some()
    }

    fn reports(&self, state: &scheduler_core::State, _: View<'_>) -> Option<Directory> {
        // The task that updates the directory logs these errors.
        let dir = directory(&self.0).ok()?;
        let local = dir.authority().ok()?;
        let is_outdated = is_outdated(&dir, local.as_ref(), &state.platform.nodes).ok()?;
        let generation = local.map_or(0, |local| local.generation);
        Some(Directory { generation, is_outdated, removals: dir.removals().ok()? })
    }

    fn perform(&self, term: u64, _: Seal) -> BoxFuture<'static, Result<Installation, String>> {
        let master = self.0.clone();
        Box::pin(
            async move { seal_local(&master, term).await.map_err(|error| format!("{error:?}")) },
        )
    }

    fn publish(&self, _: u64, failure: Option<String>) {
        if let Some(error) = failure {
            tracing::warn!(%error, "cannot record the cluster's CA; retrying");
        }
    }
}

async fn seal_local(master: &Master, term: u64) -> Result<Installation, OperatorError> {
    let dir = directory(master)?;
    let local =
        dir.authority().map_err(unavailable)?.ok_or_else(|| unavailable("--node-dir has no CA"))?;
    let leader = own_leaf(&dir)?.node();
    Ok(Installation { authority: seal(master, term, &local).await?, leader })
}

/// Copies each committed CA into `--node-dir`, if that is set, whether or not this master leads. Dropping the handle stops it.
pub(crate) fn spawn_adoption(master: Arc<Master>) -> Option<AbortOnDropHandle<()>> {
    let dir = directory(&master).ok()?;
    Some(AbortOnDropHandle::new(tokio::spawn(async move {
        let (mut local, mut failures) = (None, 0);
        loop {
            failures = match follow(&master, &dir, &mut local).await {
                Ok(()) => 0,
                Err(error) if failures == SILENT_FAILURES => {
                    tracing::warn!(?error, "cannot maintain the cluster's CA; retrying");
                    failures + 1
                }
                Err(_) => failures.saturating_add(1),
            };
            let is_starting = failures == 0 && !state(&master).is_managed();
            tokio::time::sleep(if is_starting { FIRST_INTERVAL } else { INTERVAL }).await;
        }
    })))
}

/// Updates the directory if it is outdated. `local` caches its CA.
async fn follow(
    master: &Arc<Master>,
    dir: &NodeDir,
    local: &mut Option<Authority>,
) -> Result<(), OperatorError> {
    if local.is_none() {
        *local = dir.authority().map_err(unavailable)?;
    }
    let state = state(master);
    if is_outdated(dir, local.as_ref(), &state)? {
        *local = Some(adopt(master, dir, &state).await?);
    }
    store_removals(master, dir, &state).await
}

/// Adds the committed removals to those in the directory. A master that was removed can still be restored on its own host.
async fn store_removals(
    master: &Master,
    dir: &NodeDir,
    state: &State,
) -> Result<(), OperatorError> {
    let stored: Removals = dir.removals().map_err(unavailable)?;
    let mut all = state.removals_with(&stored, master.now());
    if !all.is_empty() {
        all.remove(&own_leaf(dir)?.key);
    }
    if all == stored {
        return Ok(());
    }
    let dir = dir.clone();
    let written = tokio::task::spawn_blocking(move || dir.set_removals(&all)).await;
    written.map_err(unavailable)?.map_err(unavailable)
}

/// Returns whether a directory with the CA `local` has yet to receive the committed CA.
fn is_outdated(
    dir: &NodeDir,
    local: Option<&Authority>,
    state: &State,
) -> Result<bool, OperatorError> {
    let Some(stored) = state.authority() else { return Ok(false) };
    let is_current = local.is_some_and(|local| {
        local.generation > stored.generation || *local.certificate == *stored.certificate
    });
    // A master that has just joined replays the earlier CAs.
    Ok(!is_current && stored.generation >= own_leaf(dir)?.generation)
}

fn own_leaf(dir: &NodeDir) -> Result<Leaf, OperatorError> {
    let leaf = Leaf::from_pem(&dir.certificate().map_err(unavailable)?);
    leaf.ok_or_else(|| unavailable("this master's certificate is malformed"))
}

/// Stores the current CA, and switches to certificates from it.
async fn adopt(
    master: &Arc<Master>,
    dir: &NodeDir,
    state: &State,
) -> Result<Authority, OperatorError> {
    let (authority, trusted) = (current(master, state)?, state.trusted());
    let (master, dir) = (master.clone(), dir.clone());
    let adoption = tokio::task::spawn_blocking(move || {
        dir.adopt(&authority, &trusted, &dir.subject()?, super::now(&master))?;
        master.access.security.reload_certificates();
        Ok::<_, pki::Error>(authority)
    });
    adoption.await.map_err(unavailable)?.map_err(unavailable)
}
