//! The recent measurements of one service, which keep a brief change of its load from changing its count.

use std::collections::VecDeque;

use super::measure::{Load, Need};

#[derive(Debug, Default)]
pub(super) struct History {
    /// The previous reading of the request counter, with its uptime.
    counter: Option<(u64, u64)>,
    previous: Option<Need>,
    /// The uptime since which every measurement was complete.
    complete_since_ms: Option<u64>,
    /// The measurements that no later one has reached, oldest first.
    peaks: VecDeque<(u64, Need)>,
}

/// What the measurements agree on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trend {
    /// The lower of the last two.
    pub(super) sustained: Need,
    /// The instances that sufficed for both, if they were complete.
    pub(super) sufficient: Option<u32>,
    /// The highest of the whole delay for scaling down, if all were complete.
    pub(super) peak: Option<Need>,
}

impl History {
    /// Returns the requests per second since the previous reading.
    pub(super) fn request_load(&mut self, uptime_ms: u64, counter: u64, is_complete: bool) -> Load {
        let rate = self.counter.replace((uptime_ms, counter)).and_then(|(earlier_ms, earlier)| {
            counter
                .checked_sub(earlier)?
                .saturating_mul(1_000_000)
                .checked_div(uptime_ms.saturating_sub(earlier_ms))
        });
        rate.map_or_else(Load::default, |total| Load { total, is_complete })
    }

    /// Adds a measurement. The first one shows no trend.
    pub(super) fn add(&mut self, uptime_ms: u64, need: Need, delay_ms: u64) -> Option<Trend> {
        self.complete_since_ms =
            need.is_complete.then(|| self.complete_since_ms.unwrap_or(uptime_ms));
        self.peaks.retain(|(at_ms, peak)| {
            peak.instances > need.instances && uptime_ms.saturating_sub(*at_ms) <= delay_ms
        });
        self.peaks.push_back((uptime_ms, need));
        let previous = self.previous.replace(need)?;
        let is_covered = self
            .complete_since_ms
            .is_some_and(|since_ms| uptime_ms.saturating_sub(since_ms) >= delay_ms);
        Some(Trend {
            sustained: if previous.instances < need.instances { previous } else { need },
            sufficient: (previous.is_complete && need.is_complete)
                .then_some(previous.instances.max(need.instances)),
            peak: self.peaks.front().filter(|_| is_covered).map(|(_, peak)| *peak),
        })
    }
}
