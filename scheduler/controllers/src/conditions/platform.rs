//! Finds the problems of certificates, webhooks and restored masters.

use std::collections::BTreeMap;

use platform_state::conditions::Code;
use platform_state::ingress::{Certificate, Issuer};
use platform_state::namespaces::prefix_of_job;
use scheduler_core::ingress::routes;
use scheduler_core::volumes::failover::timestamp;
use scheduler_core::volumes::restore::may_lack_hosts;
use scheduler_core::{State, View};
use statemachine::Time;

use super::findings::Findings;

const WARNING_MS_MAX: u64 = 14 * 86_400_000;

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
    if state.is_access_suspended() {
        let cause = if may_lack_hosts(state) {
            "the access in the backup is suspended, and new volumes wait for agents that the backup may lack; once all are back, run \
             `mesolith backup confirm-restore`"
        } else {
            "the access in the backup is suspended; run `mesolith backup confirm-restore`"
        };
        findings.add(Code::RESTORE_UNCONFIRMED.of("cluster", cause));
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
        let Some(cause) = expiry_cause(&certificate.issuer, routed.contains_key(name)) else {
            continue;
        };
        if findings.has_passed(certificate.expires_at, now) {
            findings.add(Code::CERTIFICATE_EXPIRED.of(name, cause).owned_by(owner));
            findings.supersede(Code::CERTIFICATE_EXPIRING, name);
        } else if findings.has_passed(warning_time(certificate), now) {
            let advice = if certificate.issuer == Issuer::Uploaded {
                "upload another one"
            } else {
                "it has not been renewed; see `mesolith ingress show`"
            };
            let cause = format!("it expires at {}; {advice}", timestamp(certificate.expires_at));
            findings.add(Code::CERTIFICATE_EXPIRING.of(name, &cause).owned_by(owner));
        }
    }
}

/// Returns the moment halfway between a certificate's due renewal and its expiry, but at most [`WARNING_MS_MAX`] before that.
fn warning_time(certificate: &Certificate) -> Time {
    let margin_ms = certificate.expires_at.since_ms(certificate.renew_at) / 2;
    Time(certificate.expires_at.0 - margin_ms.min(WARNING_MS_MAX))
}

/// Describes the expiry of a certificate, if that is a problem. One that no route uses is left to expire, unless it was uploaded.
pub fn expiry_cause(issuer: &Issuer, is_routed: bool) -> Option<&'static str> {
    if *issuer == Issuer::Uploaded {
        Some("the certificate has expired; upload another one, or remove it")
    } else {
        is_routed.then_some("the certificate was not renewed before it expired")
    }
}
