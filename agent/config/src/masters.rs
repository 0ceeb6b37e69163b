//! Parses `--master`.

/// The `host:port` addresses of one or more masters, or a single `zk://` URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Masters(pub Vec<String>);

impl Masters {
    /// Returns the ZooKeeper URL, unless the masters are listed by address.
    pub fn zookeeper(&self) -> Option<zookeeper::Url> {
        self.0.first()?.parse().ok()
    }

    /// Returns the `host:port` addresses that the agent connects to: the masters or the ZooKeeper servers.
    pub fn peers(&self) -> Vec<String> {
        match self.zookeeper() {
            Some(url) => url.servers().map(str::to_owned).collect(),
            None => self.0.clone(),
        }
    }

    /// Formats the flag's value without ZooKeeper credentials.
    pub(super) fn redacted(&self) -> String {
        self.zookeeper().map_or_else(|| self.0.join(","), |url| url.to_string())
    }
}

/// Parses the flag's value, or the file that it names.
pub(crate) fn parse(text: &str) -> Result<Masters, String> {
    if text.starts_with(zookeeper::SCHEME) {
        text.parse::<zookeeper::Url>().map_err(|error| error.to_string())?;
        return Ok(Masters(vec![text.to_owned()]));
    }
    if let Some(path) = text.strip_prefix("file://") {
        let contents = protocol::text_file::read(path)
            .map_err(|error| format!("cannot read {path}: {error}"))?;
        let contents = contents.trim();
        if contents.starts_with("file://") {
            return Err(format!("{path} must list the masters, not another file"));
        }
        return parse(contents).map_err(|cause| format!("{path}: {cause}"));
    }
    let addresses = text.split([',', '\n']).map(|it| it.trim().trim_start_matches("master@"));
    let addresses: Vec<String> = addresses.map(without_http).collect();
    for address in &addresses {
        if address.starts_with("https://") {
            return Err(format!(
                "'{address}' requires TLS; set --ssl-cert-file and --ssl-key-file"
            ));
        }
        let port = address.rsplit_once(':').filter(|(host, _)| !host.is_empty());
        if port.and_then(|(_, port)| port.parse::<u16>().ok()).is_none_or(|port| port == 0) {
            return Err(format!("'{address}' is not host:port"));
        }
    }
    Ok(Masters(addresses))
}

/// Converts an `http://` URL to `host:port`, with the master's default port. A URL with a path stays invalid.
fn without_http(address: &str) -> String {
    let Some(rest) = address.strip_prefix("http://") else { return address.to_owned() };
    let authority = rest.trim_end_matches('/');
    let has_port = authority.rsplit(']').next().is_some_and(|it| it.contains(':'));
    if has_port || authority.contains('/') {
        authority.to_owned()
    } else {
        format!("{authority}:5050")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expected: Result<&[&str], &str>) {
        match (parse(text), expected) {
            (Ok(Masters(found)), Ok(expected)) => assert_eq!(found, expected),
            (Err(found), Err(part)) => assert!(found.contains(part), "{found}"),
            (found, _) => panic!("{text}: {found:?}"),
        }
    }

    #[test]
    fn masters_are_named_by_address_or_in_a_file() {
        check("m1:5050, m2:5050", Ok(&["m1:5050", "m2:5050"]));
        check("http://m1:1/,http://m2,http://[::1]", Ok(&["m1:1", "m2:5050", "[::1]:5050"]));
        check("http://", Err("is not host:port"));
        check("http://m1/mesos", Err("'m1/mesos' is not host:port"));
        check("https://m1:1", Err("requires TLS"));
        check("m1", Err("'m1' is not host:port"));
        check("zk://z:2181/mesos", Ok(&["zk://z:2181/mesos"]));
        check("file:///no/such", Err("read /no/such: "));
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("masters");
        let contents = format!("file://{}", path.display());
        for (text, expected) in [
            ("m1:5050,m2:5050\n", Ok(&["m1:5050", "m2:5050"][..])),
            ("zk://z:2181/mesos\n", Ok(&["zk://z:2181/mesos"])),
            (&contents, Err("not another file")),
        ] {
            std::fs::write(&path, text).expect("written");
            check(&contents, expected);
        }
    }
}
