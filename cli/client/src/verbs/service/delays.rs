//! Explains the waits of a deployment that its counts do not: an image pull, and a network that no host can join.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use routes::types::ServiceSummary;

use crate::client::Leader;
use crate::say::say;

/// How long a state lasts before it is examined, and the time between examinations.
const DELAY: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Delays {
    /// Since when each service has had instances that start, until that is explained.
    starting: BTreeMap<String, Option<Instant>>,
    waiting_since: Option<Instant>,
}

impl Delays {
    /// Prints notes on slow starts. Returns the cause if waiting is useless.
    pub(super) async fn explain(
        &mut self,
        leader: &Leader,
        pending: &[ServiceSummary],
    ) -> Option<String> {
        for ServiceSummary { id, staged, image, .. } in pending {
            let since = self.starting.entry(id.clone()).or_insert(Some(Instant::now()));
            if *staged == 0 {
                *since = since.map(|_| Instant::now());
            } else if let (Some(image), Some(_)) =
                (image, since.take_if(|it| it.elapsed() >= DELAY))
            {
                say(&format!(
                    "{id}: still starting; a host that lacks the image {image} pulls it first"
                ));
            }
        }
        let waiting = pending.iter().find(|it| it.waiting > 0);
        self.waiting_since = waiting.map(|_| self.waiting_since.unwrap_or_else(Instant::now));
        self.waiting_since.take_if(|it| it.elapsed() >= DELAY)?;
        let service = leader.call(routes::SERVICE.at(&waiting?.id)).await.ok()?;
        service.template.network.cluster()?;
        let hosts = leader.call(routes::NETWORK).await.ok()?.hosts;
        let have_failed =
            hosts.iter().all(|it| it.subnet.is_none() && !it.is_silent && !it.problems.is_empty());
        let host = hosts.first().filter(|_| have_failed)?;
        Some(format!(
            "no host can join the cluster network; {}: {}",
            host.name,
            host.problems.join("; ")
        ))
    }
}
