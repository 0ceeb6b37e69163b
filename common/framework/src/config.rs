//! A scheduler's connection settings: the master string, the credential and the environment.

use std::fmt;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use contexts::Contexts;
use http::header::AUTHORIZATION;
use http::uri::Authority;

use crate::env::{self, Setting};
use crate::transport::client::Endpoint;
use crate::transport::tls::Tls;

const DEFAULT_PORT: u16 = 5050;
/// Well below the 30 seconds for which a new leader keeps the offers of an absent framework.
const DEFAULT_GRACE_PERIOD: Duration = Duration::from_secs(15);

/// How a scheduler reaches the masters, and authenticates.
#[derive(Clone)]
pub struct Config {
    #[doc(hidden)]
    pub masters: Vec<Masters>,
    /// Everything but the address.
    #[doc(hidden)]
    pub endpoint: Endpoint,
    /// The default of `FrameworkInfo.principal`.
    #[doc(hidden)]
    pub principal: Option<String>,
    /// How long the loss of the leader is hidden from the framework.
    #[doc(hidden)]
    pub grace_period: Duration,
}

impl Config {
    /// Finds the masters, the CA and the token in `MESOLITH_MASTER`, `MESOLITH_CA` and `MESOLITH_TOKEN`, or else in the
    /// context from `mesolith login`. Fails if a setting is invalid.
    pub fn from_env() -> Result<Self> {
        Self::load(env::text("MESOLITH_MASTER").as_deref(), env::text, Contexts::load)
    }

    /// Is like [`Self::from_env`], for these masters: `host:port,...`, a `zk://` URL or `file://PATH`.
    pub fn for_masters(masters: &str) -> Result<Self> {
        Self::load(Some(masters), env::text, Contexts::load)
    }

    /// Authenticates with a principal and its secret instead of a token.
    pub fn with_credential(mut self, principal: &str, secret: &[u8]) -> Result<Self> {
        let login = BASE64_STANDARD.encode([principal.as_bytes(), b":", secret].concat());
        self.endpoint.headers.insert(AUTHORIZATION, format!("Basic {login}").try_into()?);
        (self.endpoint.token, self.principal) = (None, Some(principal.to_owned()));
        Ok(self)
    }

    pub(crate) fn load(
        masters: Option<&str>,
        variable: impl Fn(&str) -> Option<String>,
        contexts: impl FnOnce() -> Result<Contexts, contexts::ContextError>,
    ) -> Result<Self> {
        let masters = masters.map(Masters::load).transpose()?;
        let (name, has_tls) = (variable("MESOLITH_CONTEXT"), Tls::is_enabled()?);
        let context = match (&name, &masters) {
            // Masters select a context only where the scheduler could not connect without it.
            (None, Some(masters)) => {
                let all = contexts().unwrap_or_default();
                let found = all.select(None, &masters.texts())?.map(|it| it.1.clone());
                found.filter(|it| !has_tls && (it.ca.is_some() || it.public_ca))
            }
            _ => contexts()?.select(name.as_deref(), &[])?.map(|it| it.1.clone()),
        };
        let context = context.unwrap_or_default();
        let setting = |name, saved: &Option<String>| {
            variable(name).map(|it| Setting::new(&it)).or_else(|| saved.clone().map(Setting::Value))
        };
        let (ca, token) =
            (setting("MESOLITH_CA", &context.ca), setting("MESOLITH_TOKEN", &context.token));
        let tls = if (ca.is_some() || context.public_ca) && !Tls::has_own_trust()? {
            Some(Tls::trusting(ca, context.certificate.clone()).context("cannot configure TLS")?)
        } else {
            Tls::from_env()?
        };
        token.as_ref().map(Setting::read).transpose().context("cannot use MESOLITH_TOKEN")?;
        let masters = match masters {
            Some(masters) => vec![masters],
            None if context.masters.is_empty() => vec![Masters::parse("127.0.0.1")?],
            None => context.addresses().map(|it| Masters::parse(it)).collect::<Result<_>>()?,
        };
        Ok(Self {
            masters,
            endpoint: Endpoint { token, tls, ..Endpoint::scheduler(String::new()) },
            principal: None,
            grace_period: env::duration("MESOLITH_FAILOVER_GRACE_PERIOD", DEFAULT_GRACE_PERIOD)?,
        })
    }
}

impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let masters: Vec<_> = self.masters.iter().flat_map(Masters::texts).collect();
        f.debug_struct("Config").field("masters", &masters).finish_non_exhaustive()
    }
}

#[derive(Clone, PartialEq, Eq)]
pub enum Masters {
    /// The addresses, and where to read them again.
    Addresses(Vec<String>, Setting),
    ZooKeeper(zookeeper::Url),
}

impl Masters {
    /// Parses a master string, or the file that it names with `file://`.
    pub fn load(text: &str) -> Result<Self> {
        Self::read(Setting::new(text))
    }

    pub(crate) fn read(setting: Setting) -> Result<Self> {
        Ok(match Self::parse(&setting.read()?)? {
            Self::Addresses(addresses, _) => Self::Addresses(addresses, setting),
            url @ Self::ZooKeeper(_) => url,
        })
    }

    /// Returns the addresses or the URL, as a context stores them.
    pub(crate) fn texts(&self) -> Vec<String> {
        match self {
            Self::Addresses(addresses, _) => addresses.clone(),
            Self::ZooKeeper(url) => vec![url.to_string()],
        }
    }

    pub(crate) fn parse(text: &str) -> Result<Self> {
        let text = text.trim();
        ensure!(
            !matches!(text, "local" | "localquiet"),
            "the in-process master 'local' is not supported; run `mesolith local` and use its address"
        );
        if text.starts_with(zookeeper::SCHEME) {
            return Ok(Self::ZooKeeper(text.parse()?));
        }
        let parse = |item: &str| {
            address(item.strip_prefix("master@").unwrap_or(item)).with_context(|| {
                format!(
                    "invalid master {item:?}: expected host:port[,host:port...], zk:// or file://"
                )
            })
        };
        let addresses = text.split(',').map(str::trim).map(parse).collect::<Result<_>>()?;
        Ok(Self::Addresses(addresses, Setting::Value(text.into())))
    }
}

/// Normalizes `host[:port]` to `host:port`.
fn address(text: &str) -> Option<String> {
    let authority: Authority = text.parse().ok()?;
    let host = Some(authority.host()).filter(|host| !host.is_empty())?;
    let port = match text.strip_prefix(host)? {
        "" => DEFAULT_PORT,
        port => port.strip_prefix(':')?.parse().ok().filter(|port| *port != 0)?,
    };
    Some(format!("{host}:{port}"))
}

/// Returns the `host:port` of a `Location` header such as `//host:port/path`.
pub(crate) fn redirect_target(location: &str) -> Option<String> {
    address(location.split_once("//")?.1.split('/').next()?)
}
