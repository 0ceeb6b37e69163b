//! Loads CNI network configuration files.

use std::fs;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::port_mapper;

/// The supported specification versions, newest first.
const VERSIONS: [&str; 7] = ["1.1.0", "1.0.0", "0.4.0", "0.3.1", "0.3.0", "0.2.0", "0.1.0"];

/// A network: the configurations of its plugins, in call order.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Network {
    pub(super) name: String,
    #[serde(default = "first_version", rename = "cniVersion")]
    pub(super) version: String,
    pub(super) plugins: Vec<Value>,
}

fn first_version() -> String {
    "0.1.0".to_owned()
}

impl Network {
    /// Finds a network by name.
    pub(super) fn find(directory: &Path, name: &str) -> Result<Self, String> {
        let mut broken = String::new();
        for (path, network) in Self::all(directory)? {
            match network {
                Ok(network) if network.name == name => return Ok(network),
                Ok(_) => {}
                Err(error) => broken = format!(" ({}: {error})", path.display()),
            }
        }
        Err(format!("cannot find network '{name}' in {}{broken}", directory.display()))
    }

    /// Returns the error of an invalid file that is meant to define `name`, judging by its text or file name.
    pub(super) fn definition_error(directory: &Path, name: &str) -> Option<String> {
        let field = format!("\"name\":\"{name}\"");
        Self::all(directory).ok()?.find_map(|(path, network)| {
            let error = network.err()?;
            let bytes = fs::read(&path).unwrap_or_default();
            let text: String = String::from_utf8_lossy(&bytes).split_whitespace().collect();
            let is_named =
                path.extension().is_some() && path.file_stem()?.to_string_lossy().ends_with(name);
            (text.contains(&field) || (is_named && !text.contains("\"name\":")))
                .then(|| format!("cannot load network '{name}' from {}: {error}", path.display()))
        })
    }

    /// Parses the files of a directory in name order.
    pub(super) fn all(
        directory: &Path,
    ) -> Result<impl Iterator<Item = (PathBuf, Result<Self, String>)>, String> {
        let entries = fs::read_dir(directory)
            .map_err(|error| format!("cannot read {}: {error}", directory.display()))?;
        let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
        paths.sort_unstable();
        paths.retain(|path| path.is_file());
        // Mesos reads every file. The usual extensions come first, so that a backup does not shadow its original.
        paths.sort_by_key(|path| {
            let kind = path.extension().and_then(|kind| kind.to_str());
            !matches!(kind, Some("conf" | "conflist" | "json"))
        });
        Ok(paths.into_iter().map(|path| {
            let text = fs::read(&path).map_err(|error| error.to_string());
            (path, text.and_then(|text| Self::parse(&text)))
        }))
    }

    /// Parses a single plugin configuration or a configuration list.
    fn parse(text: &[u8]) -> Result<Self, String> {
        let text = protocol::text_file::decode(text).map_err(|error| error.to_string())?;
        let mut config: Value = serde_json::from_str(&text).map_err(|error| error.to_string())?;
        if config.is_object() && config.get("plugins").is_none() {
            let plugins = json!([config]);
            config["plugins"] = plugins;
        }
        let listed =
            config["cniVersions"].as_array().into_iter().flatten().chain(config.get("cniVersion"));
        let newest = VERSIONS.into_iter().find(|version| listed.clone().any(|it| it == version));
        if let Some(version) = config["delegate"]["cniVersion"]
            .as_str()
            .filter(|_| config["type"] == port_mapper::MESOS_PLUGIN)
            .or(newest)
        {
            config["cniVersion"] = json!(version);
        }
        let mut network: Self =
            serde_json::from_value(config).map_err(|error| error.to_string())?;
        for plugin in std::mem::take(&mut network.plugins) {
            if plugin["type"] == port_mapper::MESOS_PLUGIN {
                network.plugins.extend(port_mapper::translate(&plugin)?);
            } else {
                network.plugins.push(plugin);
            }
        }
        let has_type = |plugin: &Value| {
            plugin["type"].as_str().is_some_and(|name| !name.is_empty() && !name.contains('/'))
        };
        // The agent adds fields to these objects.
        let has_valid_args = |plugin: &Value| {
            [&plugin["args"], &plugin["args"]["cni"]]
                .iter()
                .all(|it| it.is_null() || it.is_object())
        };
        if !network.plugins.iter().all(has_type) {
            Err("a plugin has no 'type'".to_owned())
        } else if !network.plugins.iter().all(has_valid_args) {
            Err("a plugin's 'args' must be an object".to_owned())
        } else {
            Ok(network)
        }
    }

    /// Returns whether one of its plugins maps host ports.
    pub(super) fn maps_ports(&self) -> bool {
        self.plugins.iter().any(maps_ports)
    }
}

/// Returns whether a plugin maps host ports.
pub(super) fn maps_ports(plugin: &Value) -> bool {
    plugin["capabilities"]["portMappings"] == true
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expected: Result<usize, &str>) {
        match (Network::parse(text.as_bytes()), expected) {
            (Ok(network), Ok(count)) => assert_eq!(network.plugins.len(), count),
            (Err(error), Err(text)) => assert!(error.contains(text), "{error}"),
            (parsed, _) => panic!("{text}: {parsed:?}"),
        }
    }

    #[test]
    fn utf16_files_are_read() {
        let text = "\u{feff}{\"name\":\"a\",\"type\":\"bridge\"}"
            .encode_utf16()
            .flat_map(u16::to_le_bytes);
        assert_eq!(Network::parse(&text.collect::<Vec<_>>()).expect("a network").name, "a");
    }

    #[test]
    fn networks_have_one_or_more_plugins() {
        check(r#"{"name":"a","type":"bridge"}"#, Ok(1));
        check(r#"{"name":"a","plugins":[{"type":"bridge"},{"type":"portmap"}]}"#, Ok(2));
        check(r#"{"name":"a"}"#, Err("no 'type'"));
        check(r#"{"name":"a","type":"../sh"}"#, Err("no 'type'"));
        check(r#"{"type":"bridge"}"#, Err("name"));
        check(r#"{"name":"a","type":"bridge","args":[]}"#, Err("must be an object"));
        check(r#"{"name":"a","type":"bridge","args":{"cni":1}}"#, Err("must be an object"));
        check("7", Err("invalid type"));
        check(r#"{"name":"a","type":"mesos-cni-port-mapper"}"#, Err("'delegate'"));
    }

    #[test]
    fn the_newest_supported_version_is_selected() {
        let text =
            br#"{"name":"a","type":"b","cniVersion":"0.4.0","cniVersions":["1.0.0","9.0.0"]}"#;
        assert_eq!(Network::parse(text).expect("a network").version, "1.0.0");
    }

    #[test]
    fn networks_are_found_by_name_and_invalid_files_reported() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let write = |name: &str, text: &str| {
            fs::write(directory.path().join(name), text).expect("written");
        };
        write("a.conf", r#"{"name":"first","type":"bridge"}"#);
        write("b.conflist", "{");
        write("c.txt", r#"{"name":"third","type":"bridge"}"#);
        assert_eq!(Network::find(directory.path(), "first").expect("a network").name, "first");
        assert_eq!(Network::find(directory.path(), "third").expect("a network").name, "third");
        let error = Network::find(directory.path(), "fourth").expect_err("none");
        assert!(
            error.contains("cannot find network 'fourth'") && error.contains("b.conflist"),
            "{error}"
        );
    }
}
