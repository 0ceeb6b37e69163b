//! Finds the problems of certificates, webhooks and backups.

use std::collections::BTreeMap;

use platform_state::backups::{CLUSTER, DELETION, REPOSITORY};
use platform_state::conditions::{Code, Problem};
use platform_state::ingress::Issuer;
use platform_state::namespaces::{prefix_of, prefix_of_job};
use scheduler_core::ingress::routes;
use scheduler_core::volumes::units::{Part, units};
use scheduler_core::{State, View};
use statemachine::Time;

use super::findings::Findings;

pub(super) fn check(state: &State, view: View<'_>, findings: &mut Findings) {
    certificates(state, view.now, findings);
    for (name, webhook) in &state.platform.webhooks.webhooks {
        if let Some(cause) = &webhook.failure {
            findings.add(
                Code::WEBHOOK_FAILING
                    .of(name, cause)
                    .owned_by(prefix_of_job(name).unwrap_or_default()),
            );
        }
    }
    if state.is_restore_unconfirmed {
        let cause = "new volumes wait for agents that the backup may lack; once all are back, run `mesolith backup confirm-restore`";
        findings.add(Code::RESTORE_UNCONFIRMED.of("cluster", cause));
    }
    let units = units(state, view.cluster);
    let parts: Vec<&Part> = units
        .iter()
        .flat_map(|unit| unit.parts.iter().filter(|part| !unit.is_excluded(part)))
        .collect();
    match &state.platform.backups.policy {
        Some(policy) if policy.is_rehearsal => {}
        Some(policy) if !policy.is_paused => {
            overdue(state, view, &parts, policy.interval_ms, findings);
        }
        _ => unprotected(&parts, findings),
    }
}

fn certificates(state: &State, now: Time, findings: &mut Findings) {
    let (ingress, mut owners) = (&state.platform.ingress, BTreeMap::<&str, &str>::new());
    owners.extend(ingress.certificates.keys().map(|name| (&**name, "")));
    owners.extend(ingress.hosts.iter().map(|(name, host)| (&**name, &*host.namespace)));
    let mut routed = BTreeMap::new();
    for service in state.services.values() {
        routed
            .extend(routes(service).iter().map(|route| (route.host.as_str(), service.id.as_str())));
    }
    owners.extend(&routed);
    for (name, owner) in owners {
        if let Some(failure) = ingress.failures.get(name) {
            findings.add(Code::CERTIFICATE_FAILING.of(name, &failure.cause).owned_by(owner));
        }
        let Some((_, certificate)) = ingress.served(name) else { continue };
        let cause = if certificate.issuer == Issuer::Uploaded {
            "the certificate has expired; upload another one, or remove it"
        } else if routed.contains_key(name) {
            "the certificate was not renewed before it expired"
        } else {
            continue;
        };
        if findings.has_passed(certificate.expires_at, now) {
            findings.add(Code::CERTIFICATE_EXPIRED.of(name, cause).owned_by(owner));
        }
    }
}

fn unprotected(parts: &[&Part], findings: &mut Findings) {
    let mut counts = BTreeMap::<&str, usize>::new();
    for part in parts.iter().filter(|part| !part.resources.is_empty()) {
        *counts.entry(prefix_of(&part.owner)).or_default() += part.resources.len();
    }
    for (group, count) in counts {
        let cause =
            format!("{count} volume(s) get no backups; see `mesolith backup enable --help`");
        findings.add(Code::BACKUPS_OFF.of(&format!("/{group}"), &cause).owned_by(group));
    }
}

fn overdue(
    state: &State,
    view: View<'_>,
    parts: &[&Part],
    interval_ms: u64,
    findings: &mut Findings,
) {
    let (backups, latest) = (&state.platform.backups, state.platform.backups.latest_times());
    let mut check = |subject: &str, last: Option<Time>, problem: Problem| {
        if let Some(failure) = backups.failures.get(subject) {
            findings.add(Problem { cause: format!("failed: {}", failure.cause).into(), ..problem });
        } else if last.is_some_and(|last| {
            findings.has_passed(last.after_ms(interval_ms.saturating_mul(2)), view.now)
        }) {
            findings.add(problem);
        }
    };
    let old = |name: &str| Code::BACKUP_OVERDUE.of(name, "the latest is older than two intervals");
    check(CLUSTER, backups.journal().map(|backup| backup.at), old("(cluster)"));
    check(REPOSITORY, Some(backups.verified_at).filter(|at| at.0 > 0), old("(verification)"));
    check(DELETION, None, old("(verification)"));
    for part in parts {
        let host = part
            .agent
            .and_then(|id| view.cluster.agents.get(&id))
            .map(|agent| &agent.description.hostname);
        for volume in part.volumes() {
            let (key, problem) = (volume.key(), old(&volume.describe()).owned_by(&part.owner));
            check(&key, latest.get(&*key).copied(), Problem { host: host.cloned(), ..problem });
        }
    }
    for Part { owner, names, .. } in parts.iter().filter(|part| part.agent.is_none()) {
        let cause = format!("no agent has it; see `mesolith service volumes {owner}`");
        for name in names {
            findings
                .add(Code::BACKUP_OVERDUE.of(&format!("{owner}/{name}"), &cause).owned_by(owner));
        }
    }
}
