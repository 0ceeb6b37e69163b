//! Isolator `linux/seccomp`: filters system calls according to a profile.

mod abi;
mod profile;

use std::collections::HashMap;
use std::fs;
use std::path::{Component, Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use agent_config::linux::LinuxFlags;
use agent_model::launch::IsolateError;
use agent_shim::container::filesystem::FileSystem;
use agent_shim::container::seccomp::Filter;
use agent_shim::container::spec::Spec;

use self::profile::Profile;
use crate::container::Container;
use crate::isolators::Isolator;

/// The profile that applies if neither the container nor the operator names one.
const DEFAULT: &[u8] = include_bytes!("default.json");
/// Capability sets for which the compiled default profile is cached.
const CACHED_MAX: usize = 64;

/// Filters, and how many of the first ones a shim can share with its programs.
type Compiled = (Vec<Filter>, usize);

#[derive(Debug)]
pub(crate) struct Seccomp {
    /// The directory of named profiles.
    directory: Option<PathBuf>,
    default: Profile,
    is_built_in: bool,
    compiled: Mutex<HashMap<(u64, bool), Compiled>>,
}

impl Seccomp {
    /// Fails if the kernel lacks seccomp or the default profile is invalid.
    pub(crate) fn new(flags: &LinuxFlags) -> Result<Self, String> {
        if !fs::exists("/proc/sys/kernel/seccomp").unwrap_or(false) {
            return Err("the kernel does not support seccomp filters".to_owned());
        }
        let directory = flags.seccomp_config_dir.clone();
        let default = match &flags.seccomp_profile_name {
            Some(name) => read(directory.as_deref(), name)?,
            None => Profile::parse(DEFAULT)?,
        };
        default.compile(0)?;
        let is_built_in = flags.seccomp_profile_name.is_none();
        Ok(Self { directory, default, is_built_in, compiled: Mutex::default() })
    }

    fn compile_default(&self, held: u64, is_divided: bool) -> Result<Compiled, String> {
        let mut compiled = self.compiled.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(filters) = compiled.get(&(held, is_divided)) {
            return Ok(filters.clone());
        }
        let filters = if is_divided {
            self.default.compile_divided(held)?
        } else {
            (self.default.compile(held)?, 0)
        };
        if compiled.len() < CACHED_MAX {
            compiled.insert((held, is_divided), filters.clone());
        }
        Ok(filters)
    }
}

impl Isolator for Seccomp {
    fn name(&self) -> &'static str {
        "linux/seccomp"
    }

    fn validate(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        self.prepare(container, spec)
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let is_confined = container.is_confined() && container.image.is_some();
        spec.seccomp_profile = match &container.settings.security.seccomp {
            Some(container_model::Seccomp::Profile(name)) => Some(name.clone()),
            Some(container_model::Seccomp::Unconfined) if !is_confined => return Ok(()),
            _ => None,
        };
        self.filter(spec)
    }

    fn prepare_joined(&self, spec: &mut Spec) -> Result<(), IsolateError> {
        if spec.seccomp.is_empty() { Ok(()) } else { self.filter(spec) }
    }
}

impl Seccomp {
    /// Compiles the profile for the user and capabilities in `spec`.
    fn filter(&self, spec: &mut Spec) -> Result<(), IsolateError> {
        let held = match &spec.capabilities {
            Some(capabilities) if spec.docker.is_some() => capabilities.bounding,
            Some(capabilities) => capabilities.effective,
            None if spec.is_root() => u64::MAX,
            None => 0,
        };
        // Every task of the job or framework gets the same filters, whether or not it reuses a slot. Another profile could
        // deny any call of a shim.
        let is_image = spec.file_system.as_ref().is_some_and(FileSystem::is_image);
        let is_divided = self.is_built_in && is_image && (spec.is_job || spec.may_leave_slot);
        let filters = match &spec.seccomp_profile {
            None => self.compile_default(held, is_divided),
            Some(name) => read(self.directory.as_deref(), name)
                .and_then(|profile| profile.compile(held))
                .map(|filters| (filters, 0)),
        };
        (spec.seccomp, spec.shared_filters) = filters.map_err(IsolateError::Refused)?;
        Ok(())
    }
}

/// Returns the reason why the profile that `--seccomp-profile-name` selects is unusable.
pub fn default_seccomp_profile_error(flags: &LinuxFlags) -> Option<String> {
    profile_error(flags.seccomp_config_dir.as_deref(), flags.seccomp_profile_name.as_deref()?)
}

/// Returns an error message for each unusable `*.json` profile directly in `--seccomp-config-dir`.
pub fn seccomp_profile_errors(flags: &LinuxFlags) -> Vec<String> {
    let Some(directory) = flags.seccomp_config_dir.as_deref() else { return Vec::new() };
    let mut errors = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_file() && path.extension().is_some_and(|it| it == "json") {
            errors.extend(profile_error(Some(directory), &entry.file_name().to_string_lossy()));
        }
    }
    errors.sort();
    errors
}

fn profile_error(directory: Option<&Path>, name: &str) -> Option<String> {
    match read(directory, name) {
        Ok(profile) => {
            let error = profile.compile(0).err()?;
            Some(format!("cannot use the seccomp profile '{name}': {error}"))
        }
        Err(error) => Some(error),
    }
}

fn read(directory: Option<&Path>, name: &str) -> Result<Profile, String> {
    let Some(directory) = directory else {
        return Err(format!("seccomp profile '{name}' requires --seccomp-config-dir"));
    };
    let file = Path::new(name).strip_prefix(directory).unwrap_or(Path::new(name));
    let is_inside = file.components().all(|part| matches!(part, Component::Normal(_)));
    if !is_inside {
        return Err(format!("profile name '{name}' escapes --seccomp-config-dir"));
    }
    protocol::text_file::read(directory.join(file))
        .map_err(|error| error.to_string())
        .and_then(|text| Profile::parse(text.as_bytes()))
        .map_err(|error| format!("cannot use the seccomp profile '{name}': {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profiles_are_confined_to_their_directory() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        fs::write(directory.path().join("open"), r#"{"defaultAction":"SCMP_ACT_ALLOW"}"#)
            .expect("written");
        fs::write(directory.path().join("broken"), "{").expect("written");
        let check = |name: &str, expected: Option<&str>| {
            let error = read(Some(directory.path()), name).err().unwrap_or_default();
            assert!(error.contains(expected.unwrap_or_default()), "{error}");
            assert_eq!(error.is_empty(), expected.is_none(), "{error}");
        };
        check("open", None);
        check("broken", Some("cannot use the seccomp profile 'broken'"));
        check("missing", Some("No such file"));
        check("../open", Some("escapes"));
        assert!(read(None, "open").is_err());
    }
}
