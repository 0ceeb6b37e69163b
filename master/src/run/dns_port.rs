//! Opens the DNS port at startup, and serves it once the journal is open.

use std::net::SocketAddr;
use std::sync::Arc;

use dns::{Listener, Server};
use journal::Journal;

use super::RunError;
use crate::config::{DnsFlags, Flags};
use crate::frontends;
use crate::quorum::replica::Reader;
use crate::service::names::Names;

pub(super) struct DnsPort<'a> {
    flags: &'a DnsFlags,
    address: SocketAddr,
    listener: Listener,
}

impl<'a> DnsPort<'a> {
    /// Returns `None` without `--dns-port`.
    pub(super) fn open(config: &Flags, flags: &'a DnsFlags) -> Result<Option<Self>, RunError> {
        let Some(port) = flags.dns_port else { return Ok(None) };
        let address = SocketAddr::new(config.ip(), port);
        let listener =
            Listener::bind(address).map_err(|source| RunError::Listen { address, source })?;
        tracing::info!(%address, domain = %flags.dns_domain, "DNS server listening");
        Ok(Some(Self { flags, address, listener }))
    }

    /// Serves queries until the server is dropped.
    pub(super) fn serve(
        self,
        journal: &Journal,
        committed: &Reader,
    ) -> Result<(Server, Arc<dyn Names>), RunError> {
        frontends::dns::serve(self.listener, self.flags, journal.clone(), committed.clone())
            .map_err(|source| RunError::Listen { address: self.address, source })
    }
}
