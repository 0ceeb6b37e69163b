//! Parses `--master`.

/// The `host:port` addresses of one or more masters, or a single `zk://` URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Masters(pub Vec<String>);

impl Masters {
    /// Returns the ZooKeeper URL, unless the masters are listed by address.
    pub fn zookeeper(&self) -> Option<zookeeper::Url> {
        self.0.first()?.parse().ok()
    }

    /// Returns the first `host:port` that the agent connects to: a master or a ZooKeeper server.
    pub fn first_peer(&self) -> Option<String> {
        match self.zookeeper() {
            Some(url) => url.servers().next().map(str::to_owned),
            None => self.0.first().cloned(),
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
    let addresses: Vec<String> = addresses.map(str::to_owned).collect();
    for address in &addresses {
        let port = address.rsplit_once(':').filter(|(host, _)| !host.is_empty());
        if port.and_then(|(_, port)| port.parse::<u16>().ok()).is_none_or(|port| port == 0) {
            return Err(format!("'{address}' is not host:port"));
        }
    }
    Ok(Masters(addresses))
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
