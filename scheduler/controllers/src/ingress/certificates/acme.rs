//! Obtains certificates by ACME. Each step is committed before the next, so a new leader continues the same order.

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::ingress::{self, Acme, Command, State, names};

use super::interface::{Notice, Order, Outcome, Product, Reports, Round};
use crate::ingress::proxies::{Version, have_confirmed};
use crate::ingress::{Failure, issuer};
use crate::{Status, planted};

const CONCURRENT_ATTEMPTS_MAX: usize = 4;
/// The time for one attempt. The next one continues the order.
const ATTEMPT_TIMEOUT_MS: u64 = 180_000;
/// How long an order waits for all proxies to serve its challenge. The server may then still reach one that has it.
const CHALLENGE_TIMEOUT_MS: u64 = 30_000;
/// The interval of rounds while a restore is incomplete, because its end is not an event.
const RESTORE_INTERVAL_MS: u64 = 1000;

/// The attempts in progress.
#[derive(Debug, Default)]
pub(super) struct Attempts {
    /// The settings under which they began.
    acme: Option<Arc<Acme>>,
    running: BTreeMap<Arc<str>, Attempt>,
    begun: u64,
}

/// The work on one host's order, until it has a certificate or a failure.
#[derive(Debug)]
struct Attempt {
    /// Keeps the outcomes of different attempts apart.
    key: String,
    host: Arc<str>,
    acme: Arc<Acme>,
    deadline_ms: u64,
    /// The order that the server may validate, because it is committed and its challenge is served.
    ready: Option<Arc<ingress::Order>>,
    /// The first version of the proxies' configuration that is known to have the challenge.
    published: Option<Version>,
    /// The failure to record once the missing account has been replaced.
    account_failure: Option<Failure>,
}

/// Returns whether a host's automatic certificates come from the ACME server.
pub(super) fn uses_acme(state: &State, host: &str) -> bool {
    state.acme.is_some() && names::is_public(host)
}

fn needs_order(round: &mut Round<'_>, acme: &Acme, host: &str) -> bool {
    let state = &round.state.platform.ingress;
    let issued = state.certificates.get(host).filter(|stored| stored.issuer == issuer(acme));
    uses_acme(state, host)
        && state.hosts.contains_key(host)
        && state.uploaded(host).is_none()
        && (state.orders.contains_key(host)
            || issued.is_none_or(|stored| round.is_date_due(stored.renew_at)))
}

impl Attempts {
    /// Begins attempts for those of `hosts` that need one, and advances all attempts.
    pub(super) fn step(
        &mut self,
        round: &mut Round<'_>,
        reports: &Reports,
        hosts: &[&Arc<str>],
        notices: &mut Vec<Notice>,
    ) {
        let platform = &round.state.platform;
        if self.acme != platform.ingress.acme {
            self.acme.clone_from(&platform.ingress.acme);
            self.running.clear();
        }
        let Some(acme) = &platform.ingress.acme else { return };
        self.running.retain(|host, _| needs_order(round, acme, host));
        if !reports.is_rehearsal {
            self.begin(round, acme, hosts);
        } else if !platform.backups.is_rehearsal() {
            round.wake_in(RESTORE_INTERVAL_MS);
        }
        self.running.retain(|_, attempt| {
            let end =
                attempt.request(round, reports).and_then(|outcome| attempt.record(round, outcome));
            end.map(|notice| notices.push(notice)).is_none()
        });
    }

    fn begin(&mut self, round: &mut Round<'_>, acme: &Arc<Acme>, hosts: &[&Arc<str>]) {
        let failures = &round.state.platform.ingress.failures;
        // The first attempt registers the account, so its failure delays all hosts.
        let maximum = match acme.account {
            Some(_) => CONCURRENT_ATTEMPTS_MAX,
            None => usize::from(failures.values().all(|failure| round.is_due(failure.retry_at))),
        };
        for &host in hosts {
            if self.running.len() < maximum
                && !self.running.contains_key(host)
                && needs_order(round, acme, host)
                && failures.get(host).is_none_or(|failure| round.is_due(failure.retry_at))
            {
                self.begun += 1;
                let attempt = Attempt {
                    key: format!("attempt {}", self.begun),
                    host: host.clone(),
                    acme: acme.clone(),
                    deadline_ms: round.uptime_ms + ATTEMPT_TIMEOUT_MS,
                    ready: None,
                    published: None,
                    account_failure: None,
                };
                self.running.insert(host.clone(), attempt);
            }
        }
    }
}

impl Attempt {
    /// Orders the step that the committed state calls for, and returns its outcome once it has ended.
    fn request(&mut self, round: &mut Round<'_>, reports: &Reports) -> Option<Outcome> {
        let state = &round.state.platform.ingress;
        let (host, acme) = (self.host.clone(), self.acme.clone());
        if let Some(order) = state.orders.get(&host).filter(|_| self.ready.is_none()) {
            self.ready = Some(self.is_served(round, reports, order).then(|| order.clone())?);
        }
        let order = if acme.account.is_none() || self.account_failure.is_some() {
            Order::Register { acme }
        } else if let Some(order) = self.ready.clone() {
            Order::Complete { host, acme, order }
        } else {
            self.published = None;
            let replaced =
                state.certificates.get(&host).filter(|stored| stored.issuer == issuer(&acme));
            Order::Place { host, acme, replaced: replaced.cloned() }
        };
        match round.order(&self.key, self.deadline_ms.saturating_sub(round.uptime_ms), || order) {
            Status::Running => None,
            Status::Done(outcome) => Some(outcome),
            Status::TimedOut => {
                Some(Err(Failure::temporary("the ACME server has not completed the order yet")))
            }
        }
    }

    /// Returns whether the proxies serve the challenge of an order, or have had enough time for that.
    fn is_served(
        &mut self,
        round: &mut Round<'_>,
        reports: &Reports,
        order: &ingress::Order,
    ) -> bool {
        let Some(challenge) = &order.challenge else { return true };
        if reports.challenges.contains(&challenge.token) {
            self.published.get_or_insert(reports.version);
        }
        self.published.is_some_and(|version| have_confirmed(round, &reports.proxies, version, None))
            || round.has_lasted(&self.key, CHALLENGE_TIMEOUT_MS)
            || planted("ChallengeNotAwaited")
    }

    /// Commits the outcome of a step. Returns a notice if that ends the attempt.
    fn record(&mut self, round: &mut Round<'_>, outcome: Outcome) -> Option<Notice> {
        let (host, acme) = (self.host.clone(), self.acme.clone());
        match outcome {
            Ok(Product::Account(account)) if planted("AccountUsedBeforeCommit") => {
                Arc::make_mut(&mut self.acme).account = Some(account);
            }
            Ok(Product::Order(order)) if planted("OrderValidatedBeforeCommit") => {
                self.ready = Some(order.into());
            }
            Ok(Product::Account(account)) => {
                round.commit(Command::RegisterAcmeAccount { acme, account });
                let mut failure = self.account_failure.take()?;
                failure.cause.push_str("; the next order uses a new account");
                return Some(fail(round, host, failure));
            }
            Ok(Product::Order(order)) => {
                round.commit(Command::OrderCertificate { host, acme, order });
            }
            Ok(Product::Certificate(certificate)) => {
                round.commit(Command::StoreCertificate { host: host.clone(), certificate });
                return Some(Notice::Obtained { host });
            }
            Ok(Product::Authority(_)) => {}
            Err(failure) if acme.account.is_none() => {
                let cause = format!("cannot register an account: {}", failure.cause);
                return Some(fail(round, host, Failure { cause, ..failure }));
            }
            Err(failure) if failure.is_account_missing && self.account_failure.is_none() => {
                self.account_failure = Some(failure);
                self.deadline_ms = round.uptime_ms + ATTEMPT_TIMEOUT_MS;
            }
            Err(failure) => {
                return Some(fail(round, host, self.account_failure.take().unwrap_or(failure)));
            }
        }
        None
    }
}

fn fail(round: &mut Round<'_>, host: Arc<str>, failure: Failure) -> Notice {
    let Failure { cause, is_final, retry_after_ms: requested_ms, .. } = failure;
    let notice = Notice::OrderFailed { host: host.clone(), cause: cause.clone() };
    round.commit(Command::FailCertificateOrder { host, cause, is_final, requested_ms });
    notice
}
