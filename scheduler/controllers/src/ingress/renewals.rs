//! Moves each renewal into the window that the ACME server suggests. A new leader asks about every certificate again.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use platform_state::ingress::{Acme, Certificate, Command};
use statemachine::Time;

use super::{Failure, issuer};
use crate::{Controller, Status};

const REQUEST_TIMEOUT_MS: u64 = 30_000;
/// The first pause in all requests after one has failed. It doubles with each further failure.
const FAILURE_PAUSE_MS: u64 = 60_000;
/// The longest such pause, and the time until a failed request is repeated.
const RETRY_MS: u64 = 6 * 3_600_000;

type Round<'a> = crate::Round<'a, Request, Result<Advice, Failure>>;

/// The controller. It sends one request at a time.
#[derive(Debug, Default)]
pub struct Renewals {
    /// The uptime of the next request, by the host and the expiry of its certificate.
    schedule: BTreeMap<(Arc<str>, Time), u64>,
    due: VecDeque<(Arc<str>, Arc<Certificate>)>,
    backoff_ms: u64,
    paused_until_ms: u64,
}

/// Asks the server when to renew a certificate.
#[derive(Debug)]
pub struct Request {
    pub acme: Arc<Acme>,
    pub certificate: Arc<Certificate>,
}

/// The server's response.
#[derive(Debug)]
pub struct Advice {
    /// `None` if the server has no renewal information.
    pub renew_at: Option<Time>,
    pub check_after_ms: u64,
}

impl Controller for Renewals {
    type Reports = ();
    type Order = Request;
    type Outcome = Result<Advice, Failure>;
    /// A failure to log.
    type Output = Option<Failure>;
    const NAME: &str = "renewals";
    const PAUSE_MS: u64 = 1000;

    fn step(&mut self, round: &mut Round<'_>, (): &()) -> Option<Failure> {
        let acme = round.state.platform.ingress.acme.as_ref()?;
        if acme.account.is_none() || !round.has_uptime(self.paused_until_ms) {
            return None;
        }
        if self.due.front().is_none_or(|(_, certificate)| certificate.issuer != issuer(acme)) {
            self.find_due(round, acme);
        }
        let (host, certificate) = self.due.front()?.clone();
        let request = || Request { acme: acme.clone(), certificate: certificate.clone() };
        let result =
            match round.order(format!("{host} {}", acme.directory), REQUEST_TIMEOUT_MS, request) {
                Status::Running => return None,
                Status::Done(result) => result,
                Status::TimedOut => {
                    Err(Failure::temporary("the ACME server did not respond in time"))
                }
            };
        self.due.pop_front();
        // A certificate that the server does not know must not hold up the others.
        let delay_ms = result.as_ref().map_or(RETRY_MS, |advice| advice.check_after_ms);
        self.schedule.insert(
            (host.clone(), certificate.expires_at),
            round.uptime_ms.saturating_add(delay_ms),
        );
        match result {
            Ok(advice) => {
                self.backoff_ms = 0;
                let renew_at = advice.renew_at.filter(|at| *at != certificate.renew_at)?;
                round.commit(Command::ScheduleRenewal {
                    host,
                    chain: certificate.chain.clone(),
                    renew_at,
                });
                None
            }
            Err(failure) => {
                self.due.clear();
                self.backoff_ms = (self.backoff_ms * 2).clamp(FAILURE_PAUSE_MS, RETRY_MS);
                self.paused_until_ms =
                    round.uptime_ms.saturating_add(self.backoff_ms.max(failure.retry_after_ms));
                Some(failure)
            }
        }
    }
}

impl Renewals {
    fn find_due(&mut self, round: &mut Round<'_>, acme: &Acme) {
        let (issuer, now) = (issuer(acme), round.calendar);
        self.schedule.retain(|(_, expires_at), _| *expires_at > now);
        self.due.clear();
        for (host, certificate) in &round.state.platform.ingress.certificates {
            let next_ms = self.schedule.get(&(host.clone(), certificate.expires_at));
            if certificate.issuer == issuer
                && certificate.expires_at > now
                && next_ms.is_none_or(|next_ms| round.has_uptime(*next_ms))
            {
                self.due.push_back((host.clone(), certificate.clone()));
            }
        }
    }
}
