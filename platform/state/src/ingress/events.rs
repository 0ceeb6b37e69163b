//! The events of the ingress, and how they change its state.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::Time;

use super::model::{Acme, Authority, Certificate, Failure, Host, Issuer, Order, Settings, State};
use crate::{Facts, Sealed};

named! {
    /// A committed change of the [`State`].
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum Event {
        /// The settings of the ingress changed.
        IngressConfigured { settings: Arc<Settings> },
        /// ACME was enabled, changed or disabled. That abandons all orders and ends all backoff.
        AcmeConfigured { acme: Option<Arc<Acme>> },
        /// The leader registered an account with the ACME server.
        AcmeAccountRegistered { account: Sealed },
        /// The leader created the CA for host certificates.
        IngressAuthorityCreated { authority: Arc<Authority> },
        /// A host name belongs to a namespace from now on.
        HostAssigned { host: Arc<str>, owner: Host },
        /// A host name is free again, and its certificate is deleted.
        HostReleased { host: Arc<str> },
        /// The leader placed an ACME order.
        CertificateOrdered { host: Arc<str>, order: Arc<Order> },
        /// An ACME order failed.
        CertificateOrderFailed { host: Arc<str>, failure: Failure },
        /// An ACME order continues later.
        CertificateOrderDeferred { host: Arc<str>, failure: Failure },
        /// The ACME server suggested another time for a renewal.
        CertificateRenewalScheduled { host: Arc<str>, renew_at: Time },
        /// An operator removed an upload, which is served until ACME has replaced it.
        CertificateRetired { host: Arc<str> },
        /// A host has a new certificate.
        CertificateStored { host: Arc<str>, certificate: Arc<Certificate> },
        /// An operator requested a new certificate, which ends the backoff.
        CertificateRenewalRequested { host: Arc<str> },
        /// An operator deleted a certificate.
        CertificateDeleted { host: Arc<str> },
    }
}

impl State {
    pub(crate) fn apply(&mut self, _: Time, event: &Event) {
        match event {
            Event::IngressConfigured { settings } => self.settings = settings.clone(),
            Event::AcmeConfigured { acme } => {
                self.acme.clone_from(acme);
                self.orders.clear();
                self.failures.clear();
            }
            Event::AcmeAccountRegistered { account } => {
                if let Some(acme) = &mut self.acme {
                    Arc::make_mut(acme).account = Some(account.clone());
                }
            }
            Event::IngressAuthorityCreated { authority } => {
                self.authority = Some(authority.clone());
            }
            Event::HostAssigned { host, owner } => {
                self.hosts.insert(host.clone(), owner.clone());
            }
            Event::HostReleased { host } => {
                self.hosts.remove(host);
                self.certificates.remove(host);
                self.end_order(host);
            }
            Event::CertificateOrdered { host, order } => {
                self.orders.insert(host.clone(), order.clone());
            }
            Event::CertificateOrderFailed { host, failure } => {
                self.orders.remove(host);
                self.failures.insert(host.clone(), failure.clone());
            }
            Event::CertificateOrderDeferred { host, failure } => {
                self.failures.insert(host.clone(), failure.clone());
            }
            Event::CertificateRenewalScheduled { host, renew_at } => {
                self.change_certificate(host, |it| it.renew_at = *renew_at);
            }
            Event::CertificateRetired { host } => {
                self.change_certificate(host, |it| it.issuer = Issuer::Retired);
            }
            Event::CertificateStored { host, certificate } => {
                self.certificates.insert(host.clone(), certificate.clone());
                // The cluster's certificate only stands in while an order is pending.
                if certificate.issuer != Issuer::Cluster {
                    self.end_order(host);
                }
                if certificate.issuer == Issuer::Uploaded {
                    let pending = self.orders.keys().chain(self.failures.keys());
                    let served = pending.filter(|it| self.uploaded(it).is_some());
                    for name in served.cloned().collect::<Vec<_>>() {
                        self.end_order(&name);
                    }
                }
            }
            Event::CertificateRenewalRequested { host } => {
                self.failures.remove(host);
                self.change_certificate(host, |it| it.renew_at = Time(0));
            }
            Event::CertificateDeleted { host } => {
                self.certificates.remove(host);
            }
        }
    }

    fn change_certificate(&mut self, host: &str, change: impl FnOnce(&mut Certificate)) {
        if let Some(certificate) = self.certificates.get_mut(host) {
            change(Arc::make_mut(certificate));
        }
    }

    fn end_order(&mut self, host: &str) {
        self.orders.remove(host);
        self.failures.remove(host);
    }
}

impl Event {
    pub(crate) fn facts(&self) -> Facts {
        let name = |host: &Arc<str>| ("host", host.to_string());
        match self {
            Self::IngressConfigured { settings } => {
                let constraints = settings.constraints.iter().map(|it| it.join(":"));
                let proxies = settings.trusted_proxies.iter().map(ToString::to_string);
                let balancers = settings.proxy_protocol.iter().map(ToString::to_string);
                let timeouts = settings.timeouts.iter().map(|(name, it)| format!("{name}={it}"));
                let optional = [
                    ("proxy_protocol", balancers.collect::<Vec<_>>().join(",")),
                    ("health_path", settings.health_path.clone().unwrap_or_default()),
                    ("timeouts", timeouts.collect::<Vec<_>>().join(",")),
                ];
                let mut facts = vec![
                    ("http_port", settings.http_port.to_string()),
                    ("https_port", settings.https_port.to_string()),
                    ("constraints", constraints.collect::<Vec<_>>().join(",")),
                    ("trusted_proxies", proxies.collect::<Vec<_>>().join(",")),
                ];
                facts.extend(optional.into_iter().filter(|(_, it)| !it.is_empty()));
                facts
            }
            Self::AcmeConfigured { acme } => {
                acme.iter().map(|it| ("directory", it.directory.clone())).collect()
            }
            Self::AcmeAccountRegistered { .. } | Self::IngressAuthorityCreated { .. } => Vec::new(),
            Self::HostAssigned { host, owner } => {
                vec![name(host), ("namespace", owner.namespace.to_string())]
            }
            Self::CertificateRenewalScheduled { host, renew_at } => {
                vec![name(host), ("renew_at", renew_at.0.to_string())]
            }
            Self::CertificateOrderFailed { host, failure }
            | Self::CertificateOrderDeferred { host, failure } => {
                vec![name(host), ("failure", failure.cause.to_string())]
            }
            Self::CertificateStored { host, certificate } => {
                vec![name(host), ("issuer", certificate.issuer.name().to_owned())]
            }
            Self::HostReleased { host }
            | Self::CertificateOrdered { host, .. }
            | Self::CertificateRenewalRequested { host }
            | Self::CertificateRetired { host }
            | Self::CertificateDeleted { host } => vec![name(host)],
        }
    }
}

impl Issuer {
    /// Returns the name that the API and the event log show.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Acme(_) => "acme",
            Self::Uploaded | Self::Retired => "uploaded",
        }
    }
}
