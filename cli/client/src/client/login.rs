//! Keeps the masters and the CA of a context current.

use contexts::Context;
use pki::api::Cluster;

use super::context::{self, REFRESH_TIMEOUT};
use super::leader::Leader;
use super::trust::OtherCluster;

/// Adds the cluster's current masters and CA to a context, which thereby outlives a lost master and a rotation.
pub(crate) async fn discover(context: &Context, leader: &Leader) -> anyhow::Result<Context> {
    let anonymous = |it: &Context| OtherCluster::of(&Context { token: None, ..it.clone() }, None);
    let Cluster { trusted, mut masters, .. } =
        anonymous(context)?.scope(leader.call(routes::AUTHORITY)).await?;
    masters.sort();
    let rotated = Context { ca: Some(trusted), ..context.clone() };
    // A proxy in front of the masters can have another CA.
    let is_usable = rotated == *context
        || anonymous(&rotated)?.scope(leader.call(routes::AUTHORITY)).await.is_ok();
    let mut next = if is_usable { rotated } else { context.clone() };
    // An address that the cluster has reported before, and no longer does, is that of a removed master.
    next.masters.retain(|it| masters.contains(it) || !context.discovered.contains(it));
    Ok(Context { discovered: masters, ..next })
}

/// Refreshes the context of a command that has reached a master. The next command tries again after a failure.
pub fn refresh_context() {
    let Some((name, context, master)) = context::refreshable() else { return };
    let refresh = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let leader = Leader::among(std::slice::from_ref(master));
        let found = runtime.block_on(async {
            tokio::time::timeout(REFRESH_TIMEOUT, discover(context, &leader)).await
        });
        runtime.shutdown_background();
        Some(found??)
            .filter(|it| it != context)
            .map_or(Ok(()), |it| context::store(name, context, it))
    };
    if let Err(error) = refresh() {
        tracing::debug!(%error, "cannot refresh the context");
    }
}
