//! The entries that masters publish: sequential znodes `json.info_NNNNNNNNNN` with `MasterInfo` as JSON.

use protocol::v1::MasterInfo;

pub(crate) const PREFIX: &str = "json.info_";

pub(crate) fn name(sequence: i64) -> String {
    format!("{PREFIX}{sequence:010}")
}

/// Returns the sequence numbers of the entries among `children`, the leader's first.
pub(crate) fn sequences(children: &[String]) -> Vec<i64> {
    let parse = |child: &String| {
        child.strip_prefix(PREFIX)?.parse().ok().filter(|sequence| name(*sequence) == *child)
    };
    let mut sequences: Vec<i64> = children.iter().filter_map(parse).collect();
    sequences.sort_unstable();
    sequences
}

pub(crate) fn parse(data: &[u8]) -> Option<MasterInfo> {
    protocol::json::from_slice(data).ok()
}

/// Returns the `host:port` addresses of a master: by hostname first, because certificates usually name it, then by IP.
pub(crate) fn addresses(info: &MasterInfo) -> Vec<String> {
    let address = info.address.clone().unwrap_or_default();
    let with_port = |host: String| {
        if host.contains(':') {
            format!("[{host}]:{}", info.port)
        } else {
            format!("{host}:{}", info.port)
        }
    };
    let by_name = address.hostname.or_else(|| info.hostname.clone()).map(with_port);
    let by_pid = || info.pid().split_once('@').map(|(_, address)| address.to_owned());
    let by_ip = address.ip.map(with_port).or_else(by_pid);
    let mut addresses: Vec<String> = by_name.into_iter().chain(by_ip).collect();
    addresses.retain(|address| address.chars().all(|c| c.is_ascii_graphic()));
    addresses.dedup();
    addresses
}
