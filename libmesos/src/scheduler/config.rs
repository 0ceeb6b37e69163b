//! A scheduler's connection settings: the master string, the credential and the environment.

use std::fs::File;
use std::io::{self, Read};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use http::HeaderMap;
use http::header::AUTHORIZATION;
use http::uri::Authority;

use crate::runtime::env;
use crate::transport::tls::Tls;

const DEFAULT_PORT: u16 = 5050;
/// Well below the 30 seconds for which a new leader keeps the offers of an absent framework.
const DEFAULT_GRACE_PERIOD: Duration = Duration::from_secs(15);
const FILE_BYTES_MAX: u64 = 64 << 10;

/// `mesos.Credential`. The secret is bytes, as it was in early jars.
#[derive(prost::Message)]
pub(crate) struct Credential {
    #[prost(string, tag = "1")]
    principal: String,
    #[prost(bytes = "vec", tag = "2")]
    secret: Vec<u8>,
}

pub(crate) struct Config {
    pub(super) masters: Masters,
    pub(super) principal: Option<String>,
    pub(super) headers: HeaderMap,
    pub(super) tls: Option<Tls>,
    /// How long the loss of the leader is hidden from the framework.
    pub(super) grace_period: Duration,
}

impl Config {
    pub(crate) fn new(master: &str, credential: Option<Credential>) -> Result<Self> {
        let mut headers = HeaderMap::new();
        if let Some(Credential { principal, secret }) = &credential {
            let login = BASE64_STANDARD.encode([principal.as_bytes(), b":", secret].concat());
            headers.insert(AUTHORIZATION, format!("Basic {login}").try_into()?);
        }
        Ok(Self {
            masters: Masters::load(master)?,
            principal: credential.map(|credential| credential.principal),
            headers,
            tls: Tls::from_env()?,
            grace_period: env::duration("MESOLITH_FAILOVER_GRACE_PERIOD", DEFAULT_GRACE_PERIOD)?,
        })
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Masters {
    Addresses(Vec<String>),
    ZooKeeper(zookeeper::Url),
}

impl Masters {
    /// Parses a master string, or the file that it names with `file://`.
    pub(super) fn load(text: &str) -> Result<Self> {
        let Some(path) = text.strip_prefix("file://") else { return Self::parse(text) };
        let text = File::open(path).and_then(|file| io::read_to_string(file.take(FILE_BYTES_MAX)));
        Self::parse(&text.with_context(|| format!("cannot read the master from {path}"))?)
    }

    pub(super) fn parse(text: &str) -> Result<Self> {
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
        text.split(',').map(str::trim).map(parse).collect::<Result<_>>().map(Self::Addresses)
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
pub(super) fn redirect_target(location: &str) -> Option<String> {
    address(location.split_once("//")?.1.split('/').next()?)
}
