//! Isolator `docker/runtime`: Docker's namespaces, capabilities, seccomp filter, tmpfs mounts and sysctls. It runs after
//! the isolators of `--isolation`, and completes or overrides their settings.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_config::Flags;
use agent_config::isolation::IsolatorKind;
use agent_config::linux::LinuxFlags;
use agent_model::launch::IsolateError;
use agent_shim::cgroups::Cgroups;
use agent_shim::container::filesystem::{SHARED_MEMORY, Tmpfs};
use agent_shim::container::spec::Spec;
use agent_sys::capabilities::{Capabilities, bits};
use caps::{CapSet, Capability};
use container_model::{Namespace, SecurityOptions, Sysctl};
use nix::unistd::{AccessFlags, access, gethostname};
use task_preparation::Permission;

use super::apparmor::AppArmor;
use super::capabilities::CapabilityPolicy;
use super::{REQUIRES_PRIVILEGED, reject};
use crate::container::Container;
use crate::container::adapter::linux::capability_bits;
use crate::container::docker::logging;
use crate::isolators::Isolator;
use crate::isolators::cgroups::docker_devices::DockerDevices;
use crate::isolators::linux::seccomp::Seccomp;

/// `CAP_NET_RAW` and `CAP_MKNOD`, with which a confined container could pose as its neighbours or reach a device.
const UNCONFINED: u64 = 1 << 13 | 1 << 27;
const SHM_BYTES: u64 = 64 << 20;
/// In a private network namespace, every user may bind low ports and send pings.
const NETWORK_SYSCTLS: [(&str, &str); 2] =
    [("net.ipv4.ip_unprivileged_port_start", "0"), ("net.ipv4.ping_group_range", "0 2147483647")];

#[derive(Debug)]
pub(crate) struct DockerRuntime {
    flags: LinuxFlags,
    allows_privileged: bool,
    selected: Vec<IsolatorKind>,
    capabilities: CapabilityPolicy,
    seccomp: Result<Seccomp, String>,
    devices: DockerDevices,
    apparmor: AppArmor,
}

impl DockerRuntime {
    /// Gives a MESOS container Docker's namespaces, capabilities and seccomp filter, but not its other semantics.
    fn confine(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        self.authorize(container)?;
        spec.has_own_pids = true;
        spec.has_own_ipc |= !self.selected.contains(&IsolatorKind::OwnIpc);
        let allowed = spec.capabilities.map_or(u64::MAX, |it| it.bounding) & !UNCONFINED;
        let bounding = self.capabilities.bounding_set(&container.settings.security, allowed)?;
        let effective = if spec.is_root() { bounding } else { 0 };
        spec.capabilities = Some(Capabilities { effective, bounding });
        let seccomp = self.seccomp.as_ref().map_err(|why| IsolateError::Refused(why.clone()))?;
        seccomp.prepare(container, spec)
    }

    pub(crate) fn new(
        config: &Flags,
        cgroups: Option<&Arc<Cgroups>>,
        selected: &[IsolatorKind],
    ) -> Self {
        let allows_privileged = config.docker.docker_allow_privileged;
        let held = caps::read(None, CapSet::Permitted).map_or(0, |held| bits(&held));
        let bounding = config.linux.bounding_capabilities.as_ref();
        let bounding = bounding.map(|info| capability_bits(info).unwrap_or(0));
        Self {
            flags: config.linux.clone(),
            allows_privileged,
            selected: selected.to_vec(),
            capabilities: CapabilityPolicy::new(held, bounding, allows_privileged),
            seccomp: Seccomp::new(&config.linux),
            devices: DockerDevices::new(config, cgroups, selected),
            apparmor: AppArmor::default(),
        }
    }

    /// Rejects options that the operator does not allow.
    fn authorize(&self, container: &Container) -> Result<(), IsolateError> {
        let SecurityOptions { shares_pids, shares_ipc, .. } = container.settings.security;
        let is_top_level = container.parent_sandbox().is_none();
        if is_top_level && shares_pids && self.flags.disallow_sharing_agent_pid_namespace {
            return Err(reject("pid", "is forbidden by --disallow-sharing-agent-pid-namespace"));
        }
        if is_top_level && shares_ipc && self.flags.disallow_sharing_agent_ipc_namespace {
            return Err(reject("ipc", "is forbidden by --disallow-sharing-agent-ipc-namespace"));
        }
        let privileged = [
            ("privileged", container.settings.security.is_privileged),
            (
                "pid",
                shares_pids && (is_top_level || !self.selected.contains(&IsolatorKind::OwnPids)),
            ),
        ];
        match privileged.into_iter().find(|(_, is_requested)| *is_requested) {
            Some((key, _)) if !self.allows_privileged => Err(reject(key, REQUIRES_PRIVILEGED)),
            _ => Ok(()),
        }
    }

    fn set_namespaces(&self, container: &Container, spec: &mut Spec) {
        if !self.selected.contains(&IsolatorKind::OwnPids) {
            spec.has_own_pids = !container.settings.security.shares_pids;
        }
        if !self.selected.contains(&IsolatorKind::OwnIpc) {
            spec.has_own_ipc = !container.settings.security.shares_ipc;
            if let Some(file_system) = spec.file_system.as_mut().filter(|_| !spec.has_own_ipc) {
                file_system.bind_covered(Path::new(SHARED_MEMORY), Path::new(SHARED_MEMORY), false);
            }
        }
        let is_private = !container.settings.security.shares_uts;
        let own = spec.hostname.take().filter(|_| is_private);
        let name =
            own.unwrap_or_else(|| gethostname().unwrap_or_default().to_string_lossy().into());
        set_default_variable(spec, "HOSTNAME", &name);
        spec.hostname = is_private.then_some(name);
    }

    fn set_mounts(&self, container: &Container, spec: &mut Spec) {
        let (options, has_private_ipc) = (&container.settings.mounts, has_private_ipc(spec));
        let Some(file_system) = &mut spec.file_system else { return };
        file_system.has_read_only_image = options.is_read_only;
        if has_private_ipc {
            // Shared memory counts towards a job's memory limit, so it needs no lower limit of its own.
            let of_job = if container.message.is_job {
                agent_model::allocation::scalar(container.share.reserved(), "mem")
            } else {
                0.0
            };
            let default = SHM_BYTES.max((of_job as u64).saturating_mul(1 << 20));
            let size_bytes =
                options.shm_bytes.or(self.flags.default_container_shm_size).or(Some(default));
            let tmpfs = Tmpfs { size_bytes, has_no_programs: true, ..Tmpfs::default() };
            file_system.add_tmpfs(Path::new(SHARED_MEMORY), tmpfs);
        }
        file_system.kept_visible.push(container.sandbox_inside().to_owned());
        for (target, tmpfs) in &options.tmpfs {
            file_system.kept_visible.push(target.clone());
            file_system.add_tmpfs(target, *tmpfs);
        }
        let image = container.image.iter().filter(|_| file_system.has_own_image());
        let declared =
            image.flat_map(|it| it.runtime.volumes.keys()).map(|it| Path::new("/").join(it));
        spec.docker.get_or_insert_default().anonymous_volumes =
            declared.chain(options.anonymous_volumes.iter().cloned()).collect();
    }

    fn set_privileges(
        &self,
        container: &Container,
        spec: &mut Spec,
        filters_devices: bool,
    ) -> Result<(), IsolateError> {
        let options = &container.settings.security;
        let mut default_mask = spec.capabilities.map_or(u64::MAX, |it| it.bounding);
        if !filters_devices {
            // Without a device filter, a new node would give access to any device.
            default_mask &= !Capability::CAP_MKNOD.bitmask();
        }
        if container.is_confined() {
            default_mask &= !UNCONFINED;
        }
        if !container.settings.capabilities.are_requested() {
            let bounding = self.capabilities.bounding_set(options, default_mask)?;
            let granted = spec.capabilities.map_or(0, |it| it.effective);
            let effective = if spec.is_root() { bounding } else { bounding & granted };
            spec.capabilities = Some(Capabilities { effective, bounding });
        } else if options.cap_add | options.cap_drop != 0 {
            let key = if options.cap_add == 0 { "cap-drop" } else { "cap-add" };
            return Err(reject(key, "conflicts with the capabilities in 'linux_info'"));
        }
        spec.no_new_privileges |= options.no_new_privileges;
        spec.seccomp.clear();
        let is_unconfined = match &options.seccomp {
            Some(seccomp) => *seccomp == container_model::Seccomp::Unconfined,
            None => options.is_privileged && !container.is_confined(),
        };
        if is_unconfined {
            return Ok(());
        }
        self.seccomp
            .as_ref()
            .map_err(|why| IsolateError::Refused(why.clone()))?
            .prepare(container, spec)
    }
}

impl Isolator for DockerRuntime {
    fn name(&self) -> &'static str {
        "docker/runtime"
    }

    fn denied(&self) -> Vec<Permission> {
        let hides_pids = !self.allows_privileged || self.flags.disallow_sharing_agent_pid_namespace;
        let all = [
            (Permission::Privileged, !self.allows_privileged),
            (Permission::HostPid, hides_pids),
            (Permission::HostIpc, self.flags.disallow_sharing_agent_ipc_namespace),
            (Permission::Confinement, self.seccomp.is_err()),
        ];
        let denied =
            all.into_iter().filter_map(|(permission, is_denied)| is_denied.then_some(permission));
        let missing = (0..64).filter(|number| self.capabilities.available() & (1 << number) == 0);
        denied.chain(missing.map(Permission::Capability)).collect()
    }

    fn validate(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        if spec.docker.is_none() {
            return self.prepare(container, spec);
        }
        self.authorize(container)?;
        self.set_namespaces(container, spec);
        spec.has_own_ipc = !container.settings.security.shares_ipc;
        self.devices.authorize(container, spec)?;
        self.set_privileges(container, spec, true)?;
        logging::apply(container, spec).map_err(IsolateError::Refused)?;
        // The container's interfaces do not exist yet.
        let is_per_interface =
            |file: &Path| file.iter().any(|part| part == "conf" || part == "neigh");
        match sysctls(container, spec)?
            .iter()
            .find(|(file, _)| !is_per_interface(file) && !file.is_file())
        {
            Some((file, _)) => Err(reject(
                "sysctl",
                format!("cannot set {}, which this kernel lacks", file.display()),
            )),
            None => Ok(()),
        }
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        if spec.docker.is_none() && !(container.is_confined() && container.image.is_some()) {
            return Ok(());
        }
        if spec.docker.is_none() {
            return self.confine(container, spec);
        }
        self.authorize(container)?;
        self.set_namespaces(container, spec);
        self.set_mounts(container, spec);
        let filters_devices = self.devices.prepare(container, spec)?;
        self.set_privileges(container, spec, filters_devices)?;
        if spec.streams.as_ref().is_some_and(|it| it.terminal.is_some()) {
            set_default_variable(spec, "TERM", "xterm");
        }
        logging::apply(container, spec).map_err(IsolateError::Refused)?;
        spec.oom_score = container.settings.process.oom_score.or(spec.oom_score);
        let profile = self.apparmor.profile(&container.settings.security, container.is_confined());
        spec.docker.get_or_insert_default().apparmor_profile = profile.map(str::to_owned);
        spec.docker.get_or_insert_default().sysctls = sysctls(container, spec)?;
        Ok(())
    }
}

fn set_default_variable(spec: &mut Spec, name: &str, value: &str) {
    if spec.environment.iter().all(|(variable, _)| variable != name) {
        spec.environment.push((name.into(), value.into()));
    }
}

fn has_private_ipc(spec: &Spec) -> bool {
    spec.has_own_ipc && spec.ipc.is_none() && !spec.ends_with.is_some_and(|it| it.shares_ipc)
}

/// Returns the files to write. A sysctl must belong to one of the container's private namespaces.
fn sysctls(container: &Container, spec: &Spec) -> Result<Vec<(PathBuf, String)>, IsolateError> {
    let entry = |name: &str, value: &str| {
        (Path::new("/proc/sys").join(name.replace('.', "/")), value.to_owned())
    };
    let has_private_network =
        spec.network.is_some() && container.networks().is_some_and(|(id, _)| id == container.id);
    let defaults = NETWORK_SYSCTLS
        .iter()
        .filter(|_| has_private_network)
        .map(|(name, value)| entry(name, value));
    let mut files: Vec<_> =
        defaults.filter(|(file, _)| access(file, AccessFlags::W_OK).is_ok()).collect();
    for Sysctl { name, value, namespace } in &container.settings.sysctls {
        let is_private = match namespace {
            Namespace::Network => has_private_network,
            Namespace::Ipc => has_private_ipc(spec),
            Namespace::Uts => spec.hostname.is_some(),
        };
        if !is_private {
            return Err(reject(
                "sysctl",
                format!("cannot set {name}, which is not in a private namespace"),
            ));
        }
        files.push(entry(name, value));
    }
    Ok(files)
}
