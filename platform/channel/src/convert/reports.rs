//! Converts an agent's reports.

use network::links::Fault;
use network::model::{Finding, Findings};

use super::macros::{entries, fields, variants};
use super::values::Convert;
use crate::proto;
use crate::reports::{Reports, fits};

/// Converts each kind by itself, so that an oversized or invalid report does not affect the others.
macro_rules! kinds {
    ($($kind:ident),*) => {
        pub(crate) fn write(reports: Reports) -> proto::Reports {
            proto::Reports { $($kind: limited(stringify!($kind), reports.$kind.write())),* }
        }

        pub(crate) fn read(proto: proto::Reports) -> Reports {
            Reports { $($kind: proto.$kind.and_then(Convert::read)),* }
        }
    };
}

kinds!(
    network,
    findings,
    links,
    ingress,
    volumes,
    leases,
    kept,
    memory,
    disk,
    log_shipping,
    load,
    excesses,
    memory_shortage,
    disk_shortage,
    host,
    clock
);

fn limited<P: prost::Message>(kind: &str, report: Option<P>) -> Option<P> {
    report.filter(|report| fits(kind, report.encoded_len()))
}

fields!(network::model::Status => NetworkStatus {
    range, subnet, address, public_key, mtu, error, warnings, blocked, tunnel, is_diverted, encrypted_links
});
fields!(network::model::Settings => NetworkSettings { range, services, is_encrypted, mtu });
fields!(network::model::HostPort => HostPort { number, is_udp });
entries!(Findings => ProbeReport);
variants!(Finding => Finding in finding {
    Reachable, TunnelDown, TunnelLosesLargePackets(bytes), Refused, Failed(cause),
} else Self::Failed("the agent reports an unknown result; upgrade the masters".into()));
fields!(network::links::Report => LinkReport { address, is_complete, broken, tunnel });
variants!(Fault => LinkFault in link_fault { Tunnel(port), LargePackets(bytes), Port(address) });

fields!(ingress::report::Report => IngressReport { version, busy, traffic, connections, ports, problems });
fields!(ingress::config::Version => IngressVersion { term, serial });
fields!(ingress::report::Tally => Tally { epoch, traffic });
fields!(ingress::report::Traffic => Traffic { responses, latencies, latency_sum_us });

entries!(backup::kept::Report => KeptReport);
fields!(backup::kept::Reported => KeptCopy {
    volume, role, arrival, is_intact, is_destroyed, overwritten, kept_ms, expires_ms, bytes
});
entries!(backup::orders::Report => VolumeReport);
variants!(backup::orders::Status => VolumeStatus in volume_status { Running(progress), Done(snapshot), Failed(cause) });

fields!(task_usage::load::Load => LoadReport { instances });
fields!(task_usage::load::Use => MeasuredUse { millicpus, memory_mb });
entries!(task_usage::load::Excesses => ExcessReport);
entries!(task_usage::Report => UsageReport);
fields!(task_usage::Usage => NamespaceUsage { used, excesses, layers, requeueable });

fields!(crate::Clock => ClockReport { wall_ms } local taken_at);
fields!(host_record::Record => HostRecord {
    architecture, kernel, tools, has_kernel_wireguard, memory_mb, swap_mb, ports, routes, data_paths, shortfalls
});
fields!(host_record::Route => HostRoute { to, interface, table });
fields!(host_record::DataPath => DataPath { path, fault, is_separate, size_mb, free_mb, inodes, free_inodes });
fields!(host_record::Shortfall => Shortfall { resource, offered });

impl Convert<proto::ProbeResult> for Option<Vec<Finding>> {
    fn write(self) -> proto::ProbeResult {
        proto::ProbeResult {
            is_complete: self.is_some(),
            findings: self.unwrap_or_default().write(),
        }
    }

    fn read(proto: proto::ProbeResult) -> Option<Self> {
        Some(proto.is_complete.then_some(Convert::read(proto.findings)?))
    }
}

impl Convert<proto::LinkFaults> for Vec<Fault> {
    fn write(self) -> proto::LinkFaults {
        proto::LinkFaults { faults: self.write() }
    }

    fn read(proto: proto::LinkFaults) -> Option<Self> {
        Some(proto.faults.into_iter().filter_map(Fault::read).collect())
    }
}

impl Convert<proto::ProblemReport> for String {
    fn write(self) -> proto::ProblemReport {
        proto::ProblemReport { problem: self }
    }

    fn read(proto: proto::ProblemReport) -> Option<Self> {
        Some(proto.problem)
    }
}
