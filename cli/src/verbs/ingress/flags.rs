//! The flags of `service run` that define routes.

use clap::Args;
use scheduler_api::template::{Route, RouteProtocol};

/// The routes of a service's first port.
#[derive(Debug, Args)]
pub(in crate::verbs) struct RouteFlags {
    /// Serve the first port over HTTPS under this host name and path prefix, on every agent; repeatable
    #[arg(long, value_name = "HOST[/PATH]")]
    host: Vec<Route>,

    /// Remove the path prefix of --host from requests
    #[arg(long, requires = "host")]
    strip_prefix: bool,

    /// Also serve --host over plain HTTP, instead of redirecting to HTTPS
    #[arg(long, requires = "host")]
    allow_http: bool,

    /// Send the requests for --host as HTTP/2 without TLS, which gRPC needs
    #[arg(long, requires = "host")]
    h2c: bool,

    /// Share of the requests for --host that canaries receive [default: the same as other instances]
    #[arg(long, value_name = "PERCENT", requires_all = ["host", "canaries"], value_parser = clap::value_parser!(u8).range(..=100))]
    canary_percent: Option<u8>,
}

impl RouteFlags {
    pub(in crate::verbs) fn routes(&self) -> Vec<Route> {
        let complete = |route: &Route| Route {
            protocol: if self.h2c { RouteProtocol::H2c } else { RouteProtocol::Http },
            strip_prefix: self.strip_prefix,
            allow_http: self.allow_http,
            canary_percent: self.canary_percent,
            ..route.clone()
        };
        self.host.iter().map(complete).collect()
    }
}
