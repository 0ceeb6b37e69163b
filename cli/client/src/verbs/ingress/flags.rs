//! The flags of `service run` that define routes.

use std::fs::File;
use std::io::{self, Read};

use clap::Args;
use scheduler_core::template::{Route, RouteProtocol, Seconds, Sticky};

use crate::verbs::definitions::seconds;

/// The routes of a service's first port.
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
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

    /// Keep each client of --host on one instance, by its `cookie` or its `address`
    #[arg(long, value_name = "KIND", requires = "host")]
    sticky: Option<Sticky>,

    /// Redirect a further host name to a URL or another host name, such as `www.example.org=example.org`; repeatable
    #[arg(long, value_name = "HOST[/PATH]=TARGET", requires = "host", value_parser = redirect)]
    redirect: Vec<Route>,

    /// Redirect to exactly the target of --redirect, without the request's path and query
    #[arg(long, requires = "redirect")]
    redirect_exact: bool,

    /// Make browsers use only HTTPS for --host for this long, such as 365d
    #[arg(long, value_name = "DURATION", requires = "host", value_parser = seconds)]
    hsts: Option<Seconds>,

    /// Compress the text responses of --host with gzip
    #[arg(long, requires = "host")]
    compress: bool,

    /// Serve --host only to this address or network; repeatable
    #[arg(long, value_name = "CIDR", requires = "host")]
    allow_from: Vec<String>,

    /// Do not serve --host to this address or network; repeatable
    #[arg(long, value_name = "CIDR", requires = "host")]
    deny_from: Vec<String>,

    /// Require a login for --host: a line `USER:PASSWORD` of this stored secret
    #[arg(long, value_name = "SECRET", requires = "host")]
    password_secret: Option<String>,

    /// Time for an instance's response headers [default: the ingress's]
    #[arg(long, value_name = "DURATION", requires = "host", value_parser = seconds)]
    response_timeout: Option<Seconds>,

    /// Time for which requests wait once no instance accepts them; 0s fails them at once [default: 50s]
    #[arg(long, value_name = "DURATION", requires = "host", value_parser = seconds)]
    hold: Option<Seconds>,

    /// HTML file, of up to 32 KiB, that the ingress serves when no instance responds
    #[arg(long, value_name = "FILE", requires = "host", value_parser = error_page)]
    error_page: Option<String>,
}

/// Reads enough of a file for the master to accept or reject its size.
fn error_page(path: &str) -> io::Result<String> {
    io::read_to_string(File::open(path)?.take(2 * Route::ERROR_PAGE_BYTES_MAX as u64))
}

fn redirect(text: &str) -> Result<Route, String> {
    let (from, to) = text.split_once('=').ok_or("expected HOST[/PATH]=TARGET")?;
    let from: Route = from.parse()?;
    Ok(Route { redirect: Some(to.to_owned()), strip_prefix: from.path.is_some(), ..from })
}

impl RouteFlags {
    pub(in crate::verbs) fn routes(&self) -> Vec<Route> {
        let complete = |route: &Route| Route {
            protocol: if self.h2c { RouteProtocol::H2c } else { RouteProtocol::Http },
            strip_prefix: self.strip_prefix,
            allow_http: self.allow_http,
            canary_percent: self.canary_percent,
            sticky: self.sticky,
            hsts: self.hsts,
            compress: self.compress,
            allow_from: self.allow_from.clone(),
            deny_from: self.deny_from.clone(),
            password: self.password_secret.clone(),
            timeout: self.response_timeout,
            hold: self.hold,
            error_page: self.error_page.clone(),
            ..route.clone()
        };
        let redirects = self.redirect.iter().map(|it| Route {
            hsts: self.hsts,
            redirect_exact: self.redirect_exact,
            ..it.clone()
        });
        self.host.iter().map(complete).chain(redirects).collect()
    }
}
