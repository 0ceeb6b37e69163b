//! The commands of the ingress, and their validation.

use std::sync::Arc;

use statemachine::Time;

use super::events::Event;
use super::model::{Acme, Authority, Certificate, Failure, Host, Issuer, Order, Settings, State};
use super::names;
use crate::{Rejection, Sealed};

/// The maximum number of host names, and of certificates.
pub const HOSTS_MAX: usize = 10_000;
/// The maximum size of a certificate chain in PEM.
pub const CHAIN_BYTES_MAX: usize = 32 << 10;
/// The maximum number of constraints, and of trusted proxies.
pub const SETTINGS_ITEMS_MAX: usize = 64;
/// The delay after a host's first failed order. It triples with each further one, so an hour has at most five failed
/// validations, which is the limit of Let's Encrypt.
pub const RETRY_FIRST_MS: u64 = 60_000;
/// The longest delay between two orders for a host.
pub const RETRY_MAX_MS: u64 = 6 * 3_600_000;
/// The first delay before an order continues. That costs no validation and no certificate.
const RESUME_FIRST_MS: u64 = 5000;
/// The longest delay that a server can request. The limits of Let's Encrypt last at most a week.
const REQUESTED_MAX_MS: u64 = 7 * 86_400_000;
const HEALTH_PATH_BYTES_MAX: usize = 256;
const TIMEOUT_SECONDS_MAX: u32 = 86_400;
const CAUSE_CHARS_MAX: usize = 1000;

named! {
    /// A request that changes the [`State`].
    #[derive(Clone, Debug)]
    pub enum Command {
        /// Replaces the settings.
        ConfigureIngress { settings: Settings },
        /// Enables, changes or disables ACME. The account stays while the server and the contact do.
        ConfigureAcme { acme: Option<Acme> },
        /// Stores the account that the leader registered under the settings `acme`.
        RegisterAcmeAccount { acme: Arc<Acme>, account: Sealed },
        /// Stores the CA for host certificates, unless there is one.
        CreateIngressAuthority { authority: Authority },
        /// Gives a host name to a namespace, unless it overlaps a name of another one.
        AssignHost { host: Arc<str>, owner: Host },
        /// Frees a host name. The scheduler checks that no service routes it.
        ReleaseHost { host: Arc<str>, unless_reserved: bool },
        /// Stores an order that the leader placed under the settings `acme`.
        OrderCertificate { host: Arc<str>, acme: Arc<Acme>, order: Order },
        /// Delays a host's next attempt by at least the server's `requested_ms`. Only a final error ends the order.
        FailCertificateOrder { host: Arc<str>, cause: String, is_final: bool, requested_ms: u64 },
        /// Moves the renewal of the certificate `chain`, unless an operator has requested it.
        ScheduleRenewal { host: Arc<str>, chain: String, renew_at: Time },
        /// Deletes a retired certificate that is no longer needed.
        DeleteRetiredCertificate { host: Arc<str> },
        /// Stores a certificate. Only an uploaded one replaces an uploaded one.
        StoreCertificate { host: Arc<str>, certificate: Certificate },
        /// Makes the leader replace a certificate now.
        RenewCertificate { host: Arc<str> },
        /// Retires an uploaded certificate if ACME is to replace it, and otherwise deletes it. Deletes a retired one.
        DeleteCertificate { host: Arc<str> },
    }
}

pub(crate) fn decide(
    all: &crate::State,
    now: Time,
    command: &Command,
) -> Result<Vec<Event>, Rejection> {
    let state = &all.ingress;
    let event = match command.clone() {
        Command::ConfigureIngress { settings } => configure(settings)?,
        Command::ConfigureAcme { acme } => state.configure_acme(acme),
        Command::RegisterAcmeAccount { acme, account } => {
            state.check_acme(&acme)?;
            Event::AcmeAccountRegistered { account }
        }
        Command::CreateIngressAuthority { .. } if state.authority.is_some() => {
            return Ok(Vec::new());
        }
        Command::CreateIngressAuthority { authority } => {
            Event::IngressAuthorityCreated { authority: Arc::new(authority) }
        }
        Command::AssignHost { host, owner } => state.assign(host, owner)?,
        Command::ReleaseHost { host, unless_reserved } => {
            state.check_assigned(&host)?;
            if unless_reserved && state.hosts.get(&host).is_some_and(|owner| owner.is_reserved) {
                return Ok(Vec::new());
            }
            Event::HostReleased { host }
        }
        Command::OrderCertificate { host, acme, order } => {
            state.check_acme(&acme)?;
            state.check_automatic(&host)?;
            if state.orders.contains_key(&host) {
                return Err(Rejection::Conflict(format!("{host} already has an order")));
            }
            Event::CertificateOrdered { host, order: Arc::new(order) }
        }
        Command::FailCertificateOrder { host, cause, is_final, requested_ms } => {
            state.fail(host, now, &cause, (is_final, requested_ms))?
        }
        Command::ScheduleRenewal { host, chain, renew_at } => {
            let stored = state.certificates.get(&host).filter(|it| it.chain == chain);
            // The time 0 stands for an operator's request.
            let renew_at = renew_at.max(Time(1));
            if stored.is_none_or(|it| it.renew_at == Time(0) || it.renew_at == renew_at) {
                return Ok(Vec::new());
            }
            Event::CertificateRenewalScheduled { host, renew_at }
        }
        Command::DeleteRetiredCertificate { host } => {
            if state.certificates.get(&host).is_none_or(|it| it.issuer != Issuer::Retired) {
                return Ok(Vec::new());
            }
            Event::CertificateDeleted { host }
        }
        Command::StoreCertificate { host, certificate } => state.store(host, certificate)?,
        Command::RenewCertificate { host } => {
            state.check_automatic(&host)?;
            Event::CertificateRenewalRequested { host }
        }
        Command::DeleteCertificate { host } => state.delete(host, now)?,
    };
    Ok(vec![event])
}

fn configure(settings: Settings) -> Result<Event, Rejection> {
    let Settings {
        http_port,
        https_port,
        constraints,
        trusted_proxies,
        proxy_protocol,
        health_path,
        timeouts,
    } = &settings;
    if *http_port == 0 || *https_port == 0 || http_port == https_port {
        let cause = "the ports of HTTP and HTTPS must differ, and must not be 0";
        return Err(Rejection::Invalid(cause.into()));
    }
    if constraints.len().max(trusted_proxies.len()).max(proxy_protocol.len()) > SETTINGS_ITEMS_MAX {
        return Err(Rejection::Invalid(format!(
            "the ingress can have at most {SETTINGS_ITEMS_MAX} constraints, and as many trusted proxies and load balancers"
        )));
    }
    let is_path = |it: &String| {
        (2..=HEALTH_PATH_BYTES_MAX).contains(&it.len())
            && it.starts_with('/')
            && it.bytes().all(|it| it.is_ascii_alphanumeric() || b"-._~/".contains(&it))
    };
    if !health_path.iter().all(is_path) {
        return Err(Rejection::Invalid(format!(
            "the health path must be like /up, of at most {HEALTH_PATH_BYTES_MAX} letters, digits and -._~/"
        )));
    }
    if timeouts.values().any(|it| !(1..=TIMEOUT_SECONDS_MAX).contains(it)) {
        return Err(Rejection::Invalid(
            "a timeout of the ingress must be from 1 second to 1 day".into(),
        ));
    }
    Ok(Event::IngressConfigured { settings: Arc::new(settings) })
}

fn check_name(host: &str) -> Result<(), Rejection> {
    names::check(host).map_err(|cause| Rejection::Invalid(format!("a host name {cause}")))
}

impl State {
    fn configure_acme(&self, mut acme: Option<Acme>) -> Event {
        if let Some(new) = &mut acme {
            let same = self.acme.as_ref().filter(|it| {
                let id = |it: &Acme| it.external.as_ref().map(|it| it.id.clone());
                it.directory == new.directory && it.email == new.email && id(it) == id(new)
            });
            new.account = same.and_then(|it| it.account.clone());
        }
        Event::AcmeConfigured { acme: acme.map(Arc::new) }
    }

    fn assign(&self, host: Arc<str>, owner: Host) -> Result<Event, Rejection> {
        check_name(&host)?;
        // The other name and its namespace may be hidden from the client.
        if self.foreign_owner(&host, &owner.namespace).is_some() {
            return Err(Rejection::Conflict(format!(
                "the host name {host} overlaps one that belongs to another namespace; once no service \
                 routes it, `mesolith ingress host release` frees it"
            )));
        }
        if self.hosts.len() >= HOSTS_MAX && !self.hosts.contains_key(&host) {
            let cause = format!("the cluster can have at most {HOSTS_MAX} host names");
            return Err(Rejection::Conflict(cause));
        }
        Ok(Event::HostAssigned { host, owner })
    }

    fn fail(
        &self,
        host: Arc<str>,
        now: Time,
        cause: &str,
        (is_final, requested_ms): (bool, u64),
    ) -> Result<Event, Rejection> {
        self.check_automatic(&host)?;
        let continues = !is_final && self.orders.contains_key(&host);
        let earlier = self.failures.get(&host).map_or(0, |it| it.count);
        let first_ms = if continues { RESUME_FIRST_MS } else { RETRY_FIRST_MS };
        let delay_ms = first_ms.saturating_mul(3_u64.saturating_pow(earlier)).min(RETRY_MAX_MS);
        let failure = Failure {
            count: earlier.saturating_add(1),
            cause: cause.chars().take(CAUSE_CHARS_MAX).collect::<String>().into(),
            retry_at: now.after_ms(delay_ms.max(requested_ms.min(REQUESTED_MAX_MS))),
        };
        Ok(if continues {
            Event::CertificateOrderDeferred { host, failure }
        } else {
            Event::CertificateOrderFailed { host, failure }
        })
    }

    fn delete(&self, host: Arc<str>, now: Time) -> Result<Event, Rejection> {
        match self.certificates.get(&host).map(|it| &it.issuer) {
            Some(Issuer::Uploaded)
                if self.hosts.keys().any(|it| self.stands_in(&host, it, now)) =>
            {
                Ok(Event::CertificateRetired { host })
            }
            Some(Issuer::Uploaded | Issuer::Retired) => Ok(Event::CertificateDeleted { host }),
            _ => Err(Rejection::NotFound(format!("an uploaded certificate for {host}"))),
        }
    }

    fn store(&self, host: Arc<str>, certificate: Certificate) -> Result<Event, Rejection> {
        check_name(&host)?;
        if certificate.issuer != Issuer::Uploaded {
            self.check_automatic(&host)?;
        } else if self.certificates.len() >= HOSTS_MAX && !self.certificates.contains_key(&host) {
            let cause = format!("the cluster can have at most {HOSTS_MAX} certificates");
            return Err(Rejection::Conflict(cause));
        }
        if certificate.chain.len() > CHAIN_BYTES_MAX {
            let cause = format!("a certificate chain must be at most {CHAIN_BYTES_MAX} bytes");
            return Err(Rejection::Invalid(cause));
        }
        Ok(Event::CertificateStored { host, certificate: Arc::new(certificate) })
    }

    fn check_assigned(&self, host: &str) -> Result<(), Rejection> {
        let missing = || Rejection::NotFound(format!("the host name {host}"));
        self.hosts.get(host).map(drop).ok_or_else(missing)
    }

    /// Checks that the leader manages a host's certificate.
    fn check_automatic(&self, host: &str) -> Result<(), Rejection> {
        self.check_assigned(host)?;
        self.uploaded(host).map_or(Ok(()), |(name, _)| {
            Err(Rejection::Conflict(format!(
                "the certificate of {name} was uploaded; upload another one, or delete it"
            )))
        })
    }

    fn check_acme(&self, expected: &Arc<Acme>) -> Result<(), Rejection> {
        if self.acme.as_ref() == Some(expected) {
            return Ok(());
        }
        Err(Rejection::Conflict("the ACME settings have changed".into()))
    }
}
