//! Joins and splits `host:port` addresses. An IPv6 address has brackets only before a port.

use std::net::Ipv6Addr;

/// Formats `host:port`, with an IPv6 address in brackets and in canonical form.
pub fn join(host: &str, port: u16) -> String {
    match unbracket(host).parse::<Ipv6Addr>() {
        Ok(ip) => format!("[{ip}]:{port}"),
        Err(_) => format!("{host}:{port}"),
    }
}

/// Splits an address at its last colon into a host without brackets and a port.
pub fn split(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some(unbracket(host)).filter(|host| !host.is_empty()).zip(port.parse().ok())
}

/// Returns the canonical spelling of an address, or the input if it is not `host:port`.
pub fn canonical(address: &str) -> String {
    split(address).map_or_else(|| address.to_owned(), |(host, port)| join(host, port))
}

fn unbracket(host: &str) -> &str {
    host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv6_has_brackets_only_before_a_port() {
        assert_eq!(join("::1", 5050), "[::1]:5050");
        assert_eq!(join("host", 1), "host:1");
        assert_eq!(split("[::1]:5050"), Some(("::1", 5050)));
        assert_eq!(canonical("[0:0::1]:7"), "[::1]:7");
        for invalid in ["host", ":1", "[]:1", "[::1]", "host:65536"] {
            assert_eq!(split(invalid), None, "{invalid}");
        }
    }
}
