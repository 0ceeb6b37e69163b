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

/// Settings that an external isolator adds to a container.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Addition {
    /// Variables, which override those of the same name.
    pub(super) environment: BTreeMap<String, String>,
    /// The `cgroup.procs` files of cgroups to enter before the program starts.
    pub(super) cgroups: Vec<PathBuf>,
    /// Host paths to mount, like `HOST_PATH` volumes.
    pub(super) mounts: Vec<Mount>,
}

/// The output of `prepare` is not a valid [`Addition`].
#[derive(Debug, thiserror::Error)]
#[error("printed invalid output: {0}")]
struct InvalidAddition(serde_json::Error);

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
            let target = MountTarget::new(&container.sandbox, &mount.target, mode);
            let doing = || format!("cannot find {}", mount.source.display());
            let source = fs::canonicalize(&mount.source)
                .map_err(|source| IsolateError::Io { doing: doing(), source })?;
            target.mount_covered(&source, spec)?;
        }
        Ok(())
    }
}

impl ExternalIsolator {
    /// Fails unless `path` is an executable file.
    pub(super) fn new(path: &Path) -> Result<Self, String> {
        match fs::metadata(path) {
            Ok(file) if file.is_file() && file.permissions().mode() & 0o111 != 0 => {
                Ok(Self(path.to_owned()))
            }
            Ok(_) => Err("not an executable file".to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Runs the program and returns its output. Other tasks of this thread move to another thread meanwhile.
    fn ask(&self, action: &str, request: &Value) -> Result<Vec<u8>, IsolateError> {
        let mut command = Command::new(&self.0);
        command.arg(action);
        let request = request.to_string();
        let response =
            block_in_place(|| Handle::current().block_on(ask(command, request.as_bytes())));
        response.map_err(|error| self.rejected(&error))
    }

    fn rejected(&self, why: &dyn std::error::Error) -> IsolateError {
        IsolateError::Refused(format!("{} {why}", self.0.display()))
    }
}

impl Isolator for ExternalIsolator {
    fn name(&self) -> &'static str {
        "program"
    }

    fn allows_slots(&self) -> bool {
        false
    }

    fn recover(&self, known: &BTreeSet<String>) {
        if let Err(error) = self.ask("recover", &json!({ "containers": known })) {
            tracing::warn!(%error, "external isolator failed to recover");
        }
    }

    /// The program may allocate any kind of resource.
    fn needs_prior_cleanup(&self, _: &Container) -> bool {
        true
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let request = json!({
            "container_id": container.id,
            "sandbox": container.sandbox,
            "user": container.user,
            "resources": container.share.resources,
            "command": container.command,
            "container": container.info,
        });
        let response = self.ask("prepare", &request)?;
        if response.trim_ascii().is_empty() {
            return Ok(());
        }
        let addition: Addition = serde_json::from_slice(&response)
            .map_err(|error| self.rejected(&InvalidAddition(error)))?;
        addition.apply(container, spec)
    }

    fn isolate(&self, container_id: &str, process: Process) -> Result<(), IsolateError> {
        self.ask("isolate", &json!({ "container_id": container_id, "pid": process.pid })).map(drop)
    }

    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        self.ask("cleanup", &json!({ "container_id": container_id })).map(drop)
    }
}
