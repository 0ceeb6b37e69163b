//! Classifies incidents, conditions and actions by what they can explain, and gives each its span of time.

use event_log::incidents::Incident;

/// A symptom that begins within this time after a failure belongs to it.
pub(super) const GAP_MS: u64 = 30_000;
/// The same after planned work, which usually harms nothing.
const PLANNED_GAP_MS: u64 = 10_000;
/// Allows for the difference between the clocks of the masters and the agents.
pub(super) const SKEW_MS: u64 = 2000;

/// A kind of symptom. Of those that begin together, the lowest explains the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    /// A client stopped, killed or signalled a workload, or drained a host.
    Action,
    HostDown,
    HostFault,
    Network,
    Lost,
    Displaced,
    OutOfMemory,
    Failed,
    Exited,
    Throttled,
    Unhealthy,
    Skipped,
    Blocked,
    Deployment,
    Down,
    /// Some instances are missing, or work waits.
    Short,
    Requests,
    /// It keeps clients out, and has no cause in the cluster.
    Entrance,
    /// It only follows from failed or lost tasks.
    Outcome,
    /// It affects no running work, and explains nothing.
    Advisory,
}

impl Class {
    fn of(incident: &Incident) -> Self {
        match (incident.object.as_str(), incident.kind.as_str()) {
            _ if incident.is_action => Self::Action,
            ("host", "disconnected" | "unreachable")
            | (_, "agent-disconnected" | "agent-unreachable" | "agent-maintenance") => {
                Self::HostDown
            }
            (_, "disk-full" | "host-fault" | "agent-unhealthy" | "data-path-failing") => {
                Self::HostFault
            }
            (_, "link-failing" | "network-failing") => Self::Network,
            (_, "lost" | "disconnected") => Self::Lost,
            (_, "evacuated" | "preempted") => Self::Displaced,
            (_, "out-of-memory") => Self::OutOfMemory,
            (_, "failed") => Self::Failed,
            (_, "exited") => Self::Exited,
            (_, "throttled") => Self::Throttled,
            (_, "unhealthy" | "health-check") => Self::Unhealthy,
            (_, "skipped") => Self::Skipped,
            (_, "blocked") => Self::Blocked,
            (
                _,
                "deployment-failed" | "update-stalled" | "update-failed" | "update-rolled-back",
            ) => Self::Deployment,
            (_, "service-down") => Self::Down,
            (_, "service-degraded" | "service-crashing" | "waiting") => Self::Short,
            (_, "requests" | "requests-failing") => Self::Requests,
            (_, "certificate-expired" | "certificate-failing" | "proxy-failing") => Self::Entrance,
            (_, "job-failed" | "failed-over" | "failover-blocked") => Self::Outcome,
            _ => Self::Advisory,
        }
    }

    /// Returns how long after its first consequence the cluster may notice it.
    pub(super) fn lag_ms(self) -> u64 {
        match self {
            Self::HostDown
            | Self::HostFault
            | Self::Network
            | Self::Lost
            | Self::Unhealthy
            | Self::Down => 90_000,
            Self::OutOfMemory => 60_000,
            Self::Failed | Self::Exited | Self::Throttled | Self::Short | Self::Requests => 10_000,
            _ => SKEW_MS,
        }
    }

    /// Returns whether it is a failure of one task or one running host, unlike a state that follows from those.
    pub(super) fn is_fault(self) -> bool {
        matches!(self, Self::HostFault | Self::Lost)
            || (Self::OutOfMemory..=Self::Unhealthy).contains(&self)
    }

    /// Returns whether something else that the workload needs can be its cause.
    pub(super) fn is_indirect(self) -> bool {
        (Self::Exited..=Self::Requests).contains(&self)
    }

    /// Returns whether the workload's clients can notice it.
    pub(super) fn is_disruptive(self) -> bool {
        self <= Self::Unhealthy || matches!(self, Self::Down | Self::Requests)
    }
}

/// Where a symptom is listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// At this position of the report's incidents.
    Incident(usize),
    Condition,
    /// It is shown only if it leads to one of the others.
    Related,
}

#[derive(Clone, Debug)]
pub(super) struct Symptom {
    pub(super) incident: Incident,
    pub(super) source: Source,
    pub(super) class: Class,
    pub(super) start: u64,
    /// It explains what begins up to this time.
    pub(super) end: u64,
}

impl Symptom {
    pub(super) fn new(incident: Incident, source: Source) -> Self {
        let (class, start) = (Class::of(&incident), incident.first.max(incident.clues.onset));
        // The other conditions can stay open for days, during which unrelated things fail.
        let is_lasting = class <= Class::Network || matches!(class, Class::Down | Class::Entrance);
        let end = match class {
            Class::Action | Class::Displaced => incident.last.saturating_add(PLANNED_GAP_MS),
            _ if incident.clues.condition.is_some() && !is_lasting => start.saturating_add(GAP_MS),
            _ => incident.last.saturating_add(GAP_MS),
        };
        Self { incident, source, class, start, end }
    }

    /// Returns whether it is a condition that has not ended.
    pub(super) fn is_open(&self) -> bool {
        self.incident.clues.condition.as_ref().is_some_and(|condition| condition.is_open)
    }

    /// Returns whether instances are missing because a quota allows no more, which no other failure can explain.
    pub(super) fn is_quota_wait(&self) -> bool {
        matches!(self.class, Class::Down | Class::Short)
            && self.incident.cause.as_deref().is_some_and(|cause| {
                cause.contains("waiting for an agent") && cause.contains("the quota of role")
            })
    }

    /// Returns the hosts that its host cannot reach.
    pub(super) fn peers(&self) -> &[String] {
        self.incident.clues.condition.as_ref().map_or(&[], |condition| &condition.peers)
    }
}
