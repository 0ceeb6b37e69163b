//! Schedules the pings and heartbeats of an agent session. See `docs/internals/decisions/agents.md#liveness`.

use std::sync::LazyLock;
use std::time::Duration;

use protocol::rpc::KEEPALIVE_INTERVAL;
use tokio::time::{Instant, Interval, interval_at};

/// A session gets heartbeats if at most this many agents are connected when it opens.
pub(crate) const HEARTBEAT_AGENTS_MAX: usize = 1_000;
/// Each period has this many slots, and sessions in one slot share a wake-up.
const SLOTS: u32 = 64;

/// Returns a timer whose first tick is just under one period from now.
pub(crate) fn aligned_interval(period: Duration) -> Interval {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    let (origin, now) = (*ORIGIN, Instant::now());
    let late = (now - origin).as_nanos() % (period / SLOTS).as_nanos().max(1);
    interval_at(now + period - Duration::from_nanos(late as u64), period)
}

/// The heartbeat timer of a session, which may have none.
#[derive(Debug)]
pub(crate) struct Heartbeats(Option<Interval>);

impl Heartbeats {
    pub(crate) fn new(is_enabled: bool) -> Self {
        Self(is_enabled.then(|| aligned_interval(KEEPALIVE_INTERVAL)))
    }

    pub(crate) async fn tick(&mut self) -> Instant {
        match &mut self.0 {
            Some(interval) => interval.tick().await,
            None => std::future::pending().await,
        }
    }
}
