//! Parses image configs: layers and runtime settings.

use agent_model::image_check::ImageCheck;
use serde::{Deserialize, Serialize};

/// An image's default runtime settings.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Runtime {
    #[serde(deserialize_with = "null_as_default")]
    pub entrypoint: Vec<String>,
    #[serde(deserialize_with = "null_as_default")]
    pub cmd: Vec<String>,
    /// `NAME=value`
    #[serde(deserialize_with = "null_as_default")]
    pub env: Vec<String>,
    #[serde(deserialize_with = "null_as_default")]
    pub working_dir: String,
    /// `<user>[:<group>]`, each a name or a number.
    #[serde(deserialize_with = "null_as_default")]
    pub user: String,
    /// A number, or a name with or without `SIG`.
    #[serde(deserialize_with = "null_as_default")]
    pub stop_signal: String,
    /// The keys are the paths of `VOLUME` instructions.
    #[serde(deserialize_with = "null_as_default")]
    pub volumes: serde_json::Map<String, serde_json::Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub healthcheck: Option<ImageCheck>,
}

/// The parts of an image config that the agent uses.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Config {
    /// Digests of the uncompressed layers, lowest first.
    pub(super) layers: Vec<String>,
    pub(super) runtime: Runtime,
}

/// Deserializes null as the default: image builders write absent, empty and null values interchangeably.
fn null_as_default<'de, T: Default + Deserialize<'de>, D: serde::Deserializer<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

pub(super) fn parse(text: &[u8]) -> Result<Config, serde_json::Error> {
    #[derive(Deserialize)]
    struct ImageConfig {
        config: Option<Runtime>,
        rootfs: Layers,
    }
    #[derive(Deserialize)]
    struct Layers {
        diff_ids: Vec<String>,
    }
    let parsed: ImageConfig = serde_json::from_slice(text)?;
    Ok(Config { layers: parsed.rootfs.diff_ids, runtime: parsed.config.unwrap_or_default() })
}

impl Runtime {
    /// Returns the argv of a task that names no program. It is empty if the image has none either.
    pub(crate) fn arguments(&self, own: &[String]) -> Vec<String> {
        let (first, rest): (&[String], &[String]) = match (&self.entrypoint[..], own) {
            ([], []) => (&self.cmd, &[]),
            ([], own) => (self.cmd.get(..1).unwrap_or_default(), own),
            (entrypoint, []) => (entrypoint, &self.cmd),
            (entrypoint, own) => (entrypoint, own),
        };
        if first.is_empty() { Vec::new() } else { [first, rest].concat() }
    }

    pub fn environment(&self) -> impl Iterator<Item = (String, String)> {
        let pairs = self.env.iter().filter_map(|variable| variable.split_once('='));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn task_arguments_replace_the_images_cmd() {
        let check = |entrypoint, cmd, own, expected| {
            let (entrypoint, cmd) = (words(entrypoint), words(cmd));
            let runtime = Runtime { entrypoint, cmd, ..Runtime::default() };
            assert_eq!(runtime.arguments(&words(own)), words(expected));
        };
        check("", "", "", "");
        check("", "", "a", "");
        check("", "sh -c", "", "sh -c");
        check("", "sh -c", "a", "sh a");
        check("run", "x y", "", "run x y");
        check("run -q", "x y", "a b", "run -q a b");
    }

    #[test]
    fn values_may_be_null() {
        let text = br#"{"config":{"Env":["A=1"],"Cmd":null,"User":null},"rootfs":{"diff_ids":["sha256:0"]}}"#;
        let config = parse(text).expect("a configuration");
        assert_eq!(config.layers, ["sha256:0"]);
        assert_eq!(config.runtime.environment().collect::<Vec<_>>(), [("A".into(), "1".into())]);
        assert!(parse(b"{}").is_err());
    }
}
