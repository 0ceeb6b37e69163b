//! The proxy without a cluster, for benchmarks: `standalone HTTP_PORT HTTPS_PORT THREADS PEM_FILE INSTANCE_ADDRESS`.
//!
//! It serves the host `localhost` on 127.0.0.1. The file holds the certificate chain and the key.

use std::error::Error;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use ingress::config::{Certificate, Config, Endpoint, Entry, Route, Service};
use ingress::proxy::{Limits, Proxy, listen};

/// The allocator of `mesolith`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    nix::sys::prctl::set_thp_disable(true)?;
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [http, https, threads, pem, instance] = &arguments[..] else {
        return Err("expected HTTP_PORT HTTPS_PORT THREADS PEM_FILE INSTANCE_ADDRESS".into());
    };
    let (host, pem) = ("localhost".to_owned(), std::fs::read_to_string(pem)?);
    let endpoint =
        Endpoint { instance: "one".into(), address: instance.parse()?, is_canary: false };
    let route = Route {
        host: host.clone(),
        allows_http: true,
        endpoints: vec![endpoint],
        ..Route::default()
    };
    let service = Entry::Service(Service { id: "/bench".into(), routes: vec![route] });
    let certificate = Entry::Certificate(Certificate { host, chain: pem.clone(), key: pem });
    let config =
        Config::from([("service".into(), service.into()), ("pem".into(), certificate.into())]);
    let open = |port: u16| listen((Ipv4Addr::LOCALHOST, port).into()).map(Some);
    let listeners = [open(http.parse()?)?, open(https.parse()?)?];
    // Opening thousands of idle connections takes longer than the default.
    let limits = Limits { idle: Duration::from_secs(3600), ..Limits::default() };
    let mut proxy = Proxy::start(listeners, threads.parse()?, limits)?;
    proxy.configure(&Arc::new(config));
    std::future::pending().await
}
