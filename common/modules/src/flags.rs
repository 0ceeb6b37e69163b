//! The flags that declare modules, shared by master, agent and `replay what-if`.

use std::path::PathBuf;
use std::time::Duration;

use protocol::duration_text;

use crate::{LoadError, manifest};

/// The manifests to load, and the deadline of calls.
#[derive(Clone, Debug, PartialEq, Eq, clap::Args)]
pub struct ManifestFlags {
    /// Module manifest, as a path or inline JSON: {"libraries":[{"file":"EXECUTABLE","modules":[{"name":"NAME"}]}]}
    #[arg(
        long,
        help_heading = "Modules",
        env = "MESOLITH_MODULES",
        hide_env_values = true,
        value_name = "MANIFEST"
    )]
    pub modules: Option<String>,
    /// Directory of module manifests, loaded in alphabetical order
    #[arg(
        long,
        help_heading = "Modules",
        alias = "modules_dir",
        env = "MESOLITH_MODULES_DIR",
        value_name = "DIR"
    )]
    pub modules_dir: Option<PathBuf>,
    /// Deadline of each call to a module, from 1ms to 1hrs
    #[arg(long, help_heading = "Modules", alias = "module_timeout", env = "MESOLITH_MODULE_TIMEOUT",
          default_value = "5secs", value_parser = parse_timeout)]
    pub module_timeout: Duration,
}

impl ManifestFlags {
    /// Validates the manifests, and pairs of a flag and the name that it selects, without starting a process.
    pub fn check(&self, selected: &[(&'static str, &str)]) -> Vec<LoadError> {
        let declared = match manifest::load(self) {
            Ok(declared) => declared,
            Err(error) => return vec![error],
        };
        let names = || declared.iter().map(|it| it.name.as_str());
        let unknown = selected.iter().filter(|(_, name)| names().all(|it| it != name.trim()));
        unknown.map(|(flag, name)| LoadError::unknown(flag, name, names())).collect()
    }

    /// Returns the flags as `/flags` shows them.
    pub fn shown(&self) -> Vec<(&'static str, String)> {
        let flags = [
            ("modules", self.modules.clone()),
            ("modules_dir", self.modules_dir.as_ref().map(|path| path.display().to_string())),
            ("module_timeout", Some(duration_text::format(self.module_timeout))),
        ];
        flags.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }
}

impl serde::Serialize for ManifestFlags {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(self.shown())
    }
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    let timeout = duration_text::parse(text).map_err(|error| error.to_string())?;
    let is_valid = (1..=3_600_000).contains(&timeout.as_millis());
    is_valid.then_some(timeout).ok_or_else(|| "must be from 1ms to 1hrs".to_owned())
}
