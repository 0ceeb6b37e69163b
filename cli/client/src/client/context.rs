//! The context that a command uses, and its refresh when the cluster's masters or CA have changed.

use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use contexts::{Context, Contexts};
use protocol::tls::{Authorities, Trust};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;

use super::address::Address;
use super::source::MasterSource;

/// The masters of a command without `--master` and without a context.
pub(crate) const DEFAULT_MASTER: &str = "127.0.0.1";
/// A refresh must not noticeably delay the end of a command.
pub(super) const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);

static SELECTED: OnceLock<(String, Context)> = OnceLock::new();
/// The master that last responded to this process.
static RESPONDED: Mutex<Option<Address>> = Mutex::new(None);

/// Selects the context of this process. With explicit `masters`, a corrupt file does not fail the command.
pub(super) fn select(
    name: Option<&str>,
    masters: &[MasterSource],
) -> anyhow::Result<Option<&'static Context>> {
    let all = match Contexts::load() {
        Err(_) if name.is_none() && !masters.is_empty() => return Ok(None),
        all => all?,
    };
    let masters: Vec<_> = masters.iter().flat_map(MasterSource::texts).collect();
    let found = all.select(name, &masters)?;
    Ok(found.map(|(name, it)| &SELECTED.get_or_init(|| (name.to_owned(), it.clone())).1))
}

/// Returns the context of this process, with its name.
pub(crate) fn selected() -> Option<&'static (String, Context)> {
    SELECTED.get()
}

/// Returns the masters of a command without `--master`.
pub(crate) fn default_masters() -> Vec<MasterSource> {
    match selected() {
        Some((_, context)) => masters_of(context),
        None => DEFAULT_MASTER.parse().into_iter().collect(),
    }
}

/// Returns the masters of a context.
pub(crate) fn masters_of(context: &Context) -> Vec<MasterSource> {
    context.addresses().filter_map(|it| it.parse().ok()).collect()
}

/// Parses PEM certificates.
pub(crate) fn certificates(pem: &str) -> anyhow::Result<Vec<CertificateDer<'static>>> {
    let all: Vec<_> = CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<_, _>>()
        .unwrap_or_default();
    Some(all).filter(|it| !it.is_empty()).context("the CA has no valid certificate in PEM")
}

/// Returns the CAs of a context, or `None` if it uses no TLS.
pub(super) fn authorities(context: &Context) -> anyhow::Result<Option<Authorities>> {
    Ok(match &context.ca {
        Some(pem) => Some(Authorities::from_certificates(certificates(pem)?)),
        None if context.public_ca => Some(Authorities::load(None, None)?),
        None => None,
    })
}

/// Returns the TLS configuration of a context.
pub(super) fn trust(context: &Context) -> anyhow::Result<Option<Trust>> {
    let own = context.certificate.as_ref().map(|(certificate, key)| (&**certificate, &**key));
    Ok(authorities(context)?.map(|it| Trust::new(&it, own)).transpose()?)
}

/// Records that a master has responded.
pub(super) fn note_response(master: &Address) {
    *RESPONDED.lock().unwrap_or_else(PoisonError::into_inner) = Some(master.clone());
}

/// Moves the master that last responded to the front, so that a silent one delays only one request.
pub(super) fn prefer_responsive(masters: &mut [Address]) {
    let latest = responsive();
    masters.sort_by_key(|it| latest.as_ref() != Some(it));
}

/// Returns the master that last responded.
pub(super) fn responsive() -> Option<Address> {
    RESPONDED.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

/// Returns the context to refresh, with its name.
pub(super) fn refreshable() -> Option<&'static (String, Context)> {
    selected().filter(|it| it.1.ca.is_some())
}

/// Stores a refreshed context, unless another command has replaced it meanwhile.
pub(super) fn store(name: &str, old: &Context, new: Context) -> anyhow::Result<()> {
    Ok(contexts::update(|all| {
        if let Some(stored) = all.contexts.get_mut(name).filter(|it| **it == *old) {
            *stored = new;
        }
        Ok(())
    })?)
}
