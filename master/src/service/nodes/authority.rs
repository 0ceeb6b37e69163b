//! Keeps the CA in the journal and its copy in this master's `--node-dir` in step, and completes rotations.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use pki::{Authority, Leaf, NodeDir};
use platform_state::nodes::{self, Command, KEY_CONTEXT, State};
use tokio_util::task::AbortOnDropHandle;

use super::{decide, state, unavailable};
use crate::leader::Caller;
use crate::quorum::leadership::LeaderStatus;
use crate::service::keys;
use crate::service::master::Master;
use crate::service::operator::OperatorError;

const INTERVAL: Duration = Duration::from_millis(500);
/// The interval until the cluster has a CA, which `init` waits for.
const FIRST_INTERVAL: Duration = Duration::from_millis(20);
/// The number of consecutive failures after which one is logged. A new master lacks the keyring for a moment.
const SILENT_FAILURES: u32 = 20;

fn directory(master: &Master) -> Result<NodeDir, OperatorError> {
    let missing = || {
        OperatorError::Invalid(
            "this master has no --node-dir, so it does not manage certificates; see `mesolith init --help`".to_owned(),
        )
    };
    master.config.options.node_dir.as_ref().map(NodeDir::new).ok_or_else(missing)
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

/// Starts the maintenance, if this master has `--node-dir`. Dropping the handle stops it.
pub(crate) fn spawn(master: Arc<Master>) -> Option<AbortOnDropHandle<()>> {
    let dir = directory(&master).ok()?;
    Some(AbortOnDropHandle::new(tokio::spawn(async move {
        let (mut local, mut failures) = (None, 0);
        loop {
            failures = match maintain(&master, &dir, &mut local).await {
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

/// Performs one step. `local` caches the CA of the directory.
async fn maintain(
    master: &Arc<Master>,
    dir: &NodeDir,
    local: &mut Option<Authority>,
) -> Result<(), OperatorError> {
    if local.is_none() {
        *local = dir.authority().map_err(unavailable)?;
    }
    let term = match master.leadership.now() {
        LeaderStatus::Leading(term) => Some(term),
        _ => None,
    };
    let state = state(master);
    let generation = state.authority().map_or(0, |it| it.generation);
    if let Some(local) = local.as_ref().filter(|it| it.generation > generation) {
        // The cluster is new, or was restored from before a rotation. A follower is only behind.
        let Some(term) = term else { return Ok(()) };
        let authority = seal(master, term, local).await?;
        decide(master, term, Caller::default(), Command::InstallAuthority { authority }).await?;
        let Some((name, node)) = own_leaf(dir)?.node() else { return Ok(()) };
        return decide(master, term, Caller::default(), Command::RecordCertificate { name, node })
            .await;
    }
    let Some(stored) = state.authority() else { return Ok(()) };
    let is_current = local.as_ref().is_some_and(|it| *it.certificate == *stored.certificate);
    // A master that has just joined replays the earlier CAs.
    if !is_current && generation >= own_leaf(dir)?.generation {
        *local = Some(adopt(master, dir, &state).await?);
    }
    match term {
        Some(term) if state.can_retire(master.now()) => {
            decide(master, term, Caller::default(), Command::RetireAuthorities {}).await
        }
        _ => Ok(()),
    }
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
