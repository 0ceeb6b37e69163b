//! Runs an agent as a node: takes its certificate from `--node-dir`, and renews it.

use std::sync::Arc;

use agent_config::Flags;
use pki::NodeDir;
use pki::renewal::Renewal;
use protocol_server::security::{Security, Sources};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

/// Takes the certificates from `--node-dir`, if it is set. Executors have no CA, so they keep using plaintext.
pub(super) fn sources(config: &Flags, sources: Sources) -> Sources {
    let Some(dir) = config.node_dir.as_ref().map(NodeDir::new) else { return sources };
    sources.managed([dir.certificate_file(), dir.key_file(), dir.trusted_file()], true)
}

/// Starts the renewal, if `--node-dir` is set. Returns its handle, and the current masters.
pub(super) fn spawn(
    config: &Flags,
    security: Arc<Security>,
) -> Option<(AbortOnDropHandle<()>, watch::Receiver<Vec<String>>)> {
    let dir = NodeDir::new(config.node_dir.as_ref()?);
    let renewal = Renewal::new(dir, Arc::new(move || security.reload_certificates()));
    let masters = renewal.masters();
    Some((AbortOnDropHandle::new(tokio::spawn(renewal.run())), masters))
}
