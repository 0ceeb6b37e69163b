//! Whether Apache Mesos agents and frameworks can discover this master during a takeover.
//!
//! They cannot while it stands by, or while it cannot publish itself in ZooKeeper. The leader then offers no Mesos agent,
//! and suspends their timeouts and those of frameworks.

use std::time::Duration;

use tokio::sync::watch;
use zookeeper::{Publication, Stance};

use crate::config::MigrationFlags;

/// The flags of a takeover, and the publisher's latest report. Clones share the report.
#[derive(Clone, Debug)]
pub(crate) struct Discovery {
    accepts_mesos_agents: bool,
    awaits_switch: bool,
    pub(crate) publication: watch::Sender<Publication>,
}

impl Default for Discovery {
    fn default() -> Self {
        let publication = watch::Sender::new(Publication::default());
        Self { accepts_mesos_agents: false, awaits_switch: false, publication }
    }
}

impl Discovery {
    pub(crate) fn new(flags: &MigrationFlags) -> Self {
        Self {
            accepts_mesos_agents: flags.accepts_mesos_agents(),
            awaits_switch: flags.await_switch,
            ..Self::default()
        }
    }

    /// Returns how the leader treats the masters of Mesos. A recorded switch takes precedence over `--await-switch`.
    pub(crate) fn stance(&self, state: &scheduler_core::State) -> Stance {
        match &state.takeover {
            _ if !self.accepts_mesos_agents => Stance::Shared,
            Some(takeover) if takeover.is_handed_back => Stance::Standby,
            Some(_) => Stance::Exclusive,
            None if self.awaits_switch => Stance::Standby,
            None => Stance::AfterOthers,
        }
    }

    /// Returns how long a master that accepts Mesos agents has been unable to publish itself.
    pub(crate) fn outage(&self) -> Option<Duration> {
        let since = self.publication.borrow().outage_since();
        since.filter(|_| self.accepts_mesos_agents).map(|it| it.elapsed())
    }

    pub(super) fn is_undiscoverable(&self, state: &scheduler_core::State) -> bool {
        self.stance(state) == Stance::Standby || self.outage().is_some()
    }
}
