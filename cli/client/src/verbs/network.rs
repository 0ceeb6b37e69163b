//! `mesolith network`: shows and configures the cluster network, and explains a failed connection.

use std::fmt;
use std::process::ExitCode;

use anyhow::Context;
use clap::{Args, Subcommand};
use network::explain::{Configuration, HostOverview, Overview, ServiceOverview, Step};
use serde::Serialize;

use super::details::section;
use super::{Masters, block_on};
use crate::exit;
use crate::plain::plain;
use crate::table::{self, Row, or_dash};

/// Show and configure the network between containers, and explain a failed connection
#[derive(Debug, Args)]
pub(crate) struct Network {
    #[command(flatten)]
    masters: Masters,

    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Show the settings, the hosts with their problems, and the services with their addresses
    Show {
        #[command(flatten)]
        json: table::JsonFlag,
    },
    /// Turn the network on, or change its settings. It checks the hosts first, and waits until their tunnels work
    Configure {
        /// Addresses of all services and containers, from /8 to /20. It can change only while no container is on the
        /// network [default: the current one, or 10.208.0.0/12]
        #[arg(long, value_name = "CIDR")]
        range: Option<ipnet::Ipv4Net>,

        /// Prefix length of each agent's subnet [default: 22, or 24 in a range below /14]
        #[arg(long, value_name = "BITS")]
        subnet_prefix: Option<u8>,

        /// Encrypt the traffic between hosts with `WireGuard`. Every agent then needs `wg`. After `off`, the cluster does not
        /// switch by itself [default: unchanged]
        #[arg(long, value_parser = ["on", "off"])]
        encryption: Option<String>,

        /// MTU of the path between the hosts, if it is lower than that of their interfaces; 0 uses theirs [default: unchanged]
        #[arg(long, value_name = "BYTES")]
        mtu: Option<u32>,
    },
    /// List the definitions that name a service of another project, and whether they may connect to it
    References {
        #[command(flatten)]
        json: table::JsonFlag,
    },
    /// Check the name, the policy, the endpoints, the tunnels and the port of a connection; exit with 1 if one fails
    Explain {
        /// Service or job that connects
        from: String,

        /// Name that it connects to, or a service's id. With a TCP port, a connection is opened
        #[arg(value_name = "TO[:PORT]")]
        to: String,

        #[command(flatten)]
        json: table::JsonFlag,
    },
}

impl Network {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let leader = &self.masters.leader();
        block_on(Box::pin(async {
            match self.verb {
                Verb::Show { json } => {
                    let overview =
                        leader.call(routes::NETWORK).await.context("cannot show the network")?;
                    table::print_report(&Report(overview), json.is_set)?;
                }
                Verb::Configure { range, subnet_prefix, encryption, mtu } => {
                    let settings = Configuration {
                        range,
                        subnet_prefix,
                        encryption: encryption.map(|it| it == "on"),
                        mtu,
                    };
                    super::network_change::configure(leader, &settings).await?;
                }
                Verb::References { json } => {
                    let found = super::network_references::list(leader).await;
                    table::print(&found.context("cannot list the references")?, json.is_set)?;
                }
                Verb::Explain { from, to, json } => {
                    let request = routes::EXPLAIN_CONNECTION.query("from", &from).query("to", &to);
                    let explained = leader.call(request).await;
                    let steps = explained.context("cannot explain the connection")?.steps;
                    table::print(&steps, json.is_set)?;
                    if steps.iter().any(|it| !it.ok) {
                        return Ok(exit::FAILED.into());
                    }
                }
            }
            Ok(ExitCode::SUCCESS)
        }))
    }
}

fn optional(value: Option<impl ToString>) -> String {
    or_dash(&value.map_or_default(|it| it.to_string()))
}

impl Row for Step {
    const HEADINGS: &'static [&'static str] = &["CHECK", "RESULT", "DETAIL"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.subject.clone(),
            if self.ok { "ok" } else { "FAILED" }.into(),
            self.detail.clone(),
        ]
    }
}

impl Row for HostOverview {
    const HEADINGS: &'static [&'static str] = &["HOST", "ADDRESS", "SUBNET", "MTU"];

    fn cells(&self) -> Vec<String> {
        vec![self.name.clone(), optional(self.address), optional(self.subnet), optional(self.mtu)]
    }
}

impl Row for ServiceOverview {
    const HEADINGS: &'static [&'static str] = &["SERVICE", "ADDRESS", "ENDPOINTS", "PUBLISHED"];

    fn cells(&self) -> Vec<String> {
        let blocked = self.blocked.iter().map(|it| format!("({it})"));
        let published =
            or_dash(&self.published.iter().cloned().chain(blocked).collect::<Vec<_>>().join(" "));
        vec![self.id.clone(), optional(self.address), self.endpoints.len().to_string(), published]
    }
}

#[derive(Serialize)]
struct Report(Overview);

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Overview {
            is_available, range, encryption, unencrypted_hosts, hosts, services, ..
        } = &self.0;
        match range {
            Some(range) if *unencrypted_hosts > 0 => {
                write!(
                    f,
                    "Range {range}; encryption is on, but not confirmed on {unencrypted_hosts} host(s)"
                )?;
            }
            Some(range) => write!(
                f,
                "Range {range}, through {}",
                if *encryption { "WireGuard" } else { "VXLAN" }
            )?,
            None if *is_available => {
                f.write_str("The cluster network starts when a service or job needs it")?;
            }
            None => {
                f.write_str(
                    "The cluster network is off; `mesolith network configure` turns it on",
                )?;
            }
        }
        section(f, hosts)?;
        section(f, services)?;
        let problems =
            hosts.iter().flat_map(|host| host.problems.iter().map(move |it| (&host.name, it)));
        for (index, (host, problem)) in problems.enumerate() {
            write!(
                f,
                "{}\n{}: {}",
                if index == 0 { "\n" } else { "" },
                plain(host),
                plain(problem)
            )?;
        }
        Ok(())
    }
}
