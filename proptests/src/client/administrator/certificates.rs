//! Enables ACME for routed hosts, and then changes its settings and the certificates.

use platform_state::ingress::{Acme, Certificate, Command, Issuer};
use scheduler_core::services;
use statemachine::Time;

use super::{HOSTS, one_of, route, seal};
use crate::cluster::{EPOCH_MS, Quorum};
use crate::environment::Environment;
use crate::platform::LIFETIME_MS;

const DIRECTORIES: [&str; 2] = ["https://ca.example.org", "https://staging.example.org"];
/// The longest backoff that the administrator waits for once the faults are over. Backoffs grow to hours.
const BACKOFF_MAX_MS: u64 = 20_000;

fn send(command: Command, quorum: &Quorum, env: &mut Environment) {
    super::send(services::Command::Platform(command.into()), None, quorum, env);
}

pub(super) fn change(quorum: &Quorum, env: &mut Environment) {
    let state = env.oracle.services.state().platform.clone();
    if state.ingress.hosts.len() < 2 {
        route(quorum, env);
    }
    let host = one_of(&HOSTS, &mut env.rng).into();
    let command = match if state.ingress.acme.is_some() { env.rng.below(16) } else { 0 } {
        0 => {
            let directory = one_of(&DIRECTORIES, &mut env.rng).into();
            let acme = Acme {
                directory,
                email: None,
                roots: None,
                external: None,
                account: None,
                profile: None,
            };
            Command::ConfigureAcme { acme: env.rng.chance(850).then_some(acme) }
        }
        1 => return env.platform.lose_accounts(),
        2 | 3 => return route(quorum, env),
        4 | 5 => {
            let (key, expires_at) =
                (seal(state.secrets.key, 0, &mut env.rng), Time(EPOCH_MS + LIFETIME_MS));
            let certificate = Certificate {
                issuer: Issuer::Uploaded,
                chain: "upload".into(),
                key,
                expires_at,
                renew_at: expires_at,
            };
            Command::StoreCertificate { host, certificate }
        }
        6..11 => Command::DeleteCertificate { host },
        _ => Command::RenewCertificate { host },
    };
    send(command, quorum, env);
}

/// Ends long backoffs, as `mesolith ingress certificate renew` does.
pub(super) fn end_backoffs(quorum: &Quorum, env: &mut Environment) {
    for (host, failure) in env.oracle.services.state().platform.ingress.failures.clone() {
        if failure.retry_at > Time(EPOCH_MS + env.now + BACKOFF_MAX_MS) {
            send(Command::RenewCertificate { host }, quorum, env);
        }
    }
}
