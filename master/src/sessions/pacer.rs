//! Limits the CPU time that concurrent state requests take from a busy master.
//!
//! Even a cached response must be copied to its socket, so enough pollers can saturate any machine.
//! Neither a single request nor a master with little other work is ever delayed.

use std::time::{Duration, Instant};

/// The master is busy while it applies at least this many events per second.
const BUSY_EVENTS_PER_SECOND: f64 = 5000.0;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// The bandwidth of all paced responses together, per CPU.
const BYTES_PER_SECOND: f64 = 128e6;
/// Rendering gets one part in this many of the CPU time.
const RENDER_SHARE: u32 = 20;
/// Limits the delay that follows a request with a cold cache.
const RENDER_DELAY_MAX: Duration = Duration::from_secs(1);
/// Unused time that can be spent later. It spares small responses and absorbs timer granularity.
const BURST: Duration = Duration::from_millis(20);

/// A token bucket shared by all state responses.
#[derive(Debug)]
pub(crate) struct Pacer {
    cpus: u32,
    /// The time and the event number of the last sample.
    sample: (Instant, u64),
    is_busy: bool,
    /// The number of requests that are being rendered or sent.
    pub(crate) requests: usize,
    next: Instant,
}

impl Pacer {
    pub(crate) fn new(cpus: u32, now: Instant) -> Self {
        Self { cpus, sample: (now, u64::MAX), is_busy: false, requests: 0, next: now }
    }

    /// Updates the event rate from the number of the last applied event.
    pub(crate) fn observe(&mut self, now: Instant, events: u64) {
        let elapsed = now.duration_since(self.sample.0);
        if elapsed >= SAMPLE_INTERVAL {
            let rate = events.saturating_sub(self.sample.1) as f64 / elapsed.as_secs_f64();
            (self.is_busy, self.sample) = (rate >= BUSY_EVENTS_PER_SECOND, (now, events));
        }
    }

    /// Returns how long to wait before sending `bytes`.
    pub(crate) fn send(&mut self, now: Instant, bytes: usize) -> Duration {
        self.charge(now, Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND) / self.cpus)
    }

    /// Delays later sends in proportion to the time spent rendering.
    pub(crate) fn rendered(&mut self, now: Instant, elapsed: Duration) {
        self.charge(now, (elapsed * RENDER_SHARE / self.cpus).min(RENDER_DELAY_MAX));
    }

    fn charge(&mut self, now: Instant, cost: Duration) -> Duration {
        if !self.is_busy || self.requests < 2 {
            return Duration::ZERO;
        }
        self.next = self.next.max(now) + cost;
        self.next.duration_since(now + BURST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_concurrent_requests_to_a_busy_master_are_delayed() {
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        let delays = [second, second * 2].map(|it| it.saturating_sub(BURST));
        let unpaced = [Duration::ZERO; 2];
        for (events, requests, expected) in
            [(100, 20, unpaced), (50_000, 1, unpaced), (50_000, 2, delays)]
        {
            let mut pacer = Pacer { requests, ..Pacer::new(2, start) };
            let now = start + second * 2;
            pacer.observe(start + second, 0);
            pacer.observe(now, events);
            assert_eq!([(); 2].map(|()| pacer.send(now, 256_000_000)), expected);
            pacer.observe(now + second, events);
            assert_eq!(pacer.send(now + second, 256_000_000), Duration::ZERO);
        }
    }
}
