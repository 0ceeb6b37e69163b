//! The codes that are reported as outages. The others describe a setting or a deployment, whose author sees the result.

use std::sync::Arc;

use platform_state::conditions::Code;
use platform_state::webhooks::Severity::{self, Critical, Warning};
use platform_state::webhooks::plain_name;

/// How the problems of one code are reported.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rule {
    pub(super) code: Code,
    pub(super) severity: Severity,
    /// `{}` stands for the object.
    title: &'static str,
}

const fn rule(code: Code, severity: Severity, title: &'static str) -> Rule {
    Rule { code, severity, title }
}

pub(super) const ABSENT_HOST: Rule =
    rule(Code::AGENT_DISCONNECTED, Critical, "Host {} is out of contact");

/// `docs/services/webhooks.md` lists them.
pub(super) const RULES: &[Rule] = &[
    ABSENT_HOST,
    Rule { code: Code::AGENT_UNREACHABLE, ..ABSENT_HOST },
    rule(Code::AGENT_UNHEALTHY, Critical, "Host {} cannot run tasks"),
    rule(Code::LINK_FAILING, Critical, "Host {} cannot reach other hosts"),
    rule(Code::PROXY_FAILING, Critical, "The ingress on host {} is failing"),
    rule(Code::SERVICE_DOWN, Critical, "Service {} is down"),
    rule(Code::SERVICE_CRASHING, Critical, "Service {} keeps crashing"),
    rule(Code::REQUESTS_FAILING, Critical, "Requests to service {} are failing"),
    rule(Code::LOGINS_INVALID, Critical, "The logins of service {} are invalid"),
    rule(Code::CERTIFICATE_EXPIRED, Critical, "The certificate of {} has expired"),
    rule(Code::ROLLBACK_INCOMPLETE, Critical, "The rollback of {} is incomplete"),
    rule(Code::MASTERS_CONFLICTING, Critical, "Masters of another cluster are registered"),
    rule(Code::SERVICE_DEGRADED, Warning, "Service {} lacks instances"),
    rule(Code::JOB_FAILED, Warning, "Job {} is failing"),
    rule(Code::MEMORY_LOW, Warning, "Host {} is short of memory"),
    rule(Code::DISK_LOW, Warning, "Host {} is short of disk space"),
    rule(Code::DATA_PATH_FAILING, Warning, "A data path of host {} is failing"),
    rule(Code::VOLUME_CONFLICT, Warning, "Host {} may have newer data of a volume"),
    rule(Code::NODE_CLONED, Warning, "Another machine uses the key of host {}"),
    rule(Code::NETWORK_FAILING, Warning, "The cluster network on host {} is failing"),
    rule(Code::LOG_SHIPPING_FAILING, Warning, "Host {} cannot ship logs"),
    rule(Code::MASTER_UNREACHABLE, Warning, "Master {} is unreachable"),
    rule(Code::VOTER_BEHIND, Warning, "Master {} is behind"),
    rule(Code::CERTIFICATE_FAILING, Warning, "The order of a certificate for {} has failed"),
    rule(Code::BACKUP_OVERDUE, Warning, "The backup of {} is overdue"),
    rule(Code::DRILL_FAILED, Warning, "The backup of {} cannot be restored"),
    rule(Code::IMAGE_UNAVAILABLE, Warning, "Image {} is unavailable"),
    rule(Code::WEBHOOK_FAILING, Warning, "Webhook {} cannot deliver"),
];

impl Rule {
    pub(super) fn of(code: &str) -> Option<Self> {
        RULES.iter().find(|rule| rule.code.name == code).copied()
    }

    pub(super) fn title(self, object: &str) -> Arc<str> {
        self.title.replace("{}", &plain_name(object)).into()
    }
}

/// Identifies an object among those of all kinds.
pub(super) fn subject(kind: &str, object: &str) -> Arc<str> {
    format!("{kind} {object}").into()
}
