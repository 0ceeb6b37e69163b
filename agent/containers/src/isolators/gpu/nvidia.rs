//! Isolator `gpu/nvidia`: assigns GPUs exclusively to top-level containers. Nested containers share their parent's.
//!
//! Assignments are persisted in `<work_dir>/gpus/<container>`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use agent_config::Flags;
use agent_model::allocation::{Allocation, scalar};
use agent_model::container_id;
use agent_model::launch::IsolateError;
use agent_model::layout::GPUS;
use agent_shim::cgroups::files::{all_processes, directories};
use agent_shim::cgroups::{Cgroups, Subsystem};
use agent_shim::container::spec::Spec;

pub use super::driver::GPU_INFO;
use super::driver::{self, DRIVER};
use crate::container::Container;
use crate::isolators::Isolator;
use crate::isolators::cgroups::devices::Devices;

/// Path prefix of the driver's devices. Each GPU appends its minor number.
const PREFIX: &str = "/dev/nvidia";
/// Suffixes of the control devices that every GPU user needs, if they exist.
const COMMON: [&str; 4] = ["ctl", "-uvm", "-uvm-tools", "-modeset"];

#[derive(Debug)]
pub struct Gpus {
    cgroups: Arc<Cgroups>,
    devices: Devices,
    all: Vec<PathBuf>,
    directory: PathBuf,
    assigned: Mutex<BTreeMap<String, Vec<PathBuf>>>,
}

/// Returns the agent's GPUs: those in `--nvidia-gpu-devices`, which must exist, or all of the host's.
pub fn found(config: &Flags) -> Result<Vec<PathBuf>, String> {
    let device = |number: &u32| PathBuf::from(format!("{PREFIX}{number}"));
    driver::initialize();
    if let Some(indexes) = &config.isolation.nvidia_gpu_devices {
        let minors = driver::minors(Path::new(GPU_INFO));
        // Without the driver's list, an index is taken as the minor number.
        let minor = |index: &u32| {
            if minors.is_empty() { Some(*index) } else { minors.get(*index as usize).copied() }
        };
        let named = indexes.iter().map(|index| minor(index).as_ref().map(device));
        let named: Vec<PathBuf> = named.collect::<Option<_>>().ok_or_else(|| {
            format!("--nvidia-gpu-devices has an index beyond the host's {} GPUs", minors.len())
        })?;
        let missing = named.iter().find(|path| !is_device(path));
        return missing.map_or(Ok(named.clone()), |path| {
            Err(format!("{} in --nvidia-gpu-devices is not a device", path.display()))
        });
    }
    let entries = fs::read_dir("/dev").into_iter().flatten().flatten();
    let mut numbers: Vec<u32> = entries
        .filter_map(|entry| entry.file_name().to_str()?.strip_prefix("nvidia")?.parse().ok())
        .collect();
    numbers.sort_unstable();
    Ok(numbers.iter().map(device).filter(|path| is_device(path)).collect())
}

fn is_device(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|metadata| metadata.file_type().is_char_device())
}

/// Lists the driver's control devices. Some appear only after the agent has started.
fn control_devices() -> Vec<PathBuf> {
    let paths = COMMON.iter().map(|name| PathBuf::from(format!("{PREFIX}{name}")));
    paths.filter(|path| is_device(path)).collect()
}

/// Creates `/dev/nvidia-uvm`. CUDA would load its module on first use, which a container may not do.
fn load_unified_memory() {
    let load = || Command::new("nvidia-modprobe").args(["-u", "-c", "0"]).output();
    if !is_device(Path::new("/dev/nvidia-uvm")) && !load().is_ok_and(|it| it.status.success()) {
        tracing::warn!(
            "cannot create /dev/nvidia-uvm with nvidia-modprobe; CUDA programs will fail"
        );
    }
}

/// Appends a directory of the driver to a search path, unless the path includes it.
fn append_path(environment: &mut Vec<(String, String)>, variable: &str, directory: &str) {
    let directory = format!("{DRIVER}/{directory}");
    match environment.iter_mut().find(|(name, _)| name == variable) {
        Some((_, path)) if path.split(':').any(|entry| entry == directory) => {}
        Some((_, path)) if path.is_empty() => *path = directory,
        Some((_, path)) => *path = format!("{path}:{directory}"),
        None => environment.push((variable.to_owned(), directory)),
    }
}

impl Gpus {
    /// Fails if a listed GPU or the devices controller is unavailable.
    pub fn new(config: &Flags, cgroups: Arc<Cgroups>) -> Result<Self, String> {
        let all = found(config)?;
        if !all.is_empty() {
            load_unified_memory();
        }
        Ok(Self {
            devices: Devices::new(Arc::clone(&cgroups), config.linux.allowed_devices())?,
            cgroups,
            all,
            directory: config.work_dir.join(GPUS),
            assigned: Mutex::default(),
        })
    }

    /// Locks the map. Poisoning is harmless, because every change is a single call.
    fn assigned(&self) -> MutexGuard<'_, BTreeMap<String, Vec<PathBuf>>> {
        self.assigned.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adjusts the container's GPUs to its resources.
    fn assign(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        let required = scalar(&share.resources, "gpus") as usize;
        let mut assigned = self.assigned();
        let mut own = assigned.get(container_id).cloned().unwrap_or_default();
        if own.len() == required {
            return Ok(());
        }
        if own.len() > required {
            // When a task terminates, the remaining tasks keep the GPUs that they have open.
            let used = self.cgroup(container_id).map_or_default(|it| opened(&it));
            own.sort_by_key(|gpu| !used.contains(gpu));
            own.truncate(required);
        }
        let is_free = |gpu: &&PathBuf| !assigned.values().flatten().any(|other| other == *gpu);
        let free: Vec<PathBuf> = self.all.iter().filter(is_free).cloned().collect();
        let missing = required - own.len();
        if missing > free.len() {
            let why = format!("{missing} more GPUs are required, but {} are free", free.len());
            return Err(IsolateError::Refused(why));
        }
        own.extend(free.into_iter().take(missing));
        let file = self.directory.join(container_id);
        let write = || {
            fs::create_dir_all(&self.directory)?;
            fs::write(&file, serde_json::to_vec(&own)?)
        };
        let doing = || format!("cannot write {}", file.display());
        write().map_err(|source| IsolateError::Io { doing: doing(), source })?;
        assigned.insert(container_id.to_owned(), own);
        Ok(())
    }

    /// Returns the container's devices cgroup, unless it shares another container's.
    fn cgroup(&self, container_id: &str) -> Option<PathBuf> {
        Some(self.cgroups.directory(Subsystem::Devices, container_id)).filter(|it| it.is_dir())
    }

    /// Restricts a cgroup and its descendants to the container's GPUs. On cgroups v2, each has its own program.
    fn allow(&self, directory: &Path, container_id: &str) -> Result<(), IsolateError> {
        let own = self.assigned().get(container_id).cloned().unwrap_or_default();
        let common = if own.is_empty() { Vec::new() } else { control_devices() };
        let allowed: Vec<&Path> = own.iter().chain(&common).map(PathBuf::as_path).collect();
        let others = self.all.iter().filter(|gpu| !own.contains(gpu)).map(PathBuf::as_path);
        self.devices.change(directory, &allowed, &others.collect::<Vec<_>>())?;
        for below in directories(directory).unwrap_or_default() {
            match self.allow(&below, container_id) {
                // The container has terminated meanwhile.
                Err(_) if !below.exists() => {}
                result => result?,
            }
        }
        Ok(())
    }
}

impl Isolator for Gpus {
    fn name(&self) -> &'static str {
        "gpu/nvidia"
    }

    fn recover(&self, known: &BTreeSet<String>) {
        for entry in fs::read_dir(&self.directory).into_iter().flatten().flatten() {
            let id = entry.file_name().to_string_lossy().into_owned();
            let own = fs::read(entry.path()).ok();
            let own = own.and_then(|text| serde_json::from_slice(&text).ok());
            match own.filter(|_| known.iter().any(|known| container_id::belongs(known, &id))) {
                Some(own) => drop(self.assigned().insert(id, own)),
                None => drop(fs::remove_file(entry.path())),
            }
        }
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let outermost = container_id::outermost(&container.id);
        if outermost == container.id {
            self.assign(outermost, &container.share)?;
        }
        if let Some(directory) = self.cgroup(&container.id) {
            self.allow(&directory, outermost)?;
        }
        // Mounts all GPUs, because an executor may be assigned others later.
        if let Some(file_system) = spec.file_system.as_mut().filter(|it| it.is_image()) {
            for device in self.all.iter().chain(&control_devices()) {
                file_system.bind(device, device, false);
            }
            // An upgrade of the driver replaces its files with others, whose names have the new version.
            let files = if self.all.is_empty() { Vec::new() } else { driver::files() };
            for (file, target) in &files {
                file_system.bind(file, target, true);
            }
            if self.assigned().get(outermost).is_some_and(|gpus| !gpus.is_empty()) {
                append_path(&mut spec.environment, "PATH", "bin");
                append_path(&mut spec.environment, "LD_LIBRARY_PATH", "lib64");
            }
        }
        Ok(())
    }

    fn share(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        self.update(container_id, share)
    }

    fn update(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        if container_id::parent(container_id).is_some() {
            return Ok(());
        }
        self.assign(container_id, share)?;
        // The filter of a container that never had a GPU may allow other devices, which a new one would deny.
        let is_assigned = self.assigned().contains_key(container_id);
        match self.cgroup(container_id).filter(|_| is_assigned) {
            Some(directory) => self.allow(&directory, container_id),
            None => Ok(()),
        }
    }

    fn release(&self, container_id: &str) {
        self.assigned().remove(container_id);
    }

    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        let file = self.directory.join(container_id);
        match fs::remove_file(&file) {
            Err(source) if source.kind() != io::ErrorKind::NotFound => {
                Err(IsolateError::Io { doing: format!("cannot remove {}", file.display()), source })
            }
            _ => Ok(()),
        }
    }
}

/// Returns the files that the processes of a cgroup and its descendants have open.
fn opened(directory: &Path) -> BTreeSet<PathBuf> {
    let processes = all_processes(directory).unwrap_or_default().into_iter();
    let files = processes.flat_map(|process| fs::read_dir(format!("/proc/{process}/fd")));
    let own = files.flatten().flatten().filter_map(|file| fs::read_link(file.path()).ok());
    let below = directories(directory).unwrap_or_default();
    own.chain(below.iter().flat_map(|below| opened(below))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn driver_directories_are_appended_once() {
        let mut environment = vec![("PATH".to_owned(), "/bin".to_owned())];
        for (variable, directory) in
            [("PATH", "bin"), ("PATH", "bin"), ("LD_LIBRARY_PATH", "lib64")]
        {
            append_path(&mut environment, variable, directory);
        }
        let values: Vec<_> = environment.iter().map(|(_, value)| value).collect();
        assert_eq!(values, ["/bin:/usr/local/nvidia/bin", "/usr/local/nvidia/lib64"]);
    }
}
