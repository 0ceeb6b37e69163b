//! Runs a master as a node: renews its certificate, and asks the leader to add it to the quorum.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use pki::NodeDir;
use pki::renewal::Renewal;
use protocol::quorum::ChangeRequest;
use protocol::quorum::change_request::Kind;
use protocol::rpc::{self, ConnectOptions};
use protocol_server::security::{Security, Sources};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use crate::auth::Access;
use crate::config::Flags;
use crate::quorum::rpc::JoinState;

const JOIN_INTERVAL: Duration = Duration::from_secs(1);
const PREALLOCATION_INTERVAL: Duration = Duration::from_secs(2);

/// Takes the certificates from `--node-dir`, if it is set.
pub(super) fn sources(config: &Flags, sources: Sources) -> Sources {
    let Some(dir) = config.options.node_dir.as_ref().map(NodeDir::new) else { return sources };
    let files = [dir.certificate_file(), dir.key_file(), dir.trusted_file()];
    sources.managed(files, config.options.accept_unmanaged_agents)
}

/// Requires authentication everywhere, if `--node-dir` is set.
pub(super) fn access(config: &Flags, access: Access) -> Access {
    match config.options.node_dir {
        Some(_) => access.with_certificates(config.options.accept_unmanaged_agents),
        None => access,
    }
}

/// Starts the tasks of a node, if `--node-dir` is set. Dropping the handle stops them.
pub(super) fn spawn(
    config: &Flags,
    security: Arc<Security>,
    is_rejected: Arc<AtomicBool>,
    join_state: watch::Receiver<JoinState>,
) -> Option<AbortOnDropHandle<()>> {
    let dir = NodeDir::new(config.options.node_dir.as_ref()?);
    let (own, joins, options) = (config.address(), config.join, security.connect_options());
    let renewal = Renewal::new(dir, Arc::new(move || security.reload_certificates()))
        .reporting_to(is_rejected);
    let (masters, journal_dir) = (renewal.masters(), config.work_dir.clone());
    Some(AbortOnDropHandle::new(tokio::spawn(async move {
        let joining = async {
            if joins {
                join_quorum((&own, &options), &masters, &join_state).await;
            }
        };
        tokio::join!(Box::pin(renewal.run()), Box::pin(joining), reserve_disk(journal_dir));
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
            match add(own, &address, options).await {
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

async fn add(own: &str, master: &str, options: &ConnectOptions) -> Result<(), String> {
    let channel = rpc::channel(master, options).map_err(|error| error.to_string())?;
    let request = ChangeRequest { kind: Kind::Add.into(), address: own.to_owned(), node_id: 0 };
    rpc::quorum_client(channel)
        .change(request)
        .await
        .map(drop)
        .map_err(|status| status.message().to_owned())
}
