//! Lets the steps of a command share their reads, until the command sends its first change.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use routes::Endpoint;
use serde::Serialize;
use tokio::sync::OnceCell;

use super::leader::Leader;

type Responses = HashMap<String, Arc<OnceCell<Bytes>>>;

/// The successful responses of typed reads, by path and query. The default stores none.
#[derive(Clone, Debug, Default)]
pub(super) struct Cache(Arc<Mutex<Option<Responses>>>);

impl Cache {
    fn lock(&self) -> MutexGuard<'_, Option<Responses>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the cell of a response, which concurrent reads fill only once.
    pub(super) fn cell(&self, target: String) -> Arc<OnceCell<Bytes>> {
        self.lock()
            .as_mut()
            .map_or_default(|responses| responses.entry(target).or_default().clone())
    }
}

impl Leader {
    /// Returns a client that sends each typed read only once. It and its clones stop that at their first change.
    pub(crate) fn caching(&self) -> Self {
        let mut leader = self.clone();
        leader.cache = Cache(Arc::new(Mutex::new(Some(Responses::new()))));
        leader
    }

    pub(crate) fn is_caching(&self) -> bool {
        self.cache.lock().is_some()
    }

    /// Sends all further reads to the masters.
    pub(crate) fn stop_caching(&self) {
        self.cache.lock().take();
    }

    /// Stores the response to a read, which another response has included.
    pub(crate) fn preload<R: Serialize>(&self, read: &Endpoint<(), R>, response: &R) {
        if let Ok(body) = serde_json::to_vec(response) {
            let _ = self.cache.cell(read.request.target()).set(body.into());
        }
    }
}

#[cfg(test)]
mod tests {
    use routes::types::Volumes;

    use super::*;
    use crate::client::Address;

    #[tokio::test]
    async fn a_read_is_shared_until_the_first_change() {
        let refusing = tokio::net::TcpSocket::new_v4().expect("a socket");
        refusing.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
        let plain = Leader::among(&[Address::new(
            "127.0.0.1",
            refusing.local_addr().expect("an address").port(),
        )]);
        let (caching, volumes) =
            (plain.caching(), Volumes { has_level_8: true, ..Volumes::default() });
        for leader in [&plain, &caching] {
            leader.preload(&routes::VOLUMES, &volumes);
        }
        plain.call(routes::VOLUMES).await.expect_err("it is sent");
        assert_eq!(caching.call(routes::VOLUMES).await.expect("it is cached"), volumes);
        caching.clone().call(routes::DELETE_JOB.at("a")).await.expect_err("it is sent");
        caching.call(routes::VOLUMES).await.expect_err("it is sent");
    }
}
