//! Reads the traffic counters of a container's network interfaces.

use std::fs;
use std::io;
use std::path::Path;

use agent_config::network::NetworkFlags;
use protocol::v1;
use serde_json::json;

use crate::container::namespaces;

/// Sums the counters of these interfaces from inside the namespace.
pub(crate) fn measure(
    namespace: &Path,
    interfaces: &[String],
    flags: &NetworkFlags,
    statistics: &mut v1::ResourceStatistics,
) -> io::Result<()> {
    let read = |name: &str| fs::read_to_string(format!("/proc/thread-self/net/{name}"));
    namespaces::in_network(namespace, || {
        add(&read("dev")?, interfaces, statistics);
        if flags.statistics.network_enable_snmp_statistics {
            statistics.net_snmp_statistics = snmp(&read("snmp")?);
        }
        if flags.statistics.network_enable_socket_statistics_summary {
            let text = read("sockstat")?;
            let tcp = text.lines().find(|line| line.starts_with("TCP:")).unwrap_or_default();
            let count =
                |key: &str| tcp.split_whitespace().skip_while(|it| *it != key).nth(1)?.parse().ok();
            statistics.net_tcp_active_connections = count("inuse");
            statistics.net_tcp_time_wait_connections = count("tw");
        }
        Ok(())
    })
}

/// Parses `/proc/net/snmp`, which has a line of names and a line of values per protocol. Mesos uses the same names.
fn snmp(text: &str) -> Option<v1::SnmpStatistics> {
    let mut all = json!({});
    for (names, values) in text.lines().zip(text.lines().skip(1)).step_by(2) {
        let section = format!("{}_stats", names.split_once(':')?.0.to_lowercase());
        for (name, value) in names.split_whitespace().zip(values.split_whitespace()).skip(1) {
            all[&section][name] = json!(value.parse::<i64>().ok()?);
        }
    }
    protocol::json::from_slice(all.to_string().as_bytes()).ok()
}

/// Parses lines of `<interface>: <8 receive counters> <8 transmit counters>`.
fn add(text: &str, interfaces: &[String], statistics: &mut v1::ResourceStatistics) {
    let it = statistics;
    let received = [
        &mut it.net_rx_bytes,
        &mut it.net_rx_packets,
        &mut it.net_rx_errors,
        &mut it.net_rx_dropped,
    ];
    let sent = [
        &mut it.net_tx_bytes,
        &mut it.net_tx_packets,
        &mut it.net_tx_errors,
        &mut it.net_tx_dropped,
    ];
    let mut sums: Vec<_> = (0..).zip(received).chain((8..).zip(sent)).collect();
    for line in text.lines() {
        let Some((name, numbers)) = line.split_once(':') else { continue };
        if !interfaces.iter().any(|interface| interface == name.trim()) {
            continue;
        }
        let numbers: Vec<u64> = numbers.split_whitespace().flat_map(str::parse).collect();
        for (column, sum) in &mut sums {
            **sum = numbers.get(*column).map(|number| sum.unwrap_or(0) + number).or(**sum);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interfaces_of_the_networks_are_added_up() {
        let text = "Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier compressed
    lo:     900       9    0    0    0     0          0         0      900       9    0    0    0     0       0          0
  eth0:    1000      10    1    2    0     0          0         0     2000      20    3    4    0     0       0          0
  eth1:       1       1    1    1    7     7          7         7        1       1    1    1    7     7       7          7
";
        let mut statistics = v1::ResourceStatistics::default();
        add(text, &["eth0".to_owned(), "eth1".to_owned()], &mut statistics);
        let received = [
            statistics.net_rx_bytes,
            statistics.net_rx_packets,
            statistics.net_rx_errors,
            statistics.net_rx_dropped,
        ];
        let sent = [
            statistics.net_tx_bytes,
            statistics.net_tx_packets,
            statistics.net_tx_errors,
            statistics.net_tx_dropped,
        ];
        assert_eq!(received, [1001, 11, 2, 3].map(Some));
        assert_eq!(sent, [2001, 21, 4, 5].map(Some));
        let mut statistics = v1::ResourceStatistics::default();
        add(text, &["eth2".to_owned()], &mut statistics);
        assert_eq!(statistics, v1::ResourceStatistics::default());
    }
}
