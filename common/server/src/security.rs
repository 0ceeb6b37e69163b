//! A daemon's certificates, credentials and ACLs, and their reload on SIGHUP.

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use protocol::access::{Acls, Credential, Credentials, CredentialsError};
use protocol::reloadable::Reloadable;
use protocol::rpc::ConnectOptions;
use protocol::tls::{CertificateInfo, Tls, TlsError, TlsFlags};
use tokio::signal::unix::{SignalKind, signal};

use crate::metrics::Metrics;

/// Interval between warnings about an invalid or expiring certificate.
const CERTIFICATE_CHECK: Duration = Duration::from_secs(3600);

/// The flags that name the security settings.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    /// Certificate, key and CAs.
    pub tls: TlsFlags,
    /// The credential that this daemon presents.
    pub credential: Option<PathBuf>,
    /// The credentials that this daemon accepts.
    pub credentials: Option<PathBuf>,
    /// The ACLs as parsed at startup.
    pub acls: Option<Acls>,
    /// Whether the cluster's CA issues and renews the certificate. Clients can then authenticate with theirs.
    pub is_managed: bool,
}

impl Sources {
    /// Replaces the TLS flags with the files of a node.
    #[must_use]
    pub fn managed(
        self,
        [certificate, key, trusted]: [PathBuf; 3],
        allows_plaintext: bool,
    ) -> Self {
        let tls = TlsFlags {
            ssl_cert_file: Some(certificate),
            ssl_key_file: Some(key),
            ssl_ca_file: Some(trusted),
            ssl_support_downgrade: allows_plaintext || self.tls.ssl_support_downgrade,
            ..TlsFlags::default()
        };
        Self { tls, is_managed: true, ..self }
    }
}

/// The security settings in effect.
#[derive(Debug, Default)]
pub struct Security {
    sources: Sources,
    connect: ConnectOptions,
    credentials: Reloadable<Credentials>,
    acls: Option<Reloadable<Acls>>,
    reloads: AtomicU64,
    last_reload_failed: AtomicBool,
}

type ReloadError = Box<dyn Error + Send + Sync>;

impl Security {
    /// Returns whether the flags let every client connect to a TLS port without TLS.
    pub fn allows_plaintext(&self) -> bool {
        self.sources.tls.ssl_support_downgrade
    }

    /// Reads all files.
    pub fn load<E: From<TlsError> + From<CredentialsError>>(sources: Sources) -> Result<Self, E> {
        let load = if sources.is_managed { Tls::load_requesting_certificates } else { Tls::load };
        let tls = load(&sources.tls)?;
        let credential = sources.credential.as_deref().map(Credential::load).transpose()?;
        let credentials = sources.credentials.as_deref().map(Credentials::load).transpose()?;
        Ok(Self {
            connect: ConnectOptions { tls, credential },
            credentials: Reloadable::new(credentials.unwrap_or_default()),
            acls: sources.acls.clone().map(Reloadable::new),
            sources,
            ..Self::default()
        })
    }

    /// Reads all files and returns every error.
    pub fn check<E: From<TlsError> + From<CredentialsError>>(sources: &Sources) -> Vec<E> {
        let own = sources.credential.as_deref().and_then(|path| Credential::load(path).err());
        let accepted =
            sources.credentials.as_deref().and_then(|path| Credentials::load(path).err());
        let tls = Tls::load(&sources.tls).err().map(E::from);
        own.into_iter().chain(accepted).map(E::from).chain(tls).collect()
    }

    /// Returns this daemon's TLS configuration and credential. Both follow later reloads.
    pub fn connect_options(&self) -> ConnectOptions {
        self.connect.clone()
    }

    /// Returns the credentials that are currently accepted.
    pub fn credentials(&self) -> Arc<Credentials> {
        self.credentials.get()
    }

    /// Returns the current ACLs, if any are configured.
    pub fn acls(&self) -> Option<Arc<Acls>> {
        self.acls.as_ref().map(Reloadable::get)
    }

    /// Adds the `security/*` metrics.
    pub fn add_metrics(&self, metrics: &mut Metrics) {
        let expiry = self.certificate().and_then(|it| it.not_after.duration_since(UNIX_EPOCH).ok());
        metrics.gauge("security/certificate_expiry_secs", expiry.unwrap_or_default().as_secs_f64());
        metrics.counter("security/reloads", self.reloads.load(Ordering::Acquire) as f64);
        let failed = self.last_reload_failed.load(Ordering::Relaxed);
        metrics.gauge("security/last_reload_failed", f64::from(u8::from(failed)));
    }

    /// Installs the SIGHUP handler immediately. The returned future performs the reloads and warns
    /// about the certificate; it never completes.
    pub fn watch(self: Arc<Self>) -> impl Future<Output = ()> {
        let mut hangups = signal(SignalKind::hangup())
            .inspect_err(|error| tracing::error!(%error, "cannot install the SIGHUP handler"))
            .ok();
        async move {
            loop {
                // A managed certificate may be short-lived, and a failed renewal logs its own warning.
                let certificate = self.certificate().filter(|_| !self.sources.is_managed);
                if let Some(warning) = certificate.and_then(|it| it.warning(SystemTime::now())) {
                    tracing::warn!("{warning}");
                }
                tokio::select! {
                    Some(()) = async { hangups.as_mut()?.recv().await } => {}
                    () = tokio::time::sleep(CERTIFICATE_CHECK) => continue,
                }
                let security = Arc::clone(&self);
                // Joining fails only at shutdown.
                let _ = tokio::task::spawn_blocking(move || security.reload()).await;
            }
        }
    }

    fn certificate(&self) -> Option<CertificateInfo> {
        self.connect.tls.as_ref()?.certificate()
    }

    /// Rereads only the certificate and the CAs, so that an invalid ACL file cannot hold up a renewal. Blocks.
    pub fn reload_certificates(&self) {
        match (&self.connect.tls, Tls::load_requesting_certificates(&self.sources.tls)) {
            (Some(current), Ok(Some(next))) => current.replace(&next),
            (_, Err(error)) => {
                tracing::error!(
                    error = &error as &dyn Error,
                    "cannot load the renewed certificate"
                );
            }
            _ => {}
        }
    }

    fn reload(&self) {
        let result = self.try_reload();
        self.last_reload_failed.store(result.is_err(), Ordering::Relaxed);
        if let Err(error) = result {
            tracing::error!(error, "cannot reload security settings; keeping the previous ones");
        } else {
            tracing::info!("reloaded certificates, credentials and ACLs");
        }
        self.reloads.fetch_add(1, Ordering::Release);
    }

    /// Applies all files, or none if any is invalid.
    fn try_reload(&self) -> Result<(), ReloadError> {
        let acls = self.sources.acls.as_ref().map(Acls::reread).transpose()?;
        let next = Self::load::<ReloadError>(Sources { acls, ..self.sources.clone() })?;
        let defect = |of: &Self| of.certificate()?.defect(SystemTime::now());
        if let (None, Some(defect)) = (defect(self), defect(&next)) {
            return Err(defect.into());
        }
        if let (Some(current), Some(next)) = (&self.connect.credential, &next.connect.credential) {
            if current.principal != next.principal {
                return Err("changing the principal in --credential requires a restart".into());
            }
            current.set_secret(next.secret());
        }
        if let (Some(current), Some(next)) = (&self.connect.tls, &next.connect.tls) {
            current.replace(next);
        }
        if let (Some(current), Some(next)) = (&self.acls, next.acls()) {
            current.set(next);
        }
        self.credentials.set(next.credentials());
        Ok(())
    }
}
