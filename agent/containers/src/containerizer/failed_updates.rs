//! Tracks containers whose resource update failed. They are killed, because their limits cannot be enforced.

use std::collections::BTreeMap;

use agent_model::container_id;
use agent_model::exit::{Limitation, LimitedResource};
use futures::FutureExt;
use futures::future::{BoxFuture, pending};
use tokio::sync::watch;

/// The errors by container id.
#[derive(Debug, Default)]
pub(super) struct FailedUpdates(watch::Sender<BTreeMap<String, String>>);

impl FailedUpdates {
    pub(super) fn add(&self, container_id: &str, why: String) {
        self.0.send_modify(|all| drop(all.insert(container_id.to_owned(), why)));
    }

    pub(super) fn remove(&self, container_id: &str) {
        self.0.send_if_modified(|all| all.remove(container_id).is_some());
    }

    /// Waits until an update of the container or of an ancestor has failed.
    pub(crate) fn watch(&self, container_id: &str) -> BoxFuture<'static, Limitation> {
        let (mut failed, id) = (self.0.subscribe(), container_id.to_owned());
        async move {
            let why = |all: &BTreeMap<String, String>| {
                let found = all.iter().find(|(failed, _)| container_id::belongs(&id, failed));
                found.map(|(_, why)| why.clone())
            };
            let found = failed.wait_for(|all| why(all).is_some()).await;
            let found = found.ok().and_then(|all| why(&all));
            match found {
                Some(why) => Limitation {
                    resource: LimitedResource::Unheld,
                    message: format!("Failed to update resources for container: {why}"),
                },
                // The agent is shutting down.
                None => pending().await,
            }
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn nested_containers_inherit_a_failed_update() {
        let failed = FailedUpdates::default();
        let mut watches = ["a", "a.b", "ab"].map(|id| failed.watch(id));
        assert!(watches.iter_mut().all(|watch| watch.now_or_never().is_none()));
        failed.add("a", "why".to_owned());
        let found = watches.iter_mut().map(|watch| watch.now_or_never().is_some());
        assert_eq!(found.collect::<Vec<_>>(), [true, true, false]);
        failed.remove("a");
        assert!(failed.watch("a").now_or_never().is_none());
    }
}
