//! Sets up `--cluster-dns`.

use agent_config::Flags;
use agent_config::isolation::IsolatorKind;
use agent_containers::isolators::Resolver;
use agent_containers::isolators::registry::IsolationError;
use tokio::sync::watch;

/// Enables `filesystem/linux` if needed, because a container without a mount namespace sees the host's `resolv.conf`.
pub(super) fn require_mount_namespaces(config: &mut Flags) {
    if config.cluster_dns.cluster_dns.is_some() {
        config.isolation.require(IsolatorKind::FileSystem);
    }
}

/// Starts the containers' resolver, if the flags ask for one. The sender passes it the addresses of the masters.
pub(super) fn start(
    config: &Flags,
) -> Result<(Option<Resolver>, watch::Sender<Vec<String>>), IsolationError> {
    let flags = &config.cluster_dns;
    let is_listed = config.master.zookeeper().is_none();
    let (masters, known) =
        watch::channel(if is_listed { config.master.0.clone() } else { Vec::new() });
    let resolver = Resolver::start(flags, known).map_err(|error| IsolationError {
        what: "--cluster-dns".to_owned(),
        why: format!(
            "cannot listen on port 53 of {} (--cluster-dns-address): {error}",
            flags.address()
        ),
    })?;
    Ok((resolver, masters))
}
