//! Collects the reports of the proxies, and ends the withdrawal of the instances that they no longer use.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use ingress::report::{Report, TOPIC};
use scheduler_api::Transaction as _;
use scheduler_core::model::{Path, Uuid};
use scheduler_core::services::Command;
use statemachine::AgentId;

use crate::leader::Caller;
use crate::service::master::Master;

/// How often reports are read, and how often while an instance waits for them.
const INTERVALS: [Duration; 2] = [Duration::from_millis(500), Duration::from_millis(100)];
/// The shortest withdrawal. Service addresses need a moment too, and agents do not confirm them.
const WITHDRAWAL_MIN: Duration = Duration::from_millis(500);

/// Runs until leadership is lost.
pub(super) async fn collect(master: &Master, term: u64) {
    loop {
        observe(master);
        let released = confirmed(master);
        if !released.is_empty() {
            let command = Command::Release(released);
            let decided = master
                .inbox
                .transact(term, 0, Caller::default(), move |it| drop(it.decide(&command)));
            if decided.await.is_err() {
                return;
            }
        }
        let is_waiting = !master.ingress.lock().withdrawn.is_empty();
        tokio::time::sleep(INTERVALS[usize::from(is_waiting)]).await;
    }
}

fn observe(master: &Master) {
    let mut reports: BTreeMap<AgentId, Report> = master.feed.reports(TOPIC).into_iter().collect();
    let (machines, now) = (master.committed.machines(), Instant::now());
    let proxies = &mut *master.ingress.lock();
    for (id, host) in &mut proxies.agents {
        let report = reports.remove(id);
        host.is_connected = report.is_some() && !master.feed.silent.borrow().contains(id);
        if let Some(mut report) = report {
            proxies.statistics.observe(id.0, std::mem::take(&mut report.traffic), now);
            (host.report, host.seen_at) = (report, now);
        }
    }
    let exists =
        |id: &str| id.parse::<Path>().is_ok_and(|it| machines.scheduler.services.contains_key(&it));
    proxies.statistics.retain(|it| proxies.agents.contains_key(&AgentId(it)), exists);
}

fn confirmed(master: &Master) -> Vec<(Path, Uuid)> {
    let (proxies, mut confirmed) = (master.ingress.lock(), Vec::new());
    for (service, instances) in &proxies.withdrawn {
        for (id, it) in instances {
            if it.at.elapsed() >= WITHDRAWAL_MIN && proxies.have_confirmed(it.version, Some(*id)) {
                confirmed.push((service.clone(), *id));
            }
        }
    }
    confirmed
}
