//! Process-wide TLS and authentication settings of client commands.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use clap::error::ErrorKind;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use protocol::access::Credential;
use protocol::tls::{Authorities, Trust};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_util::either::Either;

use super::address::Address;
use crate::flags::{ssl_prefix, variables};
use crate::say::chain;

static TRUST: OnceLock<Trust> = OnceLock::new();
static CREDENTIAL: OnceLock<Credential> = OnceLock::new();

tokio::task_local! {
    static OTHER_CLUSTER: &'static OtherCluster;
}

/// Settings for a second cluster, which must not receive the process-wide credential.
pub(crate) struct OtherCluster {
    trust: Option<Trust>,
    credential: Option<Credential>,
}

impl OtherCluster {
    /// Loads the files. Like the process-wide settings, the result lives until exit.
    pub(crate) fn load(
        ca_file: Option<&Path>,
        certificate: Option<(&Path, &Path)>,
        credential: Option<&Path>,
    ) -> anyhow::Result<&'static Self> {
        let trust = ca_file.map(|file| Trust::load(Some(file), certificate)).transpose()?;
        let credential = credential.map(Credential::load).transpose()?;
        Ok(Box::leak(Box::new(Self { trust, credential })))
    }

    /// Runs requests with these settings.
    pub(crate) async fn scope<T>(&'static self, requests: impl Future<Output = T>) -> T {
        OTHER_CLUSTER.scope(self, requests).await
    }
}

/// TLS and authentication flags. The environment variables are shared with the daemons.
#[derive(Debug, Args)]
struct TrustFlags {
    /// Use TLS, and verify servers against the CA certificates in this PEM file
    #[arg(
        long = "ssl-ca-file",
        global = true,
        help_heading = "Connection",
        value_name = "PATH",
        env = "LIBPROCESS_SSL_CA_FILE"
    )]
    authorities: Option<PathBuf>,

    /// PEM client certificate, for servers that require one
    #[arg(
        long = "ssl-cert-file",
        global = true,
        help_heading = "Connection",
        value_name = "PATH",
        env = "LIBPROCESS_SSL_CERT_FILE"
    )]
    certificate: Option<PathBuf>,

    /// PEM private key of the client certificate
    #[arg(
        long = "ssl-key-file",
        global = true,
        help_heading = "Connection",
        value_name = "PATH",
        env = "LIBPROCESS_SSL_KEY_FILE"
    )]
    key: Option<PathBuf>,

    /// JSON file with the credential to authenticate with: {"principal":"ops","secret":"…"}
    #[arg(
        long,
        global = true,
        help_heading = "Connection",
        value_name = "PATH",
        env = "MESOLITH_CREDENTIAL"
    )]
    credential: Option<PathBuf>,
}

/// Loads the TLS files and the credential during argument parsing, before any connection.
#[derive(Debug)]
pub(crate) struct ClientSecurity;

impl FromArgMatches for ClientSecurity {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let flags = TrustFlags::from_arg_matches(matches)?;
        let invalid = |error: anyhow::Error| {
            clap::Error::raw(ErrorKind::ValueValidation, format!("{}\n", chain(&error)))
        };
        let variables = ssl_prefix::upgrade(&variables());
        let path = |name: &str| variables.get(&format!("LIBPROCESS_SSL_{name}")).map(PathBuf::from);
        let ca_file = flags.authorities.or_else(|| path("CA_FILE"));
        if ca_file.is_some() || ssl_prefix::is_enabled(&variables) {
            let certificate = flags.certificate.or_else(|| path("CERT_FILE"));
            let key = flags.key.or_else(|| path("KEY_FILE"));
            let own = certificate.as_deref().zip(key.as_deref());
            let trust = Authorities::load(ca_file.as_deref(), path("CA_DIR").as_deref())
                .and_then(|authorities| Trust::new(&authorities, own))
                .map_err(|error| invalid(error.into()))?;
            let _ = TRUST.set(trust);
        }
        if let Some(path) = &flags.credential {
            let credential = Credential::load(path).map_err(|error| invalid(error.into()))?;
            let _ = CREDENTIAL.set(credential);
        }
        Ok(Self)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|_| ())
    }
}

impl Args for ClientSecurity {
    fn augment_args(command: Command) -> Command {
        TrustFlags::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        TrustFlags::augment_args_for_update(command)
    }
}

/// Returns the TLS configuration, if TLS is enabled.
pub(crate) fn trust() -> Option<&'static Trust> {
    OTHER_CLUSTER.try_with(|&other| other.trust.as_ref()).unwrap_or(TRUST.get())
}

/// Returns the configured credential.
pub(crate) fn credential() -> Option<&'static Credential> {
    OTHER_CLUSTER.try_with(|&other| other.credential.as_ref()).unwrap_or(CREDENTIAL.get())
}

/// Sets the credential from `--principal` and `--secret`.
pub(crate) fn set_credential(principal: &str, secret: &str) -> anyhow::Result<()> {
    let credential =
        serde_json::from_value(serde_json::json!({"principal": principal, "secret": secret}))?;
    CREDENTIAL.set(credential).map_err(|_| anyhow::anyhow!("--secret conflicts with --credential"))
}

/// Returns the principal to record in reservations and volumes.
pub(crate) fn principal() -> Option<String> {
    credential().map(|credential| credential.principal.clone())
}

/// Performs the TLS handshake, if TLS is enabled.
pub(super) async fn secure(
    address: &Address,
    stream: TcpStream,
) -> io::Result<Either<TcpStream, TlsStream<TcpStream>>> {
    let Some(trust) = trust() else { return Ok(Either::Left(stream)) };
    let name = |host: &str| ServerName::try_from(host.to_owned()).map_err(io::Error::other);
    let result = trust.connector.connect(name(address.host())?, stream).await;
    match (result, address.hostname()) {
        // An agent is reached by IP address, but its certificate may name only its host.
        (Err(error), Some(hostname)) if error.kind() == io::ErrorKind::InvalidData => {
            let stream = TcpStream::connect(address.as_str()).await?;
            trust.connector.connect(name(hostname)?, stream).await.map(Either::Right)
        }
        (result, _) => result.map(Either::Right),
    }
}
