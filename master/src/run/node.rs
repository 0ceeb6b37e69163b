//! Runs a master as a node: renews its certificate, and keeps it in the quorum.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use pki::NodeDir;
use pki::renewal::Renewal;
use platform_state::nodes::Removals;
use protocol::rpc::ConnectOptions;
use protocol_server::security::{Security, Sources};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use crate::auth::Access;
use crate::config::Flags;
use crate::quorum::relocation::{Relocations, announce};
use crate::quorum::rpc::JoinState;

const JOIN_INTERVAL: Duration = Duration::from_secs(1);
const PREALLOCATION_INTERVAL: Duration = Duration::from_secs(2);

/// Takes the certificates from `--node-dir`, if it is set.
pub(super) fn sources(config: &Flags, sources: Sources) -> Sources {
    let Some(dir) = config.node_dir.as_ref().map(NodeDir::new) else { return sources };
    let files = [dir.certificate_file(), dir.key_file(), dir.trusted_file()];
    sources.managed(files, config.accept_unmanaged_agents)
}

/// Requires authentication everywhere, if `--node-dir` is set.
pub(super) fn access(config: &Flags, access: Access) -> Access {
    match config.node_dir {
        Some(_) => access.with_certificates(config.accept_unmanaged_agents),
        None => access,
    }
}

/// Reads the removed nodes from `--node-dir`, if it is set.
pub(super) fn removals(config: &Flags) -> Result<Removals, pki::Error> {
    config.node_dir.as_ref().map_or_else(|| Ok(Removals::new()), |dir| NodeDir::new(dir).removals())
}

/// Starts the tasks of a node, if `--node-dir` is set. Dropping the handle stops them.
pub(super) fn spawn(
    config: &Flags,
    security: Arc<Security>,
    is_rejected: Arc<AtomicBool>,
    join_state: watch::Receiver<JoinState>,
    relocations: Relocations,
) -> Option<AbortOnDropHandle<()>> {
    let dir = NodeDir::new(config.node_dir.as_ref()?);
    let (own, joins, options) = (config.address(), config.join, security.connect_options());
    let renewal = Renewal::new(dir, Arc::new(move || security.reload_certificates()))
        .reporting_to(is_rejected);
    let (masters, journal_dir) = (renewal.masters(), config.work_dir.clone());
    let can_relocate = can_relocate(config);
    Some(AbortOnDropHandle::new(tokio::spawn(async move {
        let joining = async {
            if joins {
                join_quorum((&own, &options), &masters, &join_state).await;
            }
        };
        let relocating = relocate(
            (can_relocate.then_some(own.as_str()), &options),
            &masters,
            &join_state,
            &relocations,
        );
        tokio::join!(
            Box::pin(renewal.run()),
            Box::pin(joining),
            Box::pin(relocating),
            reserve_disk(journal_dir)
        );
    })))
}

/// Keeps disk space reserved for the journal, which shares its disk with tasks. Never completes.
async fn reserve_disk(journal_dir: std::path::PathBuf) {
    loop {
        tokio::time::sleep(PREALLOCATION_INTERVAL).await;
        let dir = journal_dir.clone();
        if let Ok(Err(error)) =
            tokio::task::spawn_blocking(move || journal::preallocate(&dir)).await
        {
            tracing::debug!(%error, "cannot reserve disk space for the journal");
        }
    }
}

/// Asks to be added whenever this master has no quorum, or is only a learner. Never completes.
async fn join_quorum(
    (own, options): (&str, &ConnectOptions),
    masters: &watch::Receiver<Vec<String>>,
    join_state: &watch::Receiver<JoinState>,
) {
    let mut logged = Vec::new();
    loop {
        let is_outside = match &*join_state.borrow() {
            JoinState::Open(journal) => {
                let status = journal.status();
                status.members.iter().any(|it| it.node == status.node && !it.voter)
            }
            JoinState::Waiting(_) | JoinState::Invited(..) => true,
        };
        let others: Vec<String> =
            masters.borrow().iter().filter(|it| is_outside && *it != own).cloned().collect();
        let mut causes = Vec::new();
        for address in others {
            match announce(own, false, &address, options).await {
                Ok(()) => {
                    causes.clear();
                    break;
                }
                Err(cause) => causes.push(format!("{address}: {cause}")),
            }
        }
        if !causes.is_empty() && causes != logged {
            tracing::warn!(?causes, "cannot join the quorum yet; retrying");
        }
        logged = causes;
        tokio::time::sleep(JOIN_INTERVAL).await;
    }
}

/// Returns whether this master advertises the address in its certificate, which the quorum then follows.
pub(super) fn can_relocate(config: &Flags) -> bool {
    let node = config.node_dir.as_ref().and_then(|it| NodeDir::new(it).subject().ok());
    node.is_some_and(|it| config.address().parse::<SocketAddr>().is_ok_and(|own| own.ip() == it.ip))
}

/// Announces this master to all others while the quorum has another IP address for it. Never completes.
async fn relocate(
    (own, options): (Option<&str>, &ConnectOptions),
    masters: &watch::Receiver<Vec<String>>,
    join_state: &watch::Receiver<JoinState>,
    relocations: &Relocations,
) {
    let mut logged = Vec::new();
    loop {
        tokio::time::sleep(JOIN_INTERVAL).await;
        let JoinState::Open(journal) = join_state.borrow().clone() else { continue };
        let status = journal.status();
        relocations.update(&status.members);
        let recorded =
            status.members.iter().find(|it| it.node == status.node).map(|it| &it.address);
        let Some(own) = own
            .filter(|own| recorded.is_some_and(|it| it != own && it.parse::<SocketAddr>().is_ok()))
        else {
            continue;
        };
        let mut all: BTreeSet<String> = masters.borrow().iter().cloned().collect();
        all.insert(own.to_owned());
        let results = all.iter().map(|it| async move {
            announce(own, true, it, options).await.map_err(|cause| format!("{it}: {cause}"))
        });
        let causes: Vec<String> =
            futures::future::join_all(results).await.into_iter().filter_map(Result::err).collect();
        if !causes.is_empty() && causes != logged {
            tracing::warn!(
                ?causes,
                "cannot announce this master's new address; if the others have moved too, run `mesolith join --masters`"
            );
        }
        logged = causes;
    }
}
