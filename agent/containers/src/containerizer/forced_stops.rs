//! Tracks the containers that the agent has decided to kill: evicted ones, and those whose limits cannot be updated.

use std::collections::BTreeMap;

use agent_model::container_id;
use agent_model::exit::Limitation;
use futures::FutureExt;
use futures::future::{BoxFuture, pending};
use tokio::sync::watch;

/// The causes by container id.
#[derive(Debug, Default)]
pub(super) struct ForcedStops(watch::Sender<BTreeMap<String, Limitation>>);

impl ForcedStops {
    pub(super) fn add(&self, container_id: &str, why: Limitation) {
        self.0.send_modify(|all| drop(all.insert(container_id.to_owned(), why)));
    }

    pub(super) fn remove(&self, container_id: &str) {
        self.0.send_if_modified(|all| all.remove(container_id).is_some());
    }

    /// Returns whether the container or an ancestor is to be killed.
    pub(super) fn contains(&self, container_id: &str) -> bool {
        self.0.borrow().keys().any(|stopped| container_id::belongs(container_id, stopped))
    }

    /// Waits until the container or an ancestor is to be killed.
    pub(crate) fn watch(&self, container_id: &str) -> BoxFuture<'static, Limitation> {
        let (mut failed, id) = (self.0.subscribe(), container_id.to_owned());
        async move {
            let why = |all: &BTreeMap<String, Limitation>| {
                let found = all.iter().find(|(failed, _)| container_id::belongs(&id, failed));
                found.map(|(_, why)| why.clone())
            };
            let found = failed.wait_for(|all| why(all).is_some()).await;
            let found = found.ok().and_then(|all| why(&all));
            match found {
                Some(why) => why,
                // The agent is shutting down.
                None => pending().await,
            }
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use agent_model::exit::LimitedResource;

    use super::*;

    #[tokio::test]
    async fn nested_containers_inherit_a_failed_update() {
        let failed = ForcedStops::default();
        let mut watches = ["a", "a.b", "ab"].map(|id| failed.watch(id));
        assert!(watches.iter_mut().all(|watch| watch.now_or_never().is_none()));
        failed
            .add("a", Limitation { resource: LimitedResource::Unheld, message: "why".to_owned() });
        let found = watches.iter_mut().map(|watch| watch.now_or_never().is_some());
        assert_eq!(found.collect::<Vec<_>>(), [true, true, false]);
        failed.remove("a");
        assert!(failed.watch("a").now_or_never().is_none());
    }
}
