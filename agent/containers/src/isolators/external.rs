//! External isolators: executables listed by path in `--isolation`. Each gets one argument and a JSON object on
//! standard input. A nonzero exit status is a failure, and standard error is its message.
//!
//! | argument | input | when |
//! |---|---|---|
//! | `recover` | `containers` | at agent startup; clean up after containers that are not listed |
//! | `prepare` | `container_id`, `sandbox`, `user`, `resources`, `command`, `container` | before the start; may print an `Addition` |
//! | `isolate` | `container_id`, `pid` | after the start, and again after each agent restart |
//! | `cleanup` | `container_id` | after termination, even without `prepare`; may be repeated |

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use agent_model::launch::{IsolateError, Process};
use agent_shim::container::spec::Spec;
use agent_sys::subprocess::ask;
use protocol::v1::volume::Mode;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::runtime::Handle;
use tokio::task::block_in_place;

use super::Isolator;
use super::filesystem::linux::MountTarget;
use crate::container::Container;

#[derive(Debug)]
pub(super) struct ExternalIsolator(PathBuf);

/// What a container is to have beside what it asked for.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Addition {
    /// Variables, in place of others of their names.
    pub(super) environment: BTreeMap<String, String>,
    /// Files (`cgroup.procs`) by which it enters cgroups before its program starts.
    pub(super) cgroups: Vec<PathBuf>,
    /// What else of the machine it finds, as by volumes of the type `HOST_PATH`.
    pub(super) mounts: Vec<Mount>,
}

/// Why an answer is none.
#[derive(Debug, thiserror::Error)]
#[error("printed invalid output: {0}")]
struct NoAddition(serde_json::Error);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Mount {
    pub(super) source: PathBuf,
    pub(super) target: String,
    #[serde(default)]
    pub(super) read_only: bool,
}

impl Addition {
    pub(super) fn apply(self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        spec.environment.retain(|(name, _)| !self.environment.contains_key(name));
        spec.environment.extend(self.environment);
        spec.cgroups.extend(self.cgroups);
        for mount in &self.mounts {
            let mode = if mount.read_only { Mode::Ro } else { Mode::Rw };
            let place = MountTarget::new(&container.sandbox, &mount.target, mode);
            let doing = || format!("cannot find {}", mount.source.display());
            let source = fs::canonicalize(&mount.source)
                .map_err(|source| IsolateError::Io { doing: doing(), source })?;
            place.mount_covered(&source, spec)?;
        }
        Ok(())
    }
}

impl ExternalIsolator {
    /// Errors say in words why it cannot be one.
    pub(super) fn new(path: &Path) -> Result<Self, String> {
        match fs::metadata(path) {
            Ok(file) if file.is_file() && file.permissions().mode() & 0o111 != 0 => {
                Ok(Self(path.to_owned()))
            }
            Ok(_) => Err("not an executable file".to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Waits for the answer; whoever else uses this thread goes on in another.
    fn ask(&self, word: &str, question: &Value) -> Result<Vec<u8>, IsolateError> {
        let mut command = Command::new(&self.0);
        command.arg(word);
        let question = question.to_string();
        let answer =
            block_in_place(|| Handle::current().block_on(ask(command, question.as_bytes())));
        answer.map_err(|error| self.refused(&error))
    }

    fn refused(&self, why: &dyn std::error::Error) -> IsolateError {
        IsolateError::Refused(format!("{} {why}", self.0.display()))
    }
}

impl Isolator for ExternalIsolator {
    fn name(&self) -> &'static str {
        "program"
    }

    fn recover(&self, known: &BTreeSet<String>) {
        if let Err(error) = self.ask("recover", &json!({ "containers": known })) {
            tracing::warn!(%error, "external isolator failed to recover");
        }
    }

    /// Nobody knows what it gives out.
    fn needs_leftovers_gone(&self, _: &Container) -> bool {
        true
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let question = json!({
            "container_id": container.id,
            "sandbox": container.sandbox,
            "user": container.user,
            "resources": container.share.resources,
            "command": container.command,
            "container": container.info,
        });
        let answer = self.ask("prepare", &question)?;
        if answer.trim_ascii().is_empty() {
            return Ok(());
        }
        let addition: Addition =
            serde_json::from_slice(&answer).map_err(|error| self.refused(&NoAddition(error)))?;
        addition.apply(container, spec)
    }

    fn isolate(&self, container_id: &str, process: Process) -> Result<(), IsolateError> {
        self.ask("isolate", &json!({ "container_id": container_id, "pid": process.pid })).map(drop)
    }

    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        self.ask("cleanup", &json!({ "container_id": container_id })).map(drop)
    }
}
