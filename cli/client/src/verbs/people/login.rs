//! `mesolith login`: authenticates to a cluster, and saves it as the current context.

use std::io::{self, BufRead, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use contexts::{Context, Contexts};
use identity::api::{CreatedToken, Methods};
use identity::token::Bearer;
use nix::sys::termios::{self, LocalFlags, SetArg};
use protocol::access::Credential;

use super::browser::SsoFlags;
use crate::client::{self, Leader, MasterSource, OtherCluster};
use crate::say::say;
use crate::verbs::block_on;

/// The limit on a token that is read from stdin.
const INPUT_BYTES_MAX: u64 = 4096;

const EXAMPLES: &str = "\
Without a flag that selects a method, it uses single sign-on if the cluster has it and stdin is a
terminal, and otherwise reads a token from stdin.

Examples:
  mesolith login 10.0.0.1 --ca-hash 3f9a…      # as `mesolith token create` prints it
  mesolith login https://mesolith.example.org:443 --sso --context prod
  mesolith login                               # again, to the current context";

/// Sign in to a cluster, and save it as the context that other commands use
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Login {
    /// Comma-separated master addresses; https:// selects TLS with the public CAs [default: those of the context]
    #[arg(value_name = "HOST:PORT,...", env = "MESOLITH_MASTER", hide_env_values = true)]
    masters: Option<String>,

    /// Name of the context [default: the one with these masters, or else the first master's host]
    #[arg(long, visible_alias = "name", value_name = "NAME", env = "MESOLITH_CONTEXT")]
    context: Option<String>,

    /// Trust the cluster's CA if it has this SHA-256 hash, which `mesolith whoami` shows
    #[arg(long, value_name = "HEX")]
    ca_hash: Option<String>,

    /// Use TLS, and verify the masters against the CA certificates in this PEM file
    #[arg(long, value_name = "PATH", env = "LIBPROCESS_SSL_CA_FILE")]
    ssl_ca_file: Option<PathBuf>,

    /// PEM client certificate, for masters that require one
    #[arg(long, value_name = "PATH", requires = "ssl_key_file")]
    ssl_cert_file: Option<PathBuf>,

    /// PEM private key of the client certificate
    #[arg(long, value_name = "PATH", requires = "ssl_cert_file")]
    ssl_key_file: Option<PathBuf>,

    /// Read the token from this file, or from stdin for -
    #[arg(long, value_name = "PATH", conflicts_with_all = ["sso", "device", "credential"])]
    token_file: Option<PathBuf>,

    /// Exchange the password in this JSON file for a session: {"principal":"ops","secret":"…"}
    #[arg(long, value_name = "PATH", conflicts_with_all = ["sso", "device"])]
    credential: Option<PathBuf>,

    /// Log in to masters on other hosts that use no TLS. The network can then read the token
    #[arg(long)]
    allow_plaintext: bool,

    #[command(flatten)]
    single_sign_on: SsoFlags,
}

/// Returns whether the requests of a context use TLS, or stay on this host.
fn is_protected(context: &Context) -> bool {
    let is_local = |address: &String| {
        address.parse::<client::Address>().is_ok_and(|address| {
            let host = address.host();
            host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback())
        })
    };
    context.ca.is_some() || context.public_ca || context.addresses().all(is_local)
}

impl Login {
    pub(super) fn run(self) -> anyhow::Result<()> {
        block_on(Box::pin(self.login())).context("cannot log in")
    }

    async fn login(&self) -> anyhow::Result<()> {
        let (name, mut context) = self.cluster().await?;
        let leader = Leader::new(client::masters_of(&context));
        let anonymous = OtherCluster::of(&context, None)?;
        let methods = match anonymous.scope(leader.call(routes::METHODS)).await {
            Err(error) if context.ca.is_none() => {
                return Err(client::explain_trust(&leader, error).await);
            }
            methods => methods?,
        };
        let mut until = String::new();
        if methods.authenticates {
            anyhow::ensure!(
                self.allow_plaintext || is_protected(&context),
                "the masters use no TLS, so the network could read the token; enable TLS, or pass --allow-plaintext"
            );
            context.token = Some(self.token(&context, &leader, &methods).await?.expose());
            let whoami = leader.call(routes::WHOAMI);
            let identity = OtherCluster::of(&context, None)?.scope(whoami).await?;
            until = identity.token.map_or_default(|it| format!(" until {}", it.expires));
            context.principal = identity.principal;
        }
        if context.ca.is_some() {
            context = client::discover(&context, &leader).await.unwrap_or(context);
        }
        let outcome = match &context.principal {
            Some(principal) => format!("logged in as {principal}{until}"),
            None => "the cluster requires no login".to_owned(),
        };
        contexts::save(&name, context)?;
        say(&format!("{outcome}; the current context is {name}"));
        Ok(())
    }

    /// Returns the name of the context, and how to reach the cluster.
    async fn cluster(&self) -> anyhow::Result<(String, Context)> {
        let text = self.masters.as_deref().unwrap_or_default();
        let source =
            self.masters.as_ref().map(|it| it.replace("https://", "").parse::<MasterSource>());
        let masters: Vec<_> = source.transpose()?.iter().flat_map(MasterSource::texts).collect();
        let all = Contexts::load()?;
        let known = all.select(self.context.as_deref().filter(|_| masters.is_empty()), &masters)?;
        let mut context = match known {
            Some((_, known)) => Context { token: None, principal: None, ..known.clone() },
            None if masters.is_empty() => bail!("there is no context yet; name the masters"),
            None => Context::default(),
        };
        if known.is_none() {
            context.masters = masters;
        }
        let host = context.masters.first().map(|it| it.strip_suffix(":5050").unwrap_or(it));
        let name = self
            .context
            .as_deref()
            .or(known.map(|it| it.0))
            .or(host)
            .unwrap_or_default()
            .to_owned();
        contexts::check_name(&name)?;
        if let (Some(certificate), Some(key)) = (&self.ssl_cert_file, &self.ssl_key_file) {
            context.certificate =
                Some((std::path::absolute(certificate)?, std::path::absolute(key)?));
        }
        if let Some(hash) = &self.ca_hash {
            let leader = Leader::new(client::masters_of(&context));
            context.ca = Some(client::fetch_ca(&leader, hash).await?);
        } else if let Some(path) = &self.ssl_ca_file {
            context.ca = Some(client::read_ca(path)?);
        } else if let Some(pem) = std::env::var("MESOLITH_CA").ok().filter(|it| !it.is_empty()) {
            context.ca = Some(pem);
        } else if text.starts_with("https://") && context.ca.is_none() {
            context.public_ca = true;
        }
        Ok((name, context))
    }

    async fn token(
        &self,
        context: &Context,
        leader: &Leader,
        methods: &Methods,
    ) -> anyhow::Result<Bearer> {
        let variable = std::env::var("MESOLITH_TOKEN").ok().filter(|it| !it.is_empty());
        let is_chosen =
            self.token_file.is_some() || self.credential.is_some() || variable.is_some();
        if self.single_sign_on.is_set()
            || !is_chosen && methods.has_sso && io::stdin().is_terminal()
        {
            let session =
                OtherCluster::of(context, None)?.scope(self.single_sign_on.sign_in(leader)).await?;
            return Ok(session.token.parse()?);
        }
        if let Some(path) = &self.credential {
            let cluster = OtherCluster::of(context, Some(Credential::load(path)?))?;
            let session: CreatedToken = cluster.scope(leader.call(routes::OPEN_SESSION)).await?;
            return Ok(session.token.parse()?);
        }
        match (self.token_file.as_deref(), variable) {
            (Some(path), _) if path != Path::new("-") => client::read_token(path),
            (None, Some(token)) => token.parse().context("cannot use MESOLITH_TOKEN"),
            _ => match read_secret("Token")?.trim() {
                "" => bail!("stdin has no token; pass one there, or use --sso or --credential"),
                token => Ok(token.parse()?),
            },
        }
    }
}

/// Returns the command with which others log in to the cluster of this process.
pub(super) async fn command_for(leader: &Leader) -> String {
    let masters: Vec<_> =
        leader.addresses().await.iter().flatten().map(ToString::to_string).collect();
    let trust =
        match leader.call(routes::AUTHORITY).await.ok().and_then(|it| client::ca_hash(&it.trusted))
        {
            _ if client::selected_context().is_some_and(|it| it.1.public_ca) => {
                return format!("mesolith login https://{}", masters.join(","));
            }
            Some(hash) => format!(" --ca-hash {hash}"),
            None if client::trust().is_some() => " --ssl-ca-file FILE".to_owned(),
            None => String::new(),
        };
    format!("mesolith login {}{trust}", masters.join(","))
}

/// Reads one line from stdin, which a terminal does not echo.
pub(super) fn read_secret(prompt: &str) -> anyhow::Result<String> {
    let stdin = io::stdin();
    let original = termios::tcgetattr(&stdin).ok();
    if let Some(mut silent) = original.clone() {
        silent.local_flags.remove(LocalFlags::ECHO);
        silent.local_flags.insert(LocalFlags::ECHONL);
        termios::tcsetattr(&stdin, SetArg::TCSANOW, &silent)?;
        write!(io::stderr(), "{prompt}: ")?;
    }
    let mut line = String::new();
    let read = stdin.lock().take(INPUT_BYTES_MAX).read_line(&mut line);
    if let Some(original) = original {
        termios::tcsetattr(&stdin, SetArg::TCSANOW, &original)?;
    }
    read.context("cannot read stdin")?;
    Ok(line)
}
