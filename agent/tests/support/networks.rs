//! Configures CNI networks that use containernetworking-plugins.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use rand::RngExt;
use serde_json::{Value, json};

use super::containers::can_create_namespaces;
use super::{AgentProcess, FakeMaster, connected};

const PLUGINS: &str = "/usr/lib/cni";
pub(crate) const ISOLATION: &str = "--isolation=filesystem/linux,network/cni";

/// A bridge network with a random subnet.
pub(crate) struct Bridge {
    name: String,
    pub(crate) subnet: String,
    files: tempfile::TempDir,
}

impl Bridge {
    pub(crate) fn new() -> Self {
        let (first, second) = (rand::rng().random_range(64..127), rand::rng().random_range(0..255));
        let subnet = format!("10.{first}.{second}");
        let name = format!("mt{first}x{second}");
        let files = tempfile::tempdir().expect("a temporary directory");
        let ipam = json!({
            "type": "host-local",
            "subnet": format!("{subnet}.0/24"),
            "dataDir": files.path().join("addresses"),
        });
        let bridge = json!({ "type": "bridge", "bridge": name, "isGateway": true, "ipam": ipam });
        let ports = json!({ "type": "portmap", "capabilities": { "portMappings": true } });
        let config = json!({ "name": "test", "cniVersion": "0.4.0", "plugins": [bridge, ports] });
        std::fs::create_dir(files.path().join("config")).expect("created");
        let file = files.path().join("config/test.conflist");
        std::fs::write(file, config.to_string()).expect("written");
        Self { name, subnet, files }
    }

    /// Returns the flag that points an agent at this network.
    pub(crate) fn flag(&self) -> String {
        format!("--network_cni_config_dir={}", self.files.path().join("config").display())
    }

    /// Returns a flag that makes an agent run `script` before each call of `portmap`.
    pub(crate) fn before_portmap(&self, script: &str) -> String {
        let plugin = self.files.path().join("portmap");
        let script = format!("#!/bin/sh\n{script}\nexec {PLUGINS}/portmap\n");
        std::fs::write(&plugin, script).expect("written");
        std::fs::set_permissions(&plugin, PermissionsExt::from_mode(0o755)).expect("changed");
        format!("--network_cni_plugins_dir={}:{PLUGINS}", self.files.path().display())
    }

    pub(crate) async fn connected(&self, work: &Path) -> (FakeMaster, AgentProcess) {
        connected(work, &[ISOLATION, &self.flag()]).await
    }

    /// Counts the allocated addresses.
    pub(crate) fn taken(&self) -> usize {
        let files =
            std::fs::read_dir(self.files.path().join("addresses/test")).into_iter().flatten();
        let names = files.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
        names.filter(|name| name.starts_with("10.")).count()
    }
}

impl Drop for Bridge {
    fn drop(&mut self) {
        let _ = std::process::Command::new("ip").args(["link", "del", &self.name]).status();
    }
}

pub(crate) fn is_available() -> bool {
    let has_plugins = Path::new(PLUGINS).join("bridge").exists();
    if !has_plugins {
        super::skip("requires Debian's containernetworking-plugins");
    }
    has_plugins && can_create_namespaces()
}

/// Returns container settings that join the network of a [`Bridge`].
pub(crate) fn network(more: &Value) -> Value {
    let mut network = json!({ "name": "test" });
    network.as_object_mut().expect("an object").extend(more.as_object().expect("one").clone());
    json!({ "network_infos": [network] })
}
