//! Collects the problems that only the leader knows, because their reports are not in the journal.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use controllers::Adapter;
use controllers::conditions::{Findings, Recorder};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use platform_state::conditions::{Code, Problem};
use platform_state::images::{NO_NAMESPACE, namespace_of};
use scheduler_core::ingress::routes;
use scheduler_core::model::Path;
use scheduler_core::{State, View};

use crate::service::builtin::Snapshot;
use crate::service::ingress::overview::failing_requests;
use crate::service::master::Master;
use crate::service::network::links;
use crate::service::{images, takeover};

/// The interval at which the reports are compared. Some, such as a member's silence, change without a signal.
const SAMPLING_INTERVAL: Duration = Duration::from_secs(2);
/// The time in which a new leader receives the agents' inventories of images.
const INVENTORY_MS: u64 = 30_000;

/// The adapter of the [`Recorder`].
pub(crate) struct Reporter(pub(crate) Arc<Master>);

impl Adapter<Recorder> for Reporter {
    fn reports(&self, state: &State, view: View<'_>) -> Findings {
        collect(&self.0, state, view)
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        let master = self.0.clone();
        futures::stream::unfold(Findings::default(), move |known| {
            next_change(master.clone(), known)
        })
        .boxed()
    }

    fn perform(&self, _: u64, order: Infallible) -> BoxFuture<'static, Infallible> {
        match order {}
    }
}

async fn next_change(master: Arc<Master>, known: Findings) -> Option<((), Findings)> {
    loop {
        tokio::time::sleep(SAMPLING_INTERVAL).await;
        let (snapshot, master) = (Snapshot::latest(&master), master.clone());
        let sample = move || collect(&master, &snapshot.machines.scheduler, snapshot.view());
        let findings = tokio::task::spawn_blocking(sample).await.ok()?;
        if findings != known {
            return Some(((), findings));
        }
    }
}

/// Returns the leader's reports.
pub(crate) fn collect(master: &Master, state: &State, view: View<'_>) -> Findings {
    let mut findings = crate::quorum::problems::findings(&master.journal);
    add_agents(master, state, view, &mut findings);
    for link in links::broken(master) {
        findings.add(Problem {
            peers: vec![link.to.as_str().into()],
            ..Code::LINK_FAILING.of(&link.from, &link.describe())
        });
    }
    for (name, _) in state.platform.nodes.nodes() {
        findings.report(Code::NODE_CLONED, name, Some(Vec::from_iter(master.nodes.clone_of(name))));
    }
    for (id, cause) in failing_requests(master) {
        let service = id.parse::<Path>().ok().and_then(|id| state.services.get(&id));
        if let Some(route) = service.and_then(|service| routes(service).first().copied()) {
            findings.add(Problem {
                host: Some(route.host.as_str().into()),
                ..Code::REQUESTS_FAILING.of(&id, &cause)
            });
        }
    }
    for (id, cause) in &master.ingress.lock().invalid_logins {
        findings.add(Code::LOGINS_INVALID.of(id.as_str(), cause));
    }
    let takeover = takeover::status(master);
    if takeover.has_conflict {
        let cause = format!(
            "other masters are registered in ZooKeeper: {}",
            takeover.other_masters.join(", ")
        );
        findings.add(Code::MASTERS_CONFLICTING.of("cluster", &cause));
    }
    if view.now.since_ms(view.cluster.cluster.elected_at) >= INVENTORY_MS {
        add_images(master, state, &mut findings);
    }
    findings
}

fn add_agents(master: &Master, state: &State, view: View<'_>, findings: &mut Findings) {
    let (feed, platform) = (&master.feed, &state.platform);
    let (silent, ingress_hosts) =
        (feed.silent.borrow().clone(), feed.published.borrow().ingress_hosts.clone());
    let unusable = crate::service::log_shipping::headers(master, platform).err();
    // The condition of an unreachable agent replaces those of its reports.
    for agent in view.cluster.agents.values().filter(|agent| agent.unreachable_since.is_none()) {
        let (id, host) = (agent.id, &*agent.description.hostname);
        if platform.network.settings.is_some() {
            let status = feed.report(id, |all| &all.network);
            findings.report(
                Code::NETWORK_FAILING,
                host,
                status.map(|status| status.error.into_iter().chain(status.warnings).collect()),
            );
            if links::is_probing(master, id) {
                findings.unknown(Code::LINK_FAILING, host);
            }
        }
        let shortages = [
            (Code::MEMORY_LOW, feed.report(id, |all| &all.memory_shortage)),
            (Code::DISK_LOW, feed.report(id, |all| &all.disk_shortage)),
        ];
        for (code, cause) in shortages {
            findings.report(
                code,
                host,
                cause.map(|cause| Vec::from_iter((!cause.is_empty()).then_some(cause))),
            );
        }
        if platform.logs.url.is_some() {
            let cause = unusable.clone().or_else(|| feed.report(id, |all| &all.log_shipping));
            findings.report(
                Code::LOG_SHIPPING_FAILING,
                host,
                cause.map(|cause| Vec::from_iter((!cause.is_empty()).then_some(cause))),
            );
        }
        if ingress_hosts.get(&id.0.to_string()) == Some(&true) {
            findings.report(
                Code::PROXY_FAILING,
                host,
                feed.report(id, |all| &all.ingress).map(|report| report.problems),
            );
        }
        if silent.contains(&id) && agent.connection.is_connected() {
            findings.add(Code::AGENT_DISCONNECTED.of(host, "the agent does not respond"));
        }
    }
}

fn add_images(master: &Master, state: &State, findings: &mut Findings) {
    for (name, repository) in &state.platform.images.repositories {
        let namespace = Some(namespace_of(name)).filter(|namespace| *namespace != NO_NAMESPACE);
        for (tag, id) in &repository.tags {
            let Some(image) = repository.images.get(id) else { continue };
            let (_, hosts) = master.images.status(&images::blobs(name, id, &image.layers));
            if hosts == 0 {
                let cause =
                    "a layer is on no connected agent; start the agents, or push the image again";
                findings.add(
                    Code::IMAGE_UNAVAILABLE
                        .of(&format!("{name}:{tag}"), cause)
                        .owned_by(namespace.unwrap_or_default()),
                );
            }
        }
    }
}
