//! The kinds of problems. The journal stores a code as text, so a new one needs no feature level.

/// A kind of problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Code {
    pub name: &'static str,
    /// The kind of object that has it.
    pub kind: &'static str,
    pub audience: Audience,
    pub source: Source,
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
}

macro_rules! codes {
    ($($constant:ident = $name:literal, $kind:literal, $audience:ident, $source:ident;)*) => {
        impl Code {
            $(pub const $constant: Self =
                Self { name: $name, kind: $kind, audience: Audience::$audience, source: Source::$source };)*

            /// All codes of this release. `docs/operate/conditions.md` describes them.
            pub const ALL: &[Self] = &[$(Self::$constant),*];
        }
    };
}

codes! {
    SERVICE_DOWN = "service-down", "service", Viewers, State;
    SERVICE_DEGRADED = "service-degraded", "service", Viewers, State;
    SERVICE_CRASHING = "service-crashing", "service", Viewers, State;
    LOGINS_INVALID = "logins-invalid", "service", Viewers, Collected;
    REQUESTS_FAILING = "requests-failing", "service", Viewers, Collected;
    UPDATE_STALLED = "update-stalled", "service", Viewers, State;
    UPDATE_FAILED = "update-failed", "service", Viewers, State;
    UPDATE_ROLLED_BACK = "update-rolled-back", "service", Viewers, State;
    SCALING_LIMITED = "scaling-limited", "service", Viewers, State;
    FAILOVER_BLOCKED = "failover-blocked", "service", Viewers, State;
    FAILED_OVER = "failed-over", "service", Viewers, State;
    JOB_FAILED = "job-failed", "job", Viewers, State;
    AGENT_DISCONNECTED = "agent-disconnected", "host", Everyone, State;
    AGENT_UNREACHABLE = "agent-unreachable", "host", Everyone, State;
    AGENT_UNHEALTHY = "agent-unhealthy", "host", Everyone, State;
    MEMORY_LOW = "memory-low", "host", Everyone, Report;
    DISK_LOW = "disk-low", "host", Everyone, Report;
    DATA_PATH_FAILING = "data-path-failing", "host", Members, Report;
    HOST_SHRUNK = "host-shrunk", "host", Everyone, Report;
    AGENT_MAINTENANCE = "agent-maintenance", "host", Everyone, State;
    RESTIC_UNSUITABLE = "restic-unsuitable", "host", Members, Report;
    VOLUME_CONFLICT = "volume-conflict", "host", Members, Report;
    NODE_CLONED = "node-cloned", "host", Members, Collected;
    NETWORK_FAILING = "network-failing", "host", Members, Report;
    LINK_FAILING = "link-failing", "host", Members, Report;
    PROXY_FAILING = "proxy-failing", "host", Everyone, Report;
    LOG_SHIPPING_FAILING = "log-shipping-failing", "host", Members, Report;
    MASTER_UNREACHABLE = "master-unreachable", "master", Everyone, Report;
    VOTER_BEHIND = "voter-behind", "master", Everyone, Report;
    MASTERS_CONFLICTING = "masters-conflicting", "cluster", Everyone, Report;
    NETWORK_UNENCRYPTED = "network-unencrypted", "cluster", Members, Report;
    RESTORE_UNCONFIRMED = "restore-unconfirmed", "cluster", Everyone, State;
    CERTIFICATE_FAILING = "certificate-failing", "certificate", Viewers, State;
    CERTIFICATE_EXPIRED = "certificate-expired", "certificate", Viewers, State;
    ROLLBACK_INCOMPLETE = "rollback-incomplete", "group", Members, State;
    BACKUPS_OFF = "backups-off", "group", Members, State;
    BACKUP_OVERDUE = "backup-overdue", "backup", Members, State;
    DRILL_FAILED = "drill-failed", "backup", Members, State;
    IMAGE_UNAVAILABLE = "image-unavailable", "image", Members, Collected;
    WEBHOOK_FAILING = "webhook-failing", "webhook", Members, State;
}

impl Code {
    /// Finds a code, unless a later release has added it.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|code| code.name == name).copied()
    }
}
