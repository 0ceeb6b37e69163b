//! The one list of the kinds of problems. The reasons of waits, conditions, notifications and `mesolith why` are views of it.
//!
//! The journal stores a code as text, so a new one needs no feature level.

use std::sync::Arc;

use crate::webhooks::{Severity, plain_name};

/// A kind of problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Code {
    pub name: &'static str,
    /// The kind of object that has it. Empty for an event that several kinds can have.
    pub kind: &'static str,
    pub audience: Audience,
    pub source: Source,
    pub severity: Severity,
    pub notice: Notice,
}

/// How webhooks learn of a problem. In a title, `{}` stands for the object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notice {
    /// It is an outage unless it is planned, and shares the notification of related problems.
    Outage(&'static str),
    /// A protection is missing. It has its own notification, which nothing excuses or absorbs.
    Risk(&'static str),
    /// The event that causes it has a notification of its own kind.
    OfEvent,
    /// The service, job or host has a condition if it lasts.
    IfLasting,
    /// An operator has requested it.
    Requested,
}

/// The principals that may view a condition, besides administrators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    Everyone,
    /// Those that may view the service or job that owns it.
    Viewers,
    /// The members of its owner's namespace. A condition without an owner has none.
    Members,
}

/// Where the leader finds a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The committed state.
    State,
    /// The latest report of an agent or a master.
    Report,
    /// Observations that a new leader needs some time to collect again.
    Collected,
    /// The history of the journal or of the agents. It is no condition.
    History,
    /// The present plan of a service or job, which waits for it. It is no condition, but can be the reason of one.
    Plan,
}

macro_rules! codes {
    ($($constant:ident = $name:literal, $kind:literal, $audience:ident, $source:ident, $severity:ident,
        $notice:ident $(($title:literal))?;)*) => {
        impl Code {
            $(pub const $constant: Self = Self {
                name: $name,
                kind: $kind,
                audience: Audience::$audience,
                source: Source::$source,
                severity: Severity::$severity,
                notice: Notice::$notice $(($title))?,
            };)*

            /// All codes of this release. Of one object's problems that begin together, the first in this list is shown first.
            pub const ALL: &[Self] = &[$(Self::$constant),*];
        }
    };
}

codes! {
    DISCONNECTED = "disconnected", "", Everyone, History, Critical, IfLasting;
    UNREACHABLE = "unreachable", "host", Everyone, History, Critical, IfLasting;
    AGENT_DISCONNECTED = "agent-disconnected", "host", Everyone, State, Critical, Outage("Host {} is out of contact");
    AGENT_UNREACHABLE = "agent-unreachable", "host", Everyone, State, Critical, Outage("Host {} is out of contact");
    AGENT_MAINTENANCE = "agent-maintenance", "host", Everyone, State, Warning, Requested;
    DISK_FULL = "disk-full", "host", Everyone, History, Critical, IfLasting;
    HOST_FAULT = "host-fault", "host", Everyone, History, Critical, IfLasting;
    AGENT_UNHEALTHY = "agent-unhealthy", "host", Everyone, State, Critical, Outage("Host {} cannot run tasks");
    DATA_PATH_FAILING = "data-path-failing", "host", Members, Report, Warning, Outage("A data path of host {} is failing");
    LINK_FAILING = "link-failing", "host", Members, Report, Critical, Outage("Host {} cannot reach other hosts");
    NETWORK_FAILING = "network-failing", "host", Members, Report, Warning, Outage("The cluster network on host {} is failing");
    PROXY_FAILING = "proxy-failing", "host", Everyone, Report, Critical, Outage("The ingress on host {} is failing");
    MEMORY_LOW = "memory-low", "host", Everyone, Report, Warning, Outage("Host {} is short of memory");
    DISK_LOW = "disk-low", "host", Everyone, Report, Warning, Outage("Host {} is short of disk space");
    HOST_SHRUNK = "host-shrunk", "host", Everyone, Report, Warning, Outage("Host {} has lost resources");
    CLOCK_WRONG = "clock-wrong", "host", Everyone, Report, Warning, Outage("The clock of host {} is wrong");
    NODE_CLONED = "node-cloned", "host", Members, Collected, Warning, Outage("Another machine uses the key of host {}");
    LOG_SHIPPING_FAILING = "log-shipping-failing", "host", Members, Report, Warning, Outage("Host {} cannot ship logs");
    RESTIC_UNSUITABLE = "restic-unsuitable", "host", Members, Report, Warning, Risk("Host {} cannot take backups");
    VOLUME_CONFLICT = "volume-conflict", "host", Members, Report, Warning, Risk("Host {} has a conflicting copy of a volume");

    MASTER_UNREACHABLE = "master-unreachable", "master", Everyone, Report, Warning, Outage("Master {} is unreachable");
    VOTER_BEHIND = "voter-behind", "master", Everyone, Report, Warning, Outage("Master {} is behind");
    FAILOVER = "failover", "cluster", Everyone, History, Warning, IfLasting;
    MASTERS_CONFLICTING = "masters-conflicting", "cluster", Everyone, Report, Critical, Outage("Masters of another cluster are registered");
    NETWORK_UNENCRYPTED = "network-unencrypted", "cluster", Members, Report, Warning, Risk("The cluster network is not encrypted");
    RESTORE_UNCONFIRMED = "restore-unconfirmed", "cluster", Everyone, State, Warning, Risk("The restore of the masters is not confirmed");

    LOST = "lost", "", Viewers, History, Critical, IfLasting;
    OUT_OF_MEMORY = "out-of-memory", "", Viewers, History, Critical, IfLasting;
    FAILED = "failed", "", Viewers, History, Critical, IfLasting;
    EXITED = "exited", "", Viewers, History, Critical, IfLasting;
    THROTTLED = "throttled", "", Viewers, History, Warning, IfLasting;
    UNHEALTHY = "unhealthy", "", Viewers, History, Critical, IfLasting;
    HEALTH_CHECK = "health-check", "service", Viewers, History, Critical, IfLasting;
    EVACUATED = "evacuated", "", Viewers, History, Warning, IfLasting;
    PREEMPTED = "preempted", "", Viewers, History, Warning, IfLasting;
    SKIPPED = "skipped", "job", Viewers, History, Warning, OfEvent;
    BLOCKED = "blocked", "job", Viewers, History, Critical, OfEvent;
    DEPLOYMENT_FAILED = "deployment-failed", "service", Viewers, History, Critical, OfEvent;
    UPDATE_FAILED = "update-failed", "service", Viewers, State, Warning, OfEvent;
    UPDATE_ROLLED_BACK = "update-rolled-back", "service", Viewers, State, Warning, OfEvent;
    UPDATE_STALLED = "update-stalled", "service", Viewers, State, Warning, Requested;
    SERVICE_DOWN = "service-down", "service", Viewers, State, Critical, Outage("Service {} is down");
    SERVICE_CRASHING = "service-crashing", "service", Viewers, State, Critical, Outage("Service {} keeps crashing");
    SERVICE_DEGRADED = "service-degraded", "service", Viewers, State, Warning, Outage("Service {} lacks instances");
    JOB_FAILED = "job-failed", "job", Viewers, State, Warning, Outage("Job {} is failing");
    JOB_STUCK = "job-stuck", "job", Viewers, State, Warning, Outage("Job {} cannot start");
    FRAMEWORK_DISCONNECTED = "framework-disconnected", "framework", Members, State, Warning, Outage("{} has no scheduler");
    FRAMEWORK_FAILING = "framework-failing", "framework", Members, State, Warning, Outage("The tasks of {} keep failing");
    WAITING = "waiting", "", Viewers, History, Warning, IfLasting;
    LOGINS_INVALID = "logins-invalid", "service", Viewers, Collected, Critical, Outage("The logins of service {} are invalid");
    REQUESTS = "requests", "service", Viewers, History, Critical, IfLasting;
    REQUESTS_FAILING = "requests-failing", "service", Viewers, Collected, Critical, Outage("Requests to service {} are failing");
    SCALING_LIMITED = "scaling-limited", "service", Viewers, State, Warning, Outage("Service {} cannot scale");
    STOP_BLOCKED = "stop-blocked", "service", Viewers, State, Warning, Risk("A planned stop of {} is blocked");
    MEMBERS_COLOCATED = "members-colocated", "service", Viewers, State, Warning, Risk("The member set of {} depends on one host");
    FAILED_OVER = "failed-over", "service", Viewers, State, Warning, OfEvent;
    FAILOVER_BLOCKED = "failover-blocked", "service", Viewers, State, Warning, Risk("Service {} cannot fail over");

    CERTIFICATE_EXPIRED = "certificate-expired", "certificate", Viewers, State, Critical, Outage("The certificate of {} has expired");
    CERTIFICATE_FAILING = "certificate-failing", "certificate", Viewers, State, Warning,
        Outage("The order of a certificate for {} has failed");
    CERTIFICATE_EXPIRING = "certificate-expiring", "certificate", Viewers, State, Warning, Risk("The certificate of {} expires soon");
    ROLLBACK_INCOMPLETE = "rollback-incomplete", "group", Members, State, Critical, Outage("The rollback of {} is incomplete");
    BACKUPS_OFF = "backups-off", "group", Members, State, Warning, Risk("Data of {} has no backups");
    BACKUP_OVERDUE = "backup-overdue", "backup", Members, State, Warning, Outage("The backup of {} is overdue");
    DRILL_FAILED = "drill-failed", "backup", Members, State, Warning, Risk("The backup of {} cannot be restored");
    IMAGE_UNAVAILABLE = "image-unavailable", "image", Members, Collected, Warning, Outage("Image {} is unavailable");
    WEBHOOK_FAILING = "webhook-failing", "webhook", Members, State, Warning, Outage("Webhook {} cannot deliver");
    FAILURE = "failure", "", Members, History, Warning, IfLasting;

    PLACEMENT = "placement", "", Viewers, Plan, Warning, IfLasting;
    BACKOFF = "backoff", "service", Viewers, Plan, Warning, IfLasting;
    DEPENDENCY = "dependency", "service", Viewers, Plan, Warning, IfLasting;
    VOLUME = "volume", "service", Viewers, Plan, Warning, IfLasting;
    PREPARATION = "preparation", "service", Viewers, Plan, Warning, IfLasting;
    RESTART_POLICY = "restart-policy", "service", Viewers, Plan, Warning, IfLasting;
    UPDATE_LIMIT = "update-limit", "service", Viewers, Plan, Warning, Requested;
    MEMBER_SET = "member-set", "service", Viewers, Plan, Warning, Requested;
    CONSENT = "consent", "framework", Members, Plan, Warning, Requested;
    PROMOTION = "promotion", "service", Viewers, Plan, Warning, Requested;
    PAUSED = "paused", "job", Viewers, Plan, Warning, Requested;
    EARLIER_RUN = "earlier-run", "job", Viewers, Plan, Warning, Requested;
    STRAY_TASK = "stray-task", "job", Viewers, Plan, Warning, OfEvent;
    STARTING = "starting", "operation", Viewers, Plan, Warning, Requested;
    STOPPING = "stopping", "operation", Viewers, Plan, Warning, Requested;
    RUNNING_JOB = "running-job", "operation", Viewers, Plan, Warning, Requested;
    TRANSFER = "transfer", "operation", Viewers, Plan, Warning, Requested;
    BACKUP = "backup", "operation", Viewers, Plan, Warning, Requested;
    IMAGE_COPIES = "image-copies", "operation", Viewers, Plan, Warning, Requested;
    CONTAINER_DATA = "container-data", "operation", Viewers, Plan, Warning, Requested;
    QUORUM_CHANGE = "quorum-change", "operation", Viewers, Plan, Warning, Requested;
    ACKNOWLEDGEMENT = "acknowledgement", "operation", Viewers, Plan, Warning, Requested;
}

impl Code {
    /// Finds a code, unless a later release has added it.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|code| code.name == name).copied()
    }

    /// Iterates over the codes of conditions, which `docs/reference/observability/README.md` describes.
    pub fn of_conditions() -> impl Iterator<Item = Self> {
        Self::ALL
            .iter()
            .copied()
            .filter(|code| !matches!(code.source, Source::History | Source::Plan))
    }

    /// Returns the title of an object's outage, if it can have one.
    pub fn title(self, object: &str) -> Option<Arc<str>> {
        let (Notice::Outage(title) | Notice::Risk(title)) = self.notice else { return None };
        Some(title.replace("{}", &plain_name(object)).into())
    }

    /// Returns whether it is a missing protection, which lasts without harming running work.
    pub fn is_risk(self) -> bool {
        matches!(self.notice, Notice::Risk(_))
    }
}
