//! Decides which clients a server may serve. One that does not authenticate all of its APIs listens on the loopback
//! interface, and serves only its own user, unless it has `--allow-unauthenticated`.

mod gate;
pub mod pages;
mod socket_owner;

use std::net::{IpAddr, Ipv4Addr};

use clap::ArgAction;
use protocol::access::OperatorFlags;
use protocol::tls::TlsFlags;

pub use self::gate::{Admission, Gate};

/// The flag that lifts the restriction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::Args, serde::Serialize)]
pub struct ExposureFlags {
    /// Serve other hosts and other local users without authentication. They get full access, which includes running
    /// commands as the agents' user
    #[arg(long, help_heading = "Authentication and authorization", env = "MESOLITH_ALLOW_UNAUTHENTICATED",
          default_value_t = false, default_missing_value = "true", num_args = 0..=1,
          require_equals = true, action = ArgAction::Set)]
    pub allow_unauthenticated: bool,
}

/// The authentication that a daemon's flags enable.
#[derive(Clone, Copy, Debug)]
pub struct Authentication<'a> {
    /// Whether the daemon has `--node-dir`.
    pub is_managed: bool,
    /// The TLS flags, which can require a certificate of every client.
    pub tls: &'a TlsFlags,
    /// The flags that protect the operator APIs.
    pub operators: &'a OperatorFlags,
    /// The flag that protects each of the other APIs, and whether it is set.
    pub others: &'a [(&'static str, bool)],
}

/// The clients that a server serves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exposure {
    audience: Audience,
    /// The flags that would complete the authentication.
    missing: Vec<&'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Audience {
    /// The server's own user, root, and the user who ran `sudo`.
    Owner,
    /// Every client, and reads need no authentication.
    Anonymous,
    /// Every client, subject to authentication of at least the reads.
    Authenticated,
}

/// A server without authentication is configured for other hosts.
#[derive(Debug, thiserror::Error)]
#[error("cannot serve other hosts without authentication, as {cause} requires; {remedy}")]
pub struct Exposed {
    cause: String,
    remedy: String,
}

impl ExposureFlags {
    /// Returns the exposure of a master or an agent.
    pub fn of_daemon(self, authentication: Authentication<'_>) -> Exposure {
        let Authentication { is_managed, tls, operators, others } = authentication;
        if is_managed || requires_private_certificates(tls) {
            return Exposure { audience: Audience::Authenticated, missing: Vec::new() };
        }
        let own = [
            ("--authenticate-http-readonly", operators.authenticate_http_readonly),
            ("--authenticate-http-readwrite", operators.authenticate_http_readwrite),
        ];
        let unset = own.iter().chain(others).filter(|(_, is_set)| !is_set);
        let missing: Vec<_> = unset.map(|(flag, _)| *flag).collect();
        let is_wide = missing.is_empty() || self.allow_unauthenticated;
        if is_wide && operators.authenticate_http_readonly {
            return Exposure { audience: Audience::Authenticated, missing };
        }
        Exposure { missing, ..self.without_authentication() }
    }

    /// Returns the exposure of a server that cannot authenticate its clients.
    pub fn without_authentication(self) -> Exposure {
        let audience =
            if self.allow_unauthenticated { Audience::Anonymous } else { Audience::Owner };
        Exposure { audience, missing: Vec::new() }
    }
}

/// Returns whether every connection needs a certificate of the operator's CAs. Anybody can get one from a public CA.
fn requires_private_certificates(tls: &TlsFlags) -> bool {
    tls.requires_client_cert()
        && tls.ssl_enabled != Some(false)
        && !tls.ssl_support_downgrade
        && (tls.ssl_ca_file.is_some() || tls.ssl_ca_dir.is_some())
}

impl Exposure {
    /// Returns whether the server serves only its own user.
    pub fn is_restricted(&self) -> bool {
        self.audience == Audience::Owner
    }

    /// Returns the address to listen on, given the value of `--ip`.
    pub fn listen_ip(&self, configured: Option<IpAddr>) -> IpAddr {
        let default =
            if self.is_restricted() { Ipv4Addr::LOCALHOST } else { Ipv4Addr::UNSPECIFIED };
        configured.unwrap_or(default.into())
    }

    /// Rejects a restricted server's address unless it is a loopback address.
    ///
    /// Without an address, `settings` must name only loopback hosts: a daemon that is configured for a cluster of several
    /// hosts must not start where they cannot reach it. Each is a name and a host or `host:port`.
    pub fn check(
        &self,
        configured: Option<IpAddr>,
        settings: &[(&str, String)],
    ) -> Result<(), Exposed> {
        let remote = settings.iter().find(|(_, address)| !is_loopback(address));
        match (configured, remote) {
            _ if !self.is_restricted() => Ok(()),
            (Some(ip), _) if !ip.to_canonical().is_loopback() => {
                Err(Exposed { cause: format!("the address {ip}"), remedy: self.remedy() })
            }
            (None, Some((name, address))) => Err(Exposed {
                cause: format!("{address} in {name}"),
                remedy: format!(
                    "{}; or pass --ip 127.0.0.1 to serve only this host",
                    self.remedy()
                ),
            }),
            _ => Ok(()),
        }
    }

    /// Describes the restriction and how to lift it, if there is one.
    pub fn restriction(&self) -> Option<String> {
        self.is_restricted().then(|| {
            let remedy = self.remedy();
            format!("serves only its own user on the loopback interface; to serve others, {remedy}")
        })
    }

    /// Logs whom a daemon without authentication serves.
    pub fn log(&self) {
        if let Some(restriction) = self.restriction() {
            tracing::info!("this daemon {restriction}");
        } else if !self.missing.is_empty() {
            let missing = self.missing.join(", ");
            tracing::warn!("serving every client that can connect, without {missing}");
        }
    }

    fn remedy(&self) -> String {
        let allow = "pass --allow-unauthenticated (MESOLITH_ALLOW_UNAUTHENTICATED=true)";
        match self.missing.join(", ") {
            missing if missing.is_empty() => allow.to_owned(),
            missing => format!("set {missing}, or {allow}"),
        }
    }
}

/// Returns whether a host or a `host:port` is on the loopback interface, without resolving it.
fn is_loopback(address: &str) -> bool {
    let is_loopback_host = |host: &str| {
        host.eq_ignore_ascii_case("localhost")
            || host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback())
    };
    is_loopback_host(address)
        || protocol::address::split(address).is_some_and(|(host, _)| is_loopback_host(host))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Daemon {
        #[command(flatten)]
        exposure: ExposureFlags,
        #[command(flatten)]
        operators: OperatorFlags,
        #[command(flatten)]
        tls: TlsFlags,
        #[arg(long)]
        managed: bool,
        #[arg(long)]
        other: bool,
    }

    fn exposure(flags: &str) -> Exposure {
        let Daemon { exposure, operators, tls, managed, other } =
            Daemon::parse_from(format!("daemon {flags}").split_whitespace());
        exposure.of_daemon(Authentication {
            is_managed: managed,
            tls: &tls,
            operators: &operators,
            others: &[("--other", other)],
        })
    }

    #[test]
    fn only_complete_authentication_or_the_flag_lifts_the_restriction() {
        for (flags, default) in [
            ("", "127.0.0.1"),
            ("--allow-unauthenticated=false", "127.0.0.1"),
            ("--authenticate-http-readonly --authenticate-http-readwrite", "127.0.0.1"),
            ("--authenticate-http-readwrite --other", "127.0.0.1"),
            ("--ssl-require-client-cert", "127.0.0.1"),
            ("--ssl-require-client-cert --ssl-ca-file=c --ssl-support-downgrade", "127.0.0.1"),
            ("--ssl-require-client-cert --ssl-ca-file=c --ssl-enabled=false", "127.0.0.1"),
            ("--ssl-require-client-cert --ssl-ca-file=c", "0.0.0.0"),
            ("--authenticate-http-readonly --authenticate-http-readwrite --other", "0.0.0.0"),
            ("--managed", "0.0.0.0"),
            ("--allow-unauthenticated", "0.0.0.0"),
        ] {
            let exposure = exposure(flags);
            assert_eq!(exposure.listen_ip(None).to_string(), default, "{flags}");
            let wildcard = exposure.check(Some(Ipv4Addr::UNSPECIFIED.into()), &[]);
            assert_eq!(wildcard.is_ok(), default == "0.0.0.0", "{flags}");
        }
    }

    #[test]
    fn the_default_address_is_rejected_if_other_hosts_are_configured() {
        let check = |ip: &str, peer: &str| {
            exposure("--other").check(ip.parse().ok(), &[("--peer", peer.to_owned())])
        };
        for peer in ["127.0.0.2:1", "localhost:1", "[::1]:1", "::1", "localhost"] {
            check("", peer).expect(peer);
        }
        check("::1", "node:1").expect("an explicit address");
        let error = check("", "node:1").expect_err("another host").to_string();
        let remedy = "set --authenticate-http-readonly, --authenticate-http-readwrite, or pass --allow-unauthenticated";
        assert!(error.contains("node:1 in --peer") && error.contains(remedy), "{error}");
    }
}
