//! Explains the waits of a deployment that its counts do not: an image pull, and a network that no host can join.

use std::collections::{BTreeMap, BTreeSet};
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
    /// Returns the time until the next examination.
    pub(super) fn remaining(&self) -> Duration {
        let earliest = self.starting.values().chain([&self.waiting_since]).flatten().min();
        earliest.map_or(Duration::MAX, |since| DELAY.saturating_sub(since.elapsed()))
    }

    /// Prints notes on slow starts. Returns the cause if waiting is useless.
    pub(super) async fn explain(
        &mut self,
        leader: &Leader,
        pending: &[ServiceSummary],
    ) -> Option<String> {
        let starting: BTreeSet<_> = pending
            .iter()
            .filter(|it| it.staged > 0 && it.image.is_some())
            .map(|it| &it.id)
            .collect();
        self.starting.retain(|id, since| since.is_none() || starting.contains(id));
        for ServiceSummary { id, staged, image, .. } in pending {
            let Some(image) = image.as_ref().filter(|_| *staged > 0) else { continue };
            let since = self.starting.entry(id.clone()).or_insert(Some(Instant::now()));
            if since.take_if(|it| it.elapsed() >= DELAY).is_some() {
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
