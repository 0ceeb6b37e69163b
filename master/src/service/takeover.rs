//! The status of a takeover of Apache Mesos, and the clients that this master must not serve meanwhile.

use serde::Serialize;
use zookeeper::Stance;

use super::master::Master;
use crate::wire::convert::seconds;

const STANDBY: &str = "these masters stand by until `mesolith migrate --switch`";
const OUTAGE: &str = "the leader cannot publish itself in ZooKeeper";

/// The response of `/takeover`.
#[derive(Debug, Serialize)]
pub(crate) struct Status {
    /// `none`, `automatic`, `standby` or `switched`.
    pub(crate) state: &'static str,
    /// When the latest switch in either direction was recorded.
    since: Option<f64>,
    /// `none`, `unavailable`, `unpublished`, `behind` or `first`.
    pub(crate) zookeeper: &'static str,
    /// The masters of other clusters at the ZooKeeper path.
    pub(crate) other_masters: Vec<String>,
    /// Whether those masters should have been disabled.
    pub(crate) has_conflict: bool,
    authenticates_frameworks: bool,
}

pub(crate) fn stance(master: &Master) -> Stance {
    master.discovery.stance(&master.committed.machines().scheduler)
}

/// Returns why this master accepts no framework.
pub(crate) fn framework_obstacle(master: &Master) -> Option<&'static str> {
    (stance(master) == Stance::Standby).then_some(STANDBY)
}

/// Returns why this master serves no Mesos agent. An agent drops its master when its own ZooKeeper session expires, but
/// keeps responding to pings, so its session here must end before that.
pub(crate) fn agent_obstacle(master: &Master) -> Option<&'static str> {
    let tolerated = master.config.zookeeper.zk_session_timeout / 2;
    let has_outage = master.discovery.outage().is_some_and(|it| it >= tolerated);
    framework_obstacle(master).or(has_outage.then_some(OUTAGE))
}

/// Closes the streams of the frameworks and Mesos agents that have an obstacle.
pub(crate) fn disconnect_unserved(master: &Master) {
    if agent_obstacle(master).is_none() {
        return;
    }
    let state = master.committed.state();
    let agents = state.agents.values().filter(|it| it.description.is_apache_mesos());
    agents.filter_map(|it| it.session()).for_each(|it| master.streams.end(it));
    if framework_obstacle(master).is_some() {
        state
            .frameworks
            .values()
            .filter_map(|it| it.session())
            .for_each(|it| master.streams.end(it));
    }
}

/// Returns the status. Only a leader reads the entries in ZooKeeper.
pub(crate) fn status(master: &Master) -> Status {
    let (machines, stance) = (master.committed.machines(), stance(master));
    let publication = master.discovery.publication.borrow().clone();
    let zookeeper = if master.config.zookeeper.zk.is_none() {
        "none"
    } else if publication.outage_since().is_some() {
        "unavailable"
    } else if publication.is_first {
        "first"
    } else if publication.has_entry {
        "behind"
    } else {
        "unpublished"
    };
    let mut agents = machines.cluster.state.agents.values();
    let has_taken_over = match stance {
        Stance::Standby => false,
        Stance::AfterOthers => {
            publication.is_first || agents.any(|it| it.description.is_apache_mesos())
        }
        Stance::Shared | Stance::Exclusive => true,
    };
    Status {
        state: match stance {
            Stance::Shared => "none",
            Stance::AfterOthers => "automatic",
            Stance::Standby => "standby",
            Stance::Exclusive => "switched",
        },
        since: machines.scheduler.takeover.as_ref().map(|it| seconds(it.at)),
        zookeeper,
        has_conflict: has_taken_over && !publication.others.is_empty(),
        other_masters: publication.others,
        authenticates_frameworks: master.access.requires(crate::auth::Realm::Scheduler),
    }
}
