//! Runs the ingress's proxy with the configuration in the feed, and reports on it.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_channel::Feed;
use agent_config::Flags;
use agent_containers::isolators::LogStore;
use agent_core::decide::Input;
use ingress::config::{AGENTS_KEY, Config, KEY_PREFIX};
use ingress::process::{self, Options};
use ingress::report::InstanceCounts;
use network::feed::Table;
use task_preparation::observation::Visits;
use tokio::sync::{mpsc, watch};

use super::host::listening_ports;
use super::usage::Recorder;

/// The directory of the proxies, below the work directory.
const DIRECTORY: &str = "ingress";
const DEFAULT_THREADS_MAX: usize = 8;

/// Never completes.
pub(crate) fn run(
    flags: &Flags,
    feed: Feed,
    usage: Arc<Recorder>,
    inputs: mpsc::Sender<Input>,
) -> impl Future<Output = ()> + use<> {
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    let given = &flags.ingress;
    let executable = flags.launcher_exe.clone().or_else(|| std::env::current_exe().ok());
    let LogStore { root, bytes_max, .. } = LogStore::new(flags);
    let options = Options {
        directory: directory(&flags.work_dir),
        executable: executable.unwrap_or_default(),
        address: address(flags),
        threads: given.ingress_threads.map_or(cpus.min(DEFAULT_THREADS_MAX), |it| it.get().into()),
        logs: (bytes_max > 0).then_some((root, bytes_max)),
        on_start: leave_service,
        has_listener: |address| listening_ports(address.ip()).contains(&address.port()),
    };
    let (work_dir, views) = (flags.work_dir.clone(), feed.subscribe());
    let is_published = move |port| {
        let view = views.borrow().clone();
        network::host::is_published(&work_dir, &view, port)
    };
    async move {
        let (configs, received) = watch::channel(None);
        let count = move |counts: InstanceCounts| {
            let visits = counts.iter().cloned().map(|(service, instance, [requests, errors])| {
                Visits { service, instance, requests, errors }
            });
            if !counts.is_empty() {
                // A busy agent skips a count.
                drop(inputs.try_send(Input::Visited(visits.collect())));
            }
            usage.count_requests(counts);
        };
        let supervising = process::supervise(options, received, is_published, count, |report| {
            feed.report(|all| &mut all.ingress, report);
        });
        tokio::join!(Box::pin(supervising), translate(&feed, configs));
    }
}

/// Returns the address of the proxy's ports.
pub(crate) fn address(flags: &Flags) -> IpAddr {
    let default = if flags.ip().is_loopback() { flags.ip() } else { Ipv6Addr::UNSPECIFIED.into() };
    flags.ingress.ingress_address.unwrap_or(default)
}

/// Stops the proxies of an agent that will not return.
pub(crate) fn stop(work_dir: &Path) {
    process::stop(&directory(work_dir));
}

fn directory(work_dir: &Path) -> PathBuf {
    work_dir.join(DIRECTORY)
}

fn leave_service(pid: u32) {
    if let Err(error) = agent_shim::cgroups::leave_service(pid) {
        tracing::warn!(%error, "stopping this systemd service will kill the proxy unless it has KillMode=process");
    }
}

/// Decodes the entries that change in the feed.
async fn translate(feed: &Feed, configs: watch::Sender<Option<Arc<Config>>>) {
    let (mut views, mut seen, mut config) =
        (feed.subscribe(), Table::default(), Arc::<Config>::default());
    views.mark_changed();
    while views.changed().await.is_ok() {
        let view = views.borrow_and_update().clone();
        let agents: Option<BTreeMap<String, bool>> = view.table.get(AGENTS_KEY);
        let is_selected = match agents.map(|it| it.get(&view.agent).copied()) {
            Some(Some(is_selected)) => is_selected,
            None if !view.agent.is_empty() => false,
            // No leader has decided about this agent yet.
            _ => continue,
        };
        let table = if is_selected { view.table } else { Table::default() };
        for key in table.changed_since(&seen).filter(|it| it.starts_with(KEY_PREFIX)) {
            if table.keys(key).next() != Some(key) {
                Arc::make_mut(&mut config).remove(key);
            } else if let Some(entry) = table.get(key) {
                Arc::make_mut(&mut config).insert(key.to_owned(), Arc::new(entry));
            }
        }
        seen = table;
        configs.send_if_modified(|it| {
            it.replace(config.clone()).is_none_or(|old| !Arc::ptr_eq(&old, &config))
        });
    }
    std::future::pending::<()>().await;
}
