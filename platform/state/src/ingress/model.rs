//! The stored data of the ingress.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use statemachine::Time;

use super::names;
use crate::Sealed;

/// The context in which the key of the [`Authority`] is sealed.
pub const AUTHORITY_CONTEXT: &str = "ingress/authority";
/// The context in which the ACME account is sealed.
pub const ACCOUNT_CONTEXT: &str = "ingress/account";
/// The context in which the key of an [`ExternalAccount`] is sealed.
pub const EXTERNAL_CONTEXT: &str = "ingress/external-account";

/// Returns the context in which the key of a host's certificate or order is sealed.
pub fn key_context(host: &str) -> String {
    format!("ingress/host/{host}")
}

/// Host names, their certificates, and the settings of the ingress. Routes are part of the services.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    pub settings: Arc<Settings>,
    /// Set once an administrator has accepted the terms of an ACME server.
    pub acme: Option<Arc<Acme>>,
    pub authority: Option<Arc<Authority>>,
    pub hosts: OrdMap<Arc<str>, Host>,
    /// By host name, which may be a wildcard.
    pub certificates: OrdMap<Arc<str>, Arc<Certificate>>,
    /// The ACME orders in progress, which a new leader continues.
    pub orders: OrdMap<Arc<str>, Arc<Order>>,
    /// The hosts whose latest order failed, or is delayed.
    pub failures: OrdMap<Arc<str>, Failure>,
}

/// Where the proxies listen, and which clients they trust.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    pub http_port: u16,
    pub https_port: u16,
    /// Selects the agents that run a proxy. Each is a field, an operator and a value.
    pub constraints: Vec<[String; 3]>,
    /// The load balancers whose `X-Forwarded-*` headers are passed on.
    pub trusted_proxies: Vec<IpNet>,
    /// The load balancers that send the PROXY protocol.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub proxy_protocol: Vec<IpNet>,
    /// The path that the proxies respond to themselves.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health_path: Option<String>,
    /// The seconds of the timeouts that are not the default, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub timeouts: BTreeMap<String, u32>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            http_port: 80,
            https_port: 443,
            constraints: Vec::new(),
            trusted_proxies: Vec::new(),
            proxy_protocol: Vec::new(),
            health_path: None,
            timeouts: BTreeMap::new(),
        }
    }
}

/// An ACME server whose terms were accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acme {
    /// The URL of its directory.
    pub directory: String,
    pub email: Option<String>,
    /// The PEM certificates that verify the server, instead of the system's.
    pub roots: Option<String>,
    pub external: Option<ExternalAccount>,
    /// The account's URL and key, once it is registered.
    pub account: Option<Sealed>,
    /// The server's name of the kind of certificate to order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub profile: Option<String>,
}

/// The credential that binds an ACME account to a customer of the CA.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExternalAccount {
    pub id: String,
    pub key: Sealed,
}

/// The CA that signs host certificates. No master or agent trusts it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    /// In PEM.
    pub certificate: String,
    pub key: Sealed,
}

/// The owner of a host name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Host {
    pub namespace: Arc<str>,
    /// Whether an administrator assigned it. It then stays assigned without routes.
    pub is_reserved: bool,
}

/// The certificate of a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    pub issuer: Issuer,
    /// In PEM, starting with the host's own certificate.
    pub chain: String,
    pub key: Sealed,
    pub expires_at: Time,
    /// When the leader replaces it, unless it was uploaded.
    pub renew_at: Time,
}

/// The origin of a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Issuer {
    /// The [`Authority`].
    Cluster,
    /// The ACME server with this directory.
    Acme(Arc<str>),
    Uploaded,
    /// An upload that was removed. It is served until ACME has replaced it.
    Retired,
}

/// An ACME order for one host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    pub url: String,
    /// The key of the future certificate.
    pub key: Sealed,
    /// `None` if the server still remembers an earlier validation.
    pub challenge: Option<Challenge>,
}

/// An HTTP-01 challenge, which every proxy answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Challenge {
    pub token: String,
    pub response: String,
}

/// The consecutive failed attempts to get a certificate for a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub count: u32,
    pub cause: Arc<str>,
    pub retry_at: Time,
}

impl State {
    /// Finds a name of another namespace that is `host`, covers it, or is covered by it.
    pub fn foreign_owner(&self, host: &str, namespace: &str) -> Option<(&Arc<str>, &Host)> {
        let is_foreign = |(_, it): &(&Arc<str>, &Host)| *it.namespace != *namespace;
        let exact = self.hosts.get_key_value(host).filter(is_foreign);
        exact.or_else(|| match names::wildcard_of(host) {
            Some(wildcard) => self.hosts.get_key_value(wildcard.as_str()).filter(is_foreign),
            None => self.hosts.iter().filter(is_foreign).find(|(name, _)| {
                name.split_once('.').is_some_and(|(_, rest)| host.strip_prefix("*.") == Some(rest))
            }),
        })
    }

    /// Returns the uploaded certificate that serves a host, with the name under which it is stored.
    pub fn uploaded(&self, host: &str) -> Option<(&Arc<str>, &Arc<Certificate>)> {
        let find = |name: &str| {
            self.certificates.get_key_value(name).filter(|(_, it)| it.issuer == Issuer::Uploaded)
        };
        find(host).or_else(|| find(&names::wildcard_of(host)?))
    }

    /// Returns the certificate that the proxies serve for a host, with the name under which it is stored.
    pub fn served(&self, host: &str) -> Option<(&Arc<str>, &Arc<Certificate>)> {
        let own = self.certificates.get_key_value(host);
        let retired = || {
            let wildcard = self.certificates.get_key_value(names::wildcard_of(host)?.as_str());
            wildcard.filter(|(_, it)| it.issuer == Issuer::Retired)
        };
        let trusted = own.filter(|(_, it)| it.issuer != Issuer::Cluster);
        self.uploaded(host).or(trusted).or_else(retired).or(own)
    }

    /// Returns whether a host would get the cluster's certificate until its order completes, were the certificate
    /// stored under `name` deleted.
    pub fn stands_in(&self, name: &str, host: &str, now: Time) -> bool {
        let is_usable = |it: &Arc<Certificate>| it.issuer != Issuer::Cluster && it.expires_at > now;
        let has_own = || self.certificates.get(host).is_some_and(is_usable);
        let wildcard = names::wildcard_of(host);
        let is_affected = if name == host {
            wildcard.is_none_or(|it| self.uploaded(&it).is_none())
        } else {
            wildcard.is_some_and(|it| it == name) && !has_own()
        };
        self.acme.is_some() && names::is_public(host) && is_affected
    }

    /// Visits every sealed value, to seal it with another key.
    pub fn visit_sealed(&mut self, visit: &mut dyn FnMut(&mut Sealed)) {
        if let Some(authority) = &mut self.authority {
            visit(&mut Arc::make_mut(authority).key);
        }
        if let Some(acme) = self.acme.as_mut().map(Arc::make_mut) {
            let external = acme.external.iter_mut().map(|it| &mut it.key);
            acme.account.iter_mut().chain(external).for_each(&mut *visit);
        }
        let hosts = self.certificates.keys().chain(self.orders.keys()).cloned();
        for host in hosts.collect::<BTreeSet<_>>() {
            let certificate = self.certificates.get_mut(&host).map(|it| &mut Arc::make_mut(it).key);
            let order = self.orders.get_mut(&host).map(|it| &mut Arc::make_mut(it).key);
            certificate.into_iter().chain(order).for_each(&mut *visit);
        }
    }
}
