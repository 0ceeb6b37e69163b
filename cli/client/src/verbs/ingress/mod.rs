//! `mesolith ingress`: shows and configures the proxies, host names and certificates.

mod acme;
mod change;
pub(super) mod flags;
pub(super) mod report;

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use clap::{Args, Subcommand};
use ingress::api::{Assignment, Settings, Upload};

use self::acme::Acme;
use self::report::Report;
use super::{Masters, block_on};
use crate::client::Leader;
use crate::client::read_pem;
use crate::table;

const EXAMPLES: &str = "\
Examples:
  mesolith service run shop/web --image shop --port http:8080 --host shop.example.org
  mesolith ingress acme enable --accept-terms --email ops@example.org
  mesolith ingress show";

/// Serve services over HTTPS: routes, certificates and proxies
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Ingress {
    #[command(flatten)]
    masters: Masters,

    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Show the routes with their traffic, the certificates and the proxies
    #[command(visible_aliases = ["list", "ls"])]
    Show {
        #[command(flatten)]
        json: table::JsonFlag,
    },
    /// Choose the ports, the ingress hosts, the load balancers and the timeouts
    Configure(Configure),
    /// Order certificates from Let's Encrypt or another ACME server
    #[command(subcommand)]
    Acme(Acme),
    /// Upload, delete or renew a host's certificate
    #[command(subcommand)]
    Certificate(Certificate),
    /// Reserve a host name for a namespace, or free it
    #[command(subcommand)]
    Host(Host),
    /// Print the certificate of the CA that signs for private names, in PEM
    Ca,
}

#[derive(Debug, Args)]
#[group(required = true)]
struct Configure {
    /// Port of HTTP; initially 80
    #[arg(long, value_name = "PORT")]
    http_port: Option<u16>,

    /// Port of HTTPS; initially 443
    #[arg(long, value_name = "PORT")]
    https_port: Option<u16>,

    /// Serve routes and published ports only on the agents that satisfy this, such as `edge:IS:true`; repeatable. The
    /// operator is IS, LIKE or UNLIKE. Without a value, all agents
    #[arg(long, value_name = "FIELD:OPERATOR:VALUE", num_args = 0..=1)]
    constraint: Option<Vec<String>>,

    /// Pass on the X-Forwarded-* headers of clients in this network; repeatable. Without a
    /// value, of none
    #[arg(long, value_name = "CIDR", num_args = 0..=1)]
    trusted_proxy: Option<Vec<ipnet::IpNet>>,

    /// Require the PROXY protocol from load balancers in this network; repeatable. Without a value, from none
    #[arg(long, value_name = "CIDR", num_args = 0..=1)]
    proxy_protocol: Option<Vec<ipnet::IpNet>>,

    /// Respond to this path with 200 for every host, for the checks of a load balancer. Without a value, to none
    #[arg(long, value_name = "PATH", num_args = 0..=1, default_missing_value = "")]
    health_path: Option<String>,

    /// Set the timeout head, body, idle, send, connect or response, such as `idle=10m`; repeatable. 0s restores its default
    #[arg(long, value_name = "NAME=DURATION", value_parser = timeout)]
    timeout: Option<Vec<(String, u32)>>,
}

fn timeout(text: &str) -> Result<(String, u32), String> {
    let (name, duration) = text.split_once('=').ok_or("expected NAME=DURATION")?;
    let seconds = super::definitions::seconds(duration)?.ms.div_ceil(1000);
    Ok((name.to_owned(), u32::try_from(seconds).unwrap_or(u32::MAX)))
}

#[derive(Debug, Subcommand)]
enum Certificate {
    /// Serve a certificate of your own, which is not renewed
    Upload {
        /// Host name, or a wildcard such as `*.example.org`
        host: String,

        /// PEM file with the host's certificate, followed by the intermediate ones
        #[arg(long, value_name = "FILE")]
        chain: PathBuf,

        /// PEM file with the private key
        #[arg(long, value_name = "FILE")]
        key: PathBuf,
    },
    /// Return to an automatic certificate. The uploaded one is served until ACME has issued that, or until a second call
    #[command(visible_alias = "rm")]
    Remove {
        /// Host name
        host: String,
    },
    /// Replace an automatic certificate now, even during a backoff
    Renew {
        /// Host name
        host: String,
    },
}

#[derive(Debug, Subcommand)]
enum Host {
    /// Reserve a host name, or all names under a wildcard, for a namespace
    Assign {
        /// Host name, or a wildcard such as `*.example.org`
        host: String,
        /// Namespace
        namespace: String,
    },
    /// Free a host name that no service routes, and delete its certificate
    Release {
        /// Host name
        host: String,
    },
}

impl Ingress {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let leader = &self.masters.leader();
        block_on(Box::pin(async {
            match self.verb {
                Verb::Show { json } => {
                    table::print_report(&Report(leader.call(routes::INGRESS).await?), json.is_set)?;
                }
                Verb::Configure(it) => {
                    let settings = Settings {
                        http_port: it.http_port,
                        https_port: it.https_port,
                        constraints: it.constraint,
                        trusted_proxies: it.trusted_proxy,
                        proxy_protocol: it.proxy_protocol,
                        health_path: it.health_path,
                        timeouts: it.timeout.map(|all| all.into_iter().collect()),
                    };
                    change::configure(leader, &settings).await?;
                }
                Verb::Acme(it) => it.run(leader).await?,
                Verb::Certificate(it) => it.run(leader).await?,
                Verb::Host(Host::Assign { host, namespace }) => {
                    let route = routes::ASSIGN_HOST.at(&host.to_ascii_lowercase());
                    let changed = leader.call(route.with(&Assignment { namespace })).await;
                    changed.with_context(|| format!("cannot assign {host}"))?;
                }
                Verb::Host(Host::Release { host }) => {
                    let changed =
                        leader.call(routes::RELEASE_HOST.at(&host.to_ascii_lowercase())).await;
                    changed.with_context(|| format!("cannot release {host}"))?;
                }
                Verb::Ca => {
                    let missing = "cannot print the CA: it is created once a service has a --host";
                    let pem = leader.call(routes::INGRESS).await?.authority.context(missing)?;
                    io::stdout().write_all(pem.as_bytes())?;
                }
            }
            Ok(ExitCode::SUCCESS)
        }))
    }
}

impl Certificate {
    async fn run(self, leader: &Leader) -> anyhow::Result<()> {
        let (verb, host, change) = match &self {
            Self::Upload { host, chain, key } => {
                let body = Upload { chain: read_pem(chain)?, key: read_pem(key)? };
                ("upload", host, routes::UPLOAD_CERTIFICATE.with(&body))
            }
            Self::Remove { host } => ("delete", host, routes::DELETE_CERTIFICATE),
            Self::Renew { host } => ("renew", host, routes::RENEW_CERTIFICATE),
        };
        let changed = leader.call(change.at(&host.to_ascii_lowercase())).await;
        changed.with_context(|| format!("cannot {verb} the certificate of {host}"))
    }
}
