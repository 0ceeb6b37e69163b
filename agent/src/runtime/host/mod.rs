//! Keeps the [record](host_record::Record) of this host current, and reports its changes to the leader.
//!
//! An idle agent only reads a few files: a program runs again after it has been replaced, and free amounts are rounded.

mod data_paths;
mod ports;
mod tools;

use std::net::IpAddr;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use agent_channel::{Clock, Feed};
use agent_config::Flags;
use host_record::{ENTRIES_MAX, Record};
use protocol::v1::AgentInfo;

pub(crate) use self::ports::listening_ports;
use self::tools::Tools;
use super::periodic::repeat;
use super::sizes::{self, Sizes};

/// The interval between checks of the tools. The leader waits a little longer before it rejects a command for a missing one.
const TOOLS_INTERVAL: Duration = Duration::from_secs(2);
/// The interval between observations of everything else.
const INTERVAL: Duration = Duration::from_secs(10);

/// Observes the host until the result is dropped. `ingress` is the address of the proxy's ports.
pub(crate) fn observe(
    config: &Flags,
    info: &AgentInfo,
    ingress: IpAddr,
    feed: Feed,
) -> mpsc::Sender<()> {
    let (sizes, offered) = (Sizes::new(config), info.resources.clone());
    let (paths, work_dir) = (data_paths::list(&config.work_dir, &offered), config.work_dir.clone());
    let (mut tools, mut observed_at) = (Tools::default(), None::<Instant>);
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let mut record = Record {
        architecture: images::archive::architecture().into(),
        kernel: kernel.trim().into(),
        ..Record::default()
    };
    let mut reported = Clock::default();
    repeat("observe-host", move || {
        let clock = Clock::read();
        if reported.is_outdated(&clock) {
            reported = clock;
            feed.report(|all| &mut all.clock, &reported);
        }
        if tools.refresh() {
            record.tools = tools.versions();
            let needs_kernel =
                record.tools.contains_key("wg") && !record.tools.contains_key("wireguard-go");
            record.has_kernel_wireguard =
                needs_kernel.then(network::kernel::has_wireguard).flatten();
        }
        if observed_at.is_none_or(|it| it.elapsed() >= INTERVAL) {
            observed_at = Some(Instant::now());
            [record.memory_mb, record.swap_mb] =
                ["MemTotal", "SwapTotal"].map(|it| sizes::meminfo_mb(it).unwrap_or(0));
            record.ports = listening_ports(ingress).into_iter().take(ENTRIES_MAX).collect();
            record.routes = network::kernel::routing::foreign_routes().unwrap_or_default();
            record.data_paths = data_paths::inspect(&paths);
            record.data_paths.extend(data_paths::unmounted(&work_dir, &offered));
            record.data_paths.truncate(ENTRIES_MAX);
            record.shortfalls = sizes.shortfalls(&offered);
        }
        feed.report(|all| &mut all.host, &record);
        TOOLS_INTERVAL
    })
}
