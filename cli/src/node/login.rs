//! Calls the masters as the first administrator, with the certificate that every master's host has.

use anyhow::ensure;
use pki::Role;

use super::host::Host;
use crate::client::{Address, Leader, OtherCluster};

/// Runs requests with the administrator's certificate.
pub(crate) async fn as_administrator<T>(
    host: &Host,
    requests: impl AsyncFnOnce(&Leader) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    ensure!(
        host.profile.node.role == Role::Master,
        "this host runs no master; use a master's host"
    );
    let (dir, certificate) = (host.dir(), host.dir().administrator_file());
    let cluster =
        OtherCluster::load(Some(&dir.trusted_file()), Some((&certificate, &certificate)), None)?;
    let masters =
        dir.masters()?.iter().map(|it| it.parse()).collect::<Result<Vec<Address>, _>>()?;
    cluster.scope(requests(&Leader::among(&masters))).await
}
