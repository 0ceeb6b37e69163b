//! What an agent reports about its current state.

use crate::clock::Clock;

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
    /// A reading of the agent's clock, taken when it is sent.
    clock: Clock,
}

/// Returns whether a report of this size may be sent, and logs a warning if not.
pub(crate) fn fits(kind: &str, bytes: usize) -> bool {
    if bytes > REPORT_BYTES_MAX {
        tracing::warn!(kind, "cannot send a report: it exceeds {REPORT_BYTES_MAX} bytes");
    }
    bytes <= REPORT_BYTES_MAX
}
