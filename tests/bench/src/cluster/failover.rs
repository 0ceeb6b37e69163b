//! Measures how long writes are unavailable during a leader change.

use std::time::{Duration, Instant};

use clap::Args;
use protocol::quorum::{ChangeRequest, ShowRequest, change_request};
use protocol::rpc;
use tokio::task::JoinSet;

use crate::cluster::masters::Masters;
use crate::cluster::spread::{quantile, spread, sync_ms};
use crate::cluster::wire::{get, operate};

/// Pause between requests to a master that does not lead yet.
const PAUSE: Duration = Duration::from_millis(1);

#[derive(Debug, Args)]
pub(crate) struct Failover {
    /// Masters of the quorum
    #[arg(long, default_value_t = 3)]
    masters: usize,
    /// How often the leading master is killed
    #[arg(long, default_value_t = 100)]
    kills: u32,
    /// Number of planned leadership transfers
    #[arg(long, default_value_t = 100)]
    transfers: u32,
}

impl Failover {
    pub(crate) async fn run(self) {
        let mut masters = Masters::start(self.masters, &[]).await;
        let (mut decided, mut served, mut syncs) = (Vec::new(), Vec::new(), Vec::new());
        for number in 0..self.kills {
            let leader = masters.leader().await;
            caught_up(&masters, leader).await;
            syncs.push(sync_ms());
            let started = Instant::now();
            masters.kill(leader);
            let next = first_to_decide(&masters, Some(leader), number).await;
            decided.push(milliseconds(started));
            while get(&next, "/state").await != Some(200) {
                tokio::time::sleep(PAUSE).await;
            }
            served.push(milliseconds(started));
            masters.restart(leader);
        }
        report("a master was killed, and another has decided", &mut decided);
        report("the same, and it has shown the whole state", &mut served);
        let mut transferred = Vec::new();
        for number in 0..self.transfers {
            let leader = masters.leader().await;
            let successor = caught_up(&masters, leader).await;
            let request = ChangeRequest {
                kind: change_request::Kind::Transfer as i32,
                node_id: successor,
                ..ChangeRequest::default()
            };
            let channel = rpc::channel(&masters.addresses[leader], &rpc::ConnectOptions::default())
                .expect("an address");
            let mut client = rpc::quorum_client(channel);
            client.show(ShowRequest {}).await.expect("connected");
            let started = Instant::now();
            let transfer = tokio::spawn(async move { client.change(request).await });
            first_to_decide(&masters, Some(leader), self.kills + number).await;
            transferred.push(milliseconds(started));
            drop(transfer.await);
        }
        report("leadership was handed over, and the successor has decided", &mut transferred);
        println!("ms of one fdatasync meanwhile: {}", spread(syncs));
    }
}

/// Waits until all followers have the whole journal, and returns the node id of one.
async fn caught_up(masters: &Masters, leader: usize) -> u64 {
    let channel = rpc::channel(&masters.addresses[leader], &rpc::ConnectOptions::default())
        .expect("an address");
    let mut client = rpc::quorum_client(channel);
    loop {
        if let Ok(status) = client.show(ShowRequest {}).await {
            let status = status.into_inner();
            let mut others = status.members.iter().filter(|it| it.node_id != status.leader);
            if others.all(|it| it.matched_index == status.last_index) {
                let other = status.members.iter().find(|it| it.node_id != status.leader);
                return other.map_or(0, |it| it.node_id);
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Sends a write to all masters except `but` until one acknowledges it, and returns that master's address.
async fn first_to_decide(masters: &Masters, but: Option<usize>, number: u32) -> String {
    let mut requests = JoinSet::new();
    for (_, address) in masters.addresses.iter().enumerate().filter(|it| Some(it.0) != but) {
        let address = address.clone();
        requests.spawn(async move {
            let weights = format!(r#"[{{"role":"r","weight":{}}}]"#, f64::from(number) + 1.0);
            let call = format!(
                r#"{{"type":"UPDATE_WEIGHTS","update_weights":{{"weight_infos":{weights}}}}}"#
            );
            while operate(&address, call.clone()).await != Some(200) {
                tokio::time::sleep(PAUSE).await;
            }
            address
        });
    }
    requests.join_next().await.and_then(Result::ok).expect("one leads")
}

fn milliseconds(since: Instant) -> f64 {
    since.elapsed().as_secs_f64() * 1000.0
}

fn report(what: &str, times: &mut [f64]) {
    let [half, most, all] = [0.5, 0.99, 1.0].map(|part| quantile(times, part));
    println!("{what}: half within {half:.0} ms, 99 % within {most:.0} ms, all within {all:.0} ms");
}
