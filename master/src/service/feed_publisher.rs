//! Keeps the feed's table current while this master leads.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::feed::Published;
use super::feed_source::Source;
use super::master::Master;
use crate::quorum::leadership::LeaderStatus;

const INTERVAL_MAX: Duration = Duration::from_secs(1);
/// The minimum pause between updates, in which commits are coalesced.
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// The pause between checks in a cluster that publishes nothing.
const UNUSED_PAUSE: Duration = Duration::from_millis(100);
/// The pause after a leadership, or after an update that panicked.
const RESTART_PAUSE: Duration = Duration::from_millis(100);

fn sources(master: &Master) -> Vec<Box<dyn Source>> {
    vec![
        Box::new(super::network::source::NetworkSource::new(master)),
        Box::new(super::ingress::source::IngressSource::default()),
        Box::new(super::log_shipping::ShippingSource::default()),
        Box::new(super::usage::UsageSource::new(master)),
    ]
}

/// Publishes whenever this master leads. Dropping the handle stops it.
pub(crate) fn spawn(master: Arc<Master>) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            publish(&master, master.leadership.leading().await).await;
            master.feed.published.send_replace(Published::default());
            sleep(RESTART_PAUSE).await;
        }
    }))
}

async fn publish(master: &Arc<Master>, term: u64) {
    let (mut sources, mut applied) = (sources(master), master.committed.listen());
    while master.leadership.now() == LeaderStatus::Leading(term) {
        applied = applied.resubscribe();
        let (own, began) = (master.clone(), Instant::now());
        if is_due(master, term, &sources) {
            let updating = tokio::task::spawn_blocking(move || {
                update(&own, term, &mut sources);
                sources
            });
            let Ok(returned) = updating.await else { return };
            sources = returned;
            sleep(began.elapsed().clamp(PAUSE_MIN, INTERVAL_MAX)).await;
        } else {
            sleep(UNUSED_PAUSE).await;
        }
        tokio::select! {
            _ = applied.recv() => {}
            () = sleep(INTERVAL_MAX) => {}
        }
    }
}

/// Returns whether an update can change what is published.
fn is_due(master: &Master, term: u64, sources: &[Box<dyn Source>]) -> bool {
    let machines = master.committed.machines();
    master.feed.published.borrow().term != term || sources.iter().any(|it| it.is_used(&machines))
}

fn update(master: &Master, term: u64, sources: &mut [Box<dyn Source>]) {
    let (machines, before) = (master.committed.machines(), master.feed.published.borrow().clone());
    let mut table = before.table.clone();
    for source in sources {
        source.update(master, &machines, &mut table);
    }
    if before.term != term || table.changed_since(&before.table).next().is_some() {
        let index = machines.cluster.index;
        master.feed.published.send_replace(before.replaced(term, index, table));
    }
}
