//! Process-wide TLS and authentication settings of client commands.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use anyhow::Context as _;
use clap::error::ErrorKind;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use contexts::Context;
use identity::token::Bearer;
use mesolith_framework::env::Setting;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use platform_state::audit::TEXT_CHARS_MAX;
use protocol::access::Credential;
use protocol::tls::{Authorities, Trust};

use super::address::Address;
use super::context;
use super::files::{read_setting, read_token};
use super::source::MasterSource;
use crate::flags::{ssl_prefix, variables};
use crate::say::chain;

static TRUST: OnceLock<Trust> = OnceLock::new();
static CREDENTIAL: OnceLock<Credential> = OnceLock::new();
static TOKEN: OnceLock<Bearer> = OnceLock::new();
/// The regular file that `TOKEN` came from, in which it may be renewed.
static TOKEN_FILE: OnceLock<PathBuf> = OnceLock::new();
/// The percent-encoded `--reason`, which every request carries.
pub(crate) static REASON: OnceLock<String> = OnceLock::new();

tokio::task_local! {
    static OTHER_CLUSTER: &'static OtherCluster;
}

/// Settings for a second cluster, which must not receive the process-wide credential.
#[expect(missing_debug_implementations, reason = "it holds a credential")]
pub struct OtherCluster {
    trust: Option<Trust>,
    credential: Option<Credential>,
    token: Option<Bearer>,
}

impl OtherCluster {
    /// Sends requests without TLS and without credentials.
    pub(super) const ANONYMOUS: &'static Self =
        &Self { trust: None, credential: None, token: None };

    /// Loads the files. Like the process-wide settings, the result lives until exit.
    pub fn load(
        ca_file: Option<&Path>,
        certificate: Option<(&Path, &Path)>,
        credential: Option<&Path>,
    ) -> anyhow::Result<&'static Self> {
        let trust = ca_file.map(|file| Trust::load(Some(file), certificate)).transpose()?;
        let credential = credential.map(Credential::load).transpose()?;
        Ok(Box::leak(Box::new(Self { trust, credential, token: None })))
    }

    /// Uses the CA and the token of a context. A `credential` takes precedence over the token.
    pub fn of(context: &Context, credential: Option<Credential>) -> anyhow::Result<&'static Self> {
        let token = context.token.as_deref().map(str::parse).transpose()?;
        Ok(Box::leak(Box::new(Self { trust: context::trust(context)?, credential, token })))
    }

    /// Runs requests with these settings.
    pub async fn scope<T>(&'static self, requests: impl Future<Output = T>) -> T {
        OTHER_CLUSTER.scope(self, requests).await
    }
}

/// TLS and authentication flags. The environment variables are shared with the daemons.
#[derive(Args)]
struct TrustFlags {
    /// Context from `mesolith login` [default: the one that has the addresses of --master, or else the current one]
    #[arg(
        long = "context",
        global = true,
        help_heading = "Connection",
        value_name = "NAME",
        env = "MESOLITH_CONTEXT"
    )]
    context_name: Option<String>,

    /// File with the token to authenticate with; `MESOLITH_TOKEN` can hold the token itself, or `file://PATH`
    #[arg(long, global = true, help_heading = "Connection", value_name = "PATH")]
    token_file: Option<PathBuf>,

    /// The token itself, which other users can see in the process list
    #[arg(long, global = true, hide = true, env = "MESOLITH_TOKEN", hide_env_values = true)]
    token_text: Option<String>,

    /// Contact agents directly for logs, commands and volumes
    #[arg(long, global = true, hide = true, env = "MESOLITH_DIRECT", value_parser = clap::builder::FalseyValueParser::new())]
    direct: bool,

    /// The CA certificates in PEM, or `file://PATH`
    #[arg(long, global = true, hide = true, env = "MESOLITH_CA", hide_env_values = true)]
    ca_text: Option<String>,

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
        id = "ssl_key_file",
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

    /// Record why you make this change; `mesolith why` shows it
    #[arg(
        long,
        global = true,
        help_heading = "Audit",
        value_name = "TEXT",
        env = "MESOLITH_REASON",
        hide_env_values = true
    )]
    reason: Option<String>,
}

/// Loads the TLS files and the credential during argument parsing, before any connection.
#[derive(Debug)]
pub struct ClientSecurity;

impl TrustFlags {
    /// Sets the process-wide settings. Flags and variables take precedence over the context.
    fn install(self, masters: &[MasterSource]) -> anyhow::Result<()> {
        super::relay::IS_DIRECT.store(self.direct, std::sync::atomic::Ordering::Relaxed);
        let set = |it: Option<String>| it.filter(|it| !it.is_empty());
        if let Some(reason) = set(self.reason) {
            anyhow::ensure!(
                reason.chars().count() <= TEXT_CHARS_MAX,
                "--reason exceeds {TEXT_CHARS_MAX} characters"
            );
            let _ = REASON.set(utf8_percent_encode(&reason, NON_ALPHANUMERIC).to_string());
        }
        let context = context::select(set(self.context_name).as_deref(), masters)?;
        let variables = ssl_prefix::upgrade(&variables());
        let path = |name: &str| variables.get(&format!("LIBPROCESS_SSL_{name}")).map(PathBuf::from);
        let ca_file = self.authorities.or_else(|| path("CA_FILE"));
        let authorities = match (set(self.ca_text), context) {
            (Some(pem), _) if ca_file.is_none() => Some(Authorities::from_certificates(
                context::certificates(&read_setting(&pem)?).context("cannot use MESOLITH_CA")?,
            )),
            _ if ca_file.is_some() || ssl_prefix::is_enabled(&variables) => {
                Some(Authorities::load(ca_file.as_deref(), path("CA_DIR").as_deref())?)
            }
            (_, Some(context)) => context::authorities(context)?,
            (_, None) => None,
        };
        let certificate = self.certificate.or_else(|| path("CERT_FILE"));
        let own = certificate.zip(self.key.or_else(|| path("KEY_FILE")));
        let own = own.or_else(|| context?.certificate.clone());
        if let Some(authorities) = authorities {
            let own = own.as_ref().map(|(certificate, key)| (&**certificate, &**key));
            let _ = TRUST.set(Trust::new(&authorities, own)?);
        }
        let named = self.token_text.as_deref().and_then(|it| it.strip_prefix("file://"));
        let file = self.token_file.clone().or_else(|| named.map(PathBuf::from));
        if let Some(file) = file.filter(|it| it.is_file()) {
            let _ = TOKEN_FILE.set(file);
        }
        let saved = context.and_then(|it| it.token.as_ref());
        match (self.token_file, self.credential, set(self.token_text), saved) {
            (Some(path), ..) => drop(TOKEN.set(read_token(&path)?)),
            (_, Some(path), ..) => drop(CREDENTIAL.set(Credential::load(&path)?)),
            (.., Some(text), _) => {
                drop(TOKEN.set(read_setting(&text)?.parse().context("cannot use MESOLITH_TOKEN")?));
            }
            (.., Some(text)) => drop(TOKEN.set(text.parse().context("cannot use the context")?)),
            _ => {}
        }
        Ok(())
    }
}

impl FromArgMatches for ClientSecurity {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        // These are the ids of `--master` in the commands that have it.
        let masters = ["sources", "masters"]
            .map(|id| matches.try_get_many::<MasterSource>(id).ok().flatten());
        let masters: Vec<_> = masters.into_iter().flatten().flatten().cloned().collect();
        TrustFlags::from_arg_matches(matches)?.install(&masters).map(|()| Self).map_err(|error| {
            clap::Error::raw(ErrorKind::ValueValidation, format!("{}\n", chain(&error)))
        })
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
fn credential() -> Option<&'static Credential> {
    OTHER_CLUSTER.try_with(|&other| other.credential.as_ref()).unwrap_or(CREDENTIAL.get())
}

/// Returns the token, unless a credential takes precedence.
pub(super) fn token() -> Option<&'static Bearer> {
    let token = OTHER_CLUSTER.try_with(|&other| other.token.as_ref()).unwrap_or(TOKEN.get());
    token.filter(|_| credential().is_none())
}

/// Returns where a command that outlives its token finds the current one.
pub(super) fn renewed_token() -> Option<Setting> {
    let (token, is_own) = (token()?, OTHER_CLUSTER.try_with(|_| ()).is_err());
    let file = TOKEN_FILE.get().filter(|_| is_own).cloned();
    Some(file.map_or_else(|| Setting::Value(token.expose()), Setting::File))
}

/// Returns whether the client authenticates with a token, also as the secret of a credential. Only masters verify those.
pub(super) fn has_token() -> bool {
    token().is_some()
        || credential().is_some_and(|credential| Bearer::in_header(&credential.header()).is_some())
}

/// Returns the `Authorization` header for a server. An agent never receives a token, which it could use at the masters.
pub(super) fn authorization(server: &Address) -> Option<String> {
    let current = || renewed_token()?.read().ok().or_else(|| token().map(Bearer::expose));
    let token = current().filter(|_| !server.is_agent()).map(|it| format!("Bearer {it}"));
    token.or_else(|| credential().map(Credential::header))
}

/// Returns the credential for a master's gRPC service, which takes a token as the password.
pub(crate) fn rpc_credential() -> Option<Credential> {
    token().map(|it| Credential::new("token", it.expose())).or_else(|| credential().cloned())
}

/// Sets the credential from `--principal` and `--secret`.
pub(crate) fn set_credential(principal: &str, secret: &str) -> anyhow::Result<()> {
    let credential =
        serde_json::from_value(serde_json::json!({"principal": principal, "secret": secret}))?;
    CREDENTIAL.set(credential).map_err(|_| anyhow::anyhow!("--secret conflicts with --credential"))
}

/// Returns the principal to record in reservations and volumes.
pub(crate) fn principal() -> Option<String> {
    let is_saved = |it: &&Context| it.token.is_some() && it.token == token().map(Bearer::expose);
    let saved = || context::selected().map(|it| &it.1).filter(is_saved)?.principal.clone();
    credential().map(|credential| credential.principal.clone()).or_else(saved)
}
