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

use agent_config::Config;
use agent_model::allocation::{Allocation, scalar};
use agent_model::container_id;
use agent_model::launch::IsolateError;
use agent_model::layout::GPUS;
use agent_shim::cgroups::files::{all_processes, directories};
use agent_shim::cgroups::{Cgroups, Subsystem};
use agent_shim::container::spec::Spec;

use crate::container::Container;
use crate::isolators::Isolator;
use crate::isolators::cgroups::devices::Devices;

/// What the driver calls its devices, with a number for each GPU.
const PREFIX: &str = "/dev/nvidia";
/// Those that whoever uses a GPU needs as well, as far as the driver has them.
const COMMON: [&str; 4] = ["ctl", "-uvm", "-uvm-tools", "-modeset"];
/// Where images expect what belongs to the driver, and not to them.
const DRIVER: &str = "/usr/local/nvidia";
/// Names with which libraries of the driver begin.
const LIBRARIES: [&str; 4] = ["libcuda.so", "libnvidia-", "libnvcuvid.so", "libnvoptix.so"];

#[derive(Debug)]
pub struct Gpus {
    cgroups: Arc<Cgroups>,
    devices: Devices,
    all: Vec<PathBuf>,
    /// Files of the driver, and where containers with an image find them.
    driver: Vec<(PathBuf, PathBuf)>,
    directory: PathBuf,
    held: Mutex<BTreeMap<String, Vec<PathBuf>>>,
}

/// The GPUs that an agent has: all of the machine's, or those that its operator names. Errors name one that is not there.
pub fn found(config: &Config) -> Result<Vec<PathBuf>, String> {
    let device = |number: &u32| PathBuf::from(format!("{PREFIX}{number}"));
    if let Some(numbers) = &config.isolation.nvidia_gpu_devices {
        let named: Vec<PathBuf> = numbers.iter().map(device).collect();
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
    /// Errors say in words what is missing.
    pub fn new(config: &Config, cgroups: Arc<Cgroups>) -> Result<Self, String> {
        let all = found(config)?;
        if !all.is_empty() {
            load_unified_memory();
        }
        Ok(Self {
            devices: Devices::new(Arc::clone(&cgroups), config.linux.allowed_devices())?,
            cgroups,
            driver: if all.is_empty() { Vec::new() } else { driver() },
            all,
            directory: config.work_dir.join(GPUS),
            held: Mutex::default(),
        })
    }

    /// A panic elsewhere leaves the map whole: every change to it is one call.
    fn held(&self) -> MutexGuard<'_, BTreeMap<String, Vec<PathBuf>>> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Has a container hold as many as it is to have.
    fn give(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        let wanted = scalar(&share.resources, "gpus") as usize;
        let mut held = self.held();
        let mut own = held.get(container_id).cloned().unwrap_or_default();
        if own.len() == wanted {
            return Ok(());
        }
        if own.len() > wanted {
            // A task that goes on keeps the one that it uses when another ends.
            let used = self.cgroup(container_id).map(|it| opened(&it)).unwrap_or_default();
            own.sort_by_key(|gpu| !used.contains(gpu));
            own.truncate(wanted);
        }
        let is_free = |gpu: &&PathBuf| !held.values().flatten().any(|taken| taken == *gpu);
        let free: Vec<PathBuf> = self.all.iter().filter(is_free).cloned().collect();
        let missing = wanted - own.len();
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
        held.insert(container_id.to_owned(), own);
        Ok(())
    }

    /// Where the devices of a container are told, if not where those of another are.
    fn cgroup(&self, container_id: &str) -> Option<PathBuf> {
        Some(self.cgroups.directory(Subsystem::Devices, container_id)).filter(|it| it.is_dir())
    }

    /// Has what runs in a cgroup and in those below it use the GPUs of a container, and no others. In v2 each has rules of
    /// its own.
    fn allow(&self, directory: &Path, container_id: &str) -> Result<(), IsolateError> {
        let own = self.held().get(container_id).cloned().unwrap_or_default();
        let common = if own.is_empty() { Vec::new() } else { control_devices() };
        let allowed: Vec<&Path> = own.iter().chain(&common).map(PathBuf::as_path).collect();
        let others = self.all.iter().filter(|gpu| !own.contains(gpu)).map(PathBuf::as_path);
        self.devices.change(directory, &allowed, &others.collect::<Vec<_>>())?;
        for below in directories(directory).unwrap_or_default() {
            match self.allow(&below, container_id) {
                // it has ended meanwhile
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
                Some(own) => drop(self.held().insert(id, own)),
                None => drop(fs::remove_file(entry.path())),
            }
        }
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let outermost = container_id::outermost(&container.id);
        if outermost == container.id {
            self.give(outermost, &container.share)?;
        }
        if let Some(directory) = self.cgroup(&container.id) {
            self.allow(&directory, outermost)?;
        }
        // All of them: an executor may get tasks for others later.
        if let Some(file_system) = spec.file_system.as_mut().filter(|it| it.is_image()) {
            for device in self.all.iter().chain(&control_devices()) {
                file_system.show(device, device, false);
            }
            for (file, place) in &self.driver {
                file_system.show(file, place, true);
            }
            if self.held().get(outermost).is_some_and(|gpus| !gpus.is_empty()) {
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
        self.give(container_id, share)?;
        match self.cgroup(container_id) {
            Some(directory) => self.allow(&directory, container_id),
            None => Ok(()),
        }
    }

    fn release(&self, container_id: &str) {
        self.held().remove(container_id);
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

/// The files that processes of a cgroup have open, and of those below it.
fn opened(directory: &Path) -> BTreeSet<PathBuf> {
    let processes = all_processes(directory).unwrap_or_default().into_iter();
    let files = processes.flat_map(|process| fs::read_dir(format!("/proc/{process}/fd")));
    let own = files.flatten().flatten().filter_map(|file| fs::read_link(file.path()).ok());
    let below = directories(directory).unwrap_or_default();
    own.chain(below.iter().flat_map(|below| opened(below))).collect()
}

fn in_driver(name: &str) -> PathBuf {
    Path::new(DRIVER).join(name)
}

/// What belongs to the driver of this machine, and where images expect it.
fn driver() -> Vec<(PathBuf, PathBuf)> {
    let listed = Command::new("ldconfig").arg("-p").output();
    let listed = listed.map(|output| output.stdout).unwrap_or_default();
    let mut files = libraries(&String::from_utf8_lossy(&listed));
    let tool = Path::new("/usr/bin/nvidia-smi");
    files.extend(tool.exists().then(|| (tool.to_owned(), in_driver("bin/nvidia-smi"))));
    files
}

/// Those of the driver among the libraries that `ldconfig -p` lists, and where images expect them.
fn libraries(listed: &str) -> Vec<(PathBuf, PathBuf)> {
    let own = listed.lines().filter_map(|line| {
        let (described, file) = line.split_once(" => ")?;
        let name = described.split_whitespace().next()?;
        let is_own = LIBRARIES.iter().any(|prefix| name.starts_with(prefix));
        let place = in_driver(&format!("lib64/{name}"));
        // others than the machine's own kind say no more than `(libc6)`
        (is_own && described.contains("(libc6,")).then(|| (PathBuf::from(file.trim()), place))
    });
    own.collect()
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

    #[test]
    fn only_libraries_of_the_driver_are_passed_on() {
        let listed = "3 libs found in cache `/etc/ld.so.cache'\n\
                      \tlibcuda.so.1 (libc6,x86-64) => /usr/lib/x86_64-linux-gnu/libcuda.so.1\n\
                      \tlibcuda.so.1 (libc6) => /usr/lib/i386-linux-gnu/libcuda.so.1\n\
                      \tlibc.so.6 (libc6,x86-64) => /lib/x86_64-linux-gnu/libc.so.6\n";
        let file = PathBuf::from("/usr/lib/x86_64-linux-gnu/libcuda.so.1");
        let place = PathBuf::from("/usr/local/nvidia/lib64/libcuda.so.1");
        assert_eq!(libraries(listed), [(file, place)]);
    }
}
