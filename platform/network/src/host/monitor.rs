//! Tests this host's [links](crate::links) in rounds.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use ipnet::Ipv4Net;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::probe;
use crate::feed::{Reporter, Table, View};
use crate::links::{Fault, PREFIX, Schedule, Target};
use crate::model::{Finding, SETTINGS, Settings, gateway};

const ROUND_INTERVAL: Duration = Duration::from_secs(5);
/// The minimum pause, which applies after a new failure or a change of the targets.
const ROUND_PAUSE: Duration = Duration::from_millis(250);
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1500);

/// Reports the broken links, and passes the subnets behind broken tunnels to `avoid`. `applied` has the settings of the
/// kernel's tunnel. Never completes.
pub(super) async fn run(
    mut views: watch::Receiver<View>,
    mut applied: watch::Receiver<Option<Settings>>,
    reporter: &dyn Reporter,
    avoid: impl Fn(BTreeSet<Ipv4Net>),
) {
    let mut schedule = Schedule::default();
    loop {
        let View { agent, table, .. } = views.borrow_and_update().clone();
        let (key, tunnel) = (format!("{PREFIX}{agent}"), *applied.borrow_and_update());
        if let Some((own, settings)) =
            table.get::<Target>(&key).zip(table.get::<Settings>(SETTINGS))
        {
            schedule.set_origin(own.ports.first().copied(), tunnel);
            let mut tests = JoinSet::new();
            for key in schedule.next(&key, table.keys(PREFIX)) {
                let Some(target) = table.get::<Target>(&key) else { continue };
                let own = own.clone();
                tests.spawn(async move { (key, test(&own, target, settings).await) });
            }
            for (key, faults) in tests.join_all().await {
                schedule.record(&key, faults);
            }
            let report = schedule.report();
            let tunnels = report
                .broken
                .iter()
                .filter(|(_, all)| all.iter().any(|it| !matches!(it, Fault::Port(_))));
            avoid(
                tunnels.filter_map(|(key, _)| Some(table.get::<Target>(key)?.tunnel?.0)).collect(),
            );
            reporter.report_links(&report);
        }
        sleep(ROUND_PAUSE).await;
        if !schedule.has_doubts() {
            // The next round starts either way.
            tokio::select! {
                _ = timeout(ROUND_INTERVAL, other_targets(&mut views, &table)) => {}
                Ok(()) = applied.changed() => {}
            }
        }
    }
}

/// Waits until the targets differ from those in `known`.
async fn other_targets(views: &mut watch::Receiver<View>, known: &Table) {
    while views.changed().await.is_ok() {
        if views.borrow().table.changed_since(known).any(|it| it.starts_with(PREFIX)) {
            return;
        }
        sleep(ROUND_PAUSE).await;
    }
}

async fn test(own: &Target, target: Target, settings: Settings) -> Vec<Fault> {
    let tunnel = own.tunnel.zip(target.tunnel).map(|((_, own_mtu), (subnet, mtu))| {
        tokio::task::spawn_blocking(move || probe::tunnel(gateway(subnet), mtu.min(own_mtu)))
    });
    // A host behind NAT may not reach its own address, and does not need to.
    let is_remote = |it: &&SocketAddr| own.ports.iter().all(|own| own.ip() != it.ip());
    let mut faults = Vec::new();
    for address in target.ports.iter().filter(is_remote) {
        if !matches!(timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await, Ok(Ok(_))) {
            faults.push(Fault::Port(*address));
        }
    }
    if let Some(tunnel) = tunnel {
        match tunnel.await {
            Ok(Finding::TunnelDown) => faults.push(Fault::Tunnel(settings.port())),
            Ok(Finding::TunnelLosesLargePackets(bytes)) => faults.push(Fault::LargePackets(bytes)),
            _ => {}
        }
    }
    faults
}
