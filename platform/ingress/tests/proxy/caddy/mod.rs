//! Sends generated requests and responses through Caddy and through the ingress, and compares what both ends receive.
//!
//! `CADDY_SEEDS=N` runs more of them.

mod differences;
mod ends;
mod generate;
mod message;

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Stdio;

use ingress::config::Route;
use ingress::proxy::Limits;
use serde_json::json;
use tokio::net::{TcpSocket, TcpStream};
use tokio::process::{Child, Command};

use self::generate::Case;
use crate::fixture::{DEADLINE, Fixture, eventually, route};

const SEEDS: u64 = 400;

/// Starts Caddy with the defaults of `reverse_proxy`, unless it is not installed.
fn start_caddy(directory: &Path, own: SocketAddr, [http, h2c]: [SocketAddr; 2]) -> Option<Child> {
    let routes = json!([
        {"match": [{"host": ["shop.test"]}], "handle": [{"handler": "reverse_proxy", "upstreams": [{"dial": http}]}]},
        {"match": [{"host": ["h2c.test"]}], "handle": [{"handler": "reverse_proxy", "upstreams": [{"dial": h2c}],
            "transport": {"protocol": "http", "versions": ["h2c", "2"]}}]},
    ]);
    let server = json!({"listen": [own], "protocols": ["h1", "h2", "h2c"], "automatic_https": {"disable": true}, "routes": routes});
    let admin = json!({"disabled": true, "config": {"persist": false}});
    let config = json!({"admin": admin, "apps": {"http": {"servers": {"test": server}}}});
    std::fs::write(directory.join("caddy.json"), config.to_string()).expect("written");
    let mut command = Command::new("caddy");
    command.args(["run", "--config", "caddy.json"]).current_dir(directory).kill_on_drop(true);
    command.envs(["HOME", "XDG_CONFIG_HOME", "XDG_DATA_HOME"].map(|it| (it, directory)));
    match command.stderr(Stdio::null()).spawn() {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {
            None
        }
        started => Some(started.expect("a process")),
    }
}

#[tokio::test]
async fn both_ends_receive_what_they_do_through_caddy() {
    let (sender, mut seen) = tokio::sync::mpsc::unbounded_channel();
    let (http, h2c) =
        (ends::instance(false, sender.clone()).await, ends::instance(true, sender).await);
    // While it is bound, only a program that names the port gets it.
    let reserved = TcpSocket::new_v4().expect("a socket");
    reserved
        .set_reuseaddr(true)
        .and_then(|()| reserved.bind((Ipv4Addr::LOCALHOST, 0).into()))
        .expect("a port");
    let (directory, caddy) =
        (tempfile::tempdir().expect("a directory"), reserved.local_addr().expect("an address"));
    let Some(_process) = start_caddy(directory.path(), caddy, [http.address, h2c.address]) else {
        // The test harness does not capture this.
        let line = b"SKIPPED ingress: caddy is not installed\n";
        return std::io::Write::write_all(&mut std::io::stderr(), line).expect("written");
    };
    let routes =
        vec![route(&[&http]), Route { host: "h2c.test".into(), is_h2c: true, ..route(&[&h2c]) }];
    let ingress = Fixture::new(routes, Limits::default()).await;
    eventually(async || TcpStream::connect(caddy).await.is_ok()).await;
    let mut failures = Vec::new();
    for seed in 0..std::env::var("CADDY_SEEDS").map_or(SEEDS, |it| it.parse().expect("a number")) {
        let case = Case::new(seed);
        let mut through = async |proxy| {
            let response = tokio::time::timeout(DEADLINE, ends::exchange(proxy, &case))
                .await
                .ok()
                .flatten()
                .unwrap_or_default();
            [seen.try_recv().unwrap_or_default(), response]
        };
        let (mut own, mut other) = (through(ingress.http).await, through(caddy).await);
        assert!(
            own[0].body == case.request.body && own[1].start == case.response.start,
            "{seed}: {case:?}: {own:?}"
        );
        differences::remove(&case, &mut own, &mut other);
        let protocols = format!("seed {seed}, HTTP/2 {}, h2c {}", case.is_http2, case.is_h2c);
        let unequal = own.iter_mut().zip(&mut other).filter(|(own, other)| own != other);
        for (own, other) in unequal {
            let common: Vec<_> =
                own.headers.iter().filter(|it| other.headers.contains(it)).cloned().collect();
            for it in [&mut *own, &mut *other] {
                it.headers.retain(|it| !common.contains(it));
            }
            failures.push(format!("{protocols}\n  ingress: {own:?}\n  Caddy:   {other:?}"));
        }
    }
    assert!(
        failures.is_empty(),
        "{} differ:\n{}",
        failures.len(),
        failures[..failures.len().min(40)].join("\n")
    );
}
