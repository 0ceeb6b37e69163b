//! Chooses the certificate of a TLS handshake.

use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::server::{ClientHello, ResolvesServerCert};
use tokio_rustls::rustls::sign::CertifiedKey;

use crate::certificates;
use crate::config::{Config, Entry};

/// The name under which the certificate for handshakes without a server name is stored.
const UNNAMED: &str = "";

/// A certificate with the entry that it was parsed from.
type Parsed = (Arc<Entry>, Arc<CertifiedKey>);

/// The certificates by host.
#[derive(Debug)]
pub(super) struct Certificates {
    hosts: ArcSwap<HashMap<String, Parsed>>,
    /// Completes the handshake for an unknown host, so that its request gets 404.
    fallback: Arc<CertifiedKey>,
}

impl Certificates {
    pub(super) fn new() -> io::Result<Self> {
        let pair = certificates::placeholder().map_err(io::Error::other)?;
        let fallback = certificates::load(&pair.chain, &pair.key).map_err(io::Error::other)?;
        Ok(Self { hosts: ArcSwap::default(), fallback: Arc::new(fallback) })
    }

    pub(super) fn update(&self, config: &Config) {
        let (earlier, mut hosts) = (self.hosts.load_full(), HashMap::new());
        for entry in config.values() {
            let Entry::Certificate(it) = &**entry else { continue };
            let key = match earlier.get(&it.host) {
                Some((source, key)) if Arc::ptr_eq(source, entry) => key.clone(),
                // The masters have checked it.
                _ => match certificates::load(&it.chain, &it.key) {
                    Ok(key) => Arc::new(key),
                    Err(_) => continue,
                },
            };
            // Clients send no server name for an IP address.
            if it.host.parse::<IpAddr>().is_ok() {
                hosts.entry(UNNAMED.to_owned()).or_insert_with(|| (entry.clone(), key.clone()));
            }
            hosts.insert(it.host.clone(), (entry.clone(), key));
        }
        self.hosts.store(Arc::new(hosts));
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let (hosts, name) = (self.hosts.load(), hello.server_name().unwrap_or(UNNAMED));
        let name = name.trim_end_matches('.');
        let found =
            hosts.get(name).or_else(|| hosts.get(&format!("*.{}", name.split_once('.')?.1)));
        Some(found.map_or(&self.fallback, |(_, key)| key).clone())
    }
}

pub(super) fn acceptor(certificates: Arc<Certificates>) -> io::Result<TlsAcceptor> {
    let mut config = ServerConfig::builder_with_provider(Arc::new(http_client::tls::provider()))
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .with_no_client_auth()
        .with_cert_resolver(certificates);
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec(), b"http/1.0".to_vec()];
    config.ticketer = ring::Ticketer::new().map_err(io::Error::other)?;
    Ok(TlsAcceptor::from(Arc::new(config)))
}
