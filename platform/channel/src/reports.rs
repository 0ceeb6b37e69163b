//! What an agent reports about its current state.

use std::time::Duration;

/// The maximum size of one encoded report.
pub(crate) const REPORT_BYTES_MAX: usize = 1 << 20;

/// Selects one kind of report, as in `|all| &all.network`.
pub type Select<T> = fn(&Reports) -> &Option<T>;

macro_rules! reports {
    ($($(#[$doc:meta])* $name:ident: $kind:ty,)*) => {
        /// An agent's latest report of each kind. In a message, only those that have changed are set.
        #[derive(Clone, Debug, Default, PartialEq)]
        pub struct Reports {
            $($(#[$doc])* pub $name: Option<$kind>,)*
        }

        impl Reports {
            /// Replaces the reports that are set in `newer`.
            pub fn merge(&mut self, newer: Self) {
                $(self.$name = newer.$name.or(self.$name.take());)*
            }

            /// Returns the reports that differ from those in `sent`.
            #[must_use]
            pub fn changed_since(&self, sent: &Self) -> Self {
                Self { $($name: self.$name.as_ref().filter(|_| self.$name != sent.$name).cloned(),)* }
            }
        }
    };
}

reports! {
    /// The agent's part of the cluster network.
    network: network::model::Status,
    /// The results of connection tests.
    findings: network::model::Findings,
    /// The broken links to other hosts.
    links: network::links::Report,
    /// The state and the traffic of the agent's proxies.
    ingress: ingress::report::Report,
    /// The status of each order about volumes.
    volumes: backup::orders::Report,
    /// The leases that the agent holds or renews.
    leases: task_lease::Report,
    /// The copies of volumes that the agent has set aside.
    kept: backup::kept::Report,
    /// The memory that each namespace uses.
    memory: task_usage::Report,
    /// The disk space that each namespace uses.
    disk: task_usage::Report,
    /// Why logs cannot be shipped. It is empty while they can.
    log_shipping: String,
    /// What each instance of a service uses.
    load: task_usage::load::Load,
    /// What services use above their reservations.
    excesses: task_usage::load::Excesses,
    /// Why the host is short of memory, if no eviction can end that. It is empty otherwise.
    memory_shortage: String,
    /// Why the host is short of disk space, or will be soon. It is empty otherwise.
    disk_shortage: String,
    /// What the agent observes of its host.
    host: host_record::Record,
    /// A recent reading of the agent's clock.
    clock: Clock,
}

/// A reading of an agent's clock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Clock {
    /// Milliseconds since the epoch.
    pub wall_ms: u64,
    /// The leader's clock when the reading arrived. It is not sent.
    pub received_ms: Option<u64>,
}

impl Clock {
    /// The interval between readings. An agent that reconnects repeats its latest, which can be this old.
    pub const INTERVAL: Duration = Duration::from_mins(1);
    const TOLERANCE_MS: u64 = 300_000;

    /// Describes the difference from the leader's clock, if it is far off.
    pub fn fault(&self) -> Option<String> {
        let received_ms = self.received_ms?;
        let side = if self.wall_ms < received_ms { "behind" } else { "ahead of" };
        (self.wall_ms.abs_diff(received_ms) > Self::TOLERANCE_MS).then(|| {
            format!(
                "its clock is more than five minutes {side} the leader's; synchronize it with NTP"
            )
        })
    }
}

/// Returns whether a report of this size may be sent, and logs a warning if not.
pub(crate) fn fits(kind: &str, bytes: usize) -> bool {
    if bytes > REPORT_BYTES_MAX {
        tracing::warn!(kind, "cannot send a report: it exceeds {REPORT_BYTES_MAX} bytes");
    }
    bytes <= REPORT_BYTES_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clock_that_is_far_off_is_a_fault() {
        let fault = |minutes: u64| {
            Clock { wall_ms: minutes * 60_000, received_ms: Some(600 * 60_000) }.fault()
        };
        assert!(fault(480).is_some_and(|cause| cause.contains("behind")));
        assert!(fault(606).is_some_and(|cause| cause.contains("ahead")));
        assert_eq!([fault(596), fault(604)], [None, None]);
    }
}
