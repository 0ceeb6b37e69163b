//! Asks the server when to renew a certificate: ACME Renewal Information (ARI), of RFC 9773.

use std::time::Duration;

use instant_acme::CertificateIdentifier;

use super::{Client, Error, other};
use crate::certificates;

/// The pause between two requests about a certificate, unless the server names another.
pub const CHECK_INTERVAL: Duration = Duration::from_hours(6);
/// The limits on the pause that a server names.
const CHECK_INTERVALS: [Duration; 2] = [Duration::from_secs(60), Duration::from_hours(24)];
/// A certificate is kept at least this long, so that a server whose windows all lie in the past causes no loop of orders.
const AGE_MIN_SECONDS: u64 = 2 * 3600;

/// What the server advises about a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Advice {
    /// In Unix seconds. `None` if the server has no ARI.
    pub renew_at: Option<u64>,
    /// When to ask again.
    pub check_after: Duration,
}

pub(super) fn identifier(chain: &str) -> Option<CertificateIdentifier<'static>> {
    let chain = certificates::parse_chain(chain).ok()?;
    CertificateIdentifier::try_from(chain.first()?).ok().map(CertificateIdentifier::into_owned)
}

impl Client {
    /// Picks a time in the window that the server suggests. The same certificate and window give the same time.
    pub async fn advice(&self, chain: &str) -> Result<Advice, Error> {
        let id = identifier(chain)
            .ok_or_else(|| other("the certificate has no authority key identifier"))?;
        let (window, pause) = match self.account.renewal_info(&id).await {
            Ok((info, pause)) => (info.suggested_window, pause),
            Err(instant_acme::Error::Unsupported(_)) => {
                return Ok(Advice { renew_at: None, check_after: CHECK_INTERVAL });
            }
            Err(error) => return Err(self.transport.error(&error)),
        };
        let [start, end] = [window.start, window.end].map(|it| it.unix_timestamp().max(0) as u64);
        if end <= start {
            return Err(other("the suggested window is empty"));
        }
        // Serial numbers are random, which spreads the renewals over the window.
        let spread =
            id.serial.bytes().fold(0_u64, |sum, it| sum.wrapping_mul(257).wrapping_add(it.into()));
        let [issued_at, expires_at] = certificates::period(chain).map_err(other)?;
        let margin = expires_at.saturating_sub(issued_at) / 10;
        let chosen = (start + spread % (end - start)).min(expires_at - margin);
        Ok(Advice {
            renew_at: Some(chosen.max(issued_at + margin.min(AGE_MIN_SECONDS))),
            check_after: pause.clamp(CHECK_INTERVALS[0], CHECK_INTERVALS[1]),
        })
    }
}
