//! Seals and opens the ingress's keys on behalf of the leader. Errors are texts for the operator.

use ingress::certificates::{self, Pair};
use platform_state::Sealed;
use platform_state::ingress::{Certificate, Issuer, key_context};
use statemachine::Time;

use crate::service::keys;
use crate::service::master::Master;

/// A master in the term that it leads.
#[derive(Clone, Copy)]
pub(crate) struct Store<'a> {
    pub(crate) master: &'a Master,
    pub(crate) term: u64,
}

impl Store<'_> {
    pub(super) fn seconds(self) -> u64 {
        self.master.calendar_time().0 / 1000
    }

    pub(crate) async fn seal(self, context: &str, plaintext: &[u8]) -> Result<Sealed, String> {
        keys::seal(self.master, self.term, context, plaintext).await.map_err(|it| it.to_string())
    }

    pub(super) fn open(self, context: &str, sealed: &Sealed) -> Result<Vec<u8>, String> {
        self.master.keyring.open(context, sealed).map(|it| it.to_vec()).map_err(|it| it.to_string())
    }

    pub(super) fn open_text(self, context: &str, sealed: &Sealed) -> Result<String, String> {
        String::from_utf8(self.open(context, sealed)?).map_err(|it| it.to_string())
    }

    /// Checks that a pair can serve a host, and returns its stored form.
    pub(crate) async fn prepare(
        self,
        host: &str,
        pair: &Pair,
        issuer: Issuer,
    ) -> Result<Certificate, String> {
        let validity =
            certificates::check(pair, host, self.seconds()).map_err(|it| it.to_string())?;
        Ok(Certificate {
            issuer,
            chain: certificates::certificates_only(&pair.chain).map_err(|it| it.to_string())?,
            key: self.seal(&key_context(host), pair.key.as_bytes()).await?,
            expires_at: Time(validity.expires_at * 1000),
            renew_at: Time(validity.renew_at * 1000),
        })
    }
}
