//! Isolator `cgroups/devices`: restricts containers to the default devices and `--allowed-devices`.

use std::fs::{self, File};
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_model::allocation::Allocation;
use agent_model::launch::IsolateError;
use agent_shim::cgroups::{Cgroups, Subsystem};
use agent_shim::container::spec::Spec;
use agent_sys::kernel;
use protocol::v1::DeviceAccess;

use super::device_rule::{self, HARMLESS, Rule};
use super::{failed, prepare};
use crate::container::Container;
use crate::isolators::Isolator;

#[derive(Debug)]
pub(crate) struct Devices {
    cgroups: Arc<Cgroups>,
    /// The rules for all containers.
    rules: Vec<Rule>,
    /// The paths in `--allowed-devices`.
    named: Vec<PathBuf>,
    /// The rules as an eBPF program, on cgroups v2.
    program: Option<OwnedFd>,
}

impl Devices {
    /// Fails if the controller is unavailable or an allowed device is invalid.
    pub(crate) fn new(cgroups: Arc<Cgroups>, allowed: &[DeviceAccess]) -> Result<Self, String> {
        Self::with_defaults(cgroups, &HARMLESS, allowed)
    }

    /// Creates a filter that also denies the host's consoles.
    pub(super) fn without_consoles(
        cgroups: Arc<Cgroups>,
        allowed: &[DeviceAccess],
    ) -> Result<Self, String> {
        let defaults: Vec<_> = HARMLESS.into_iter().filter(|rule| !rule.is_console()).collect();
        Self::with_defaults(cgroups, &defaults, allowed)
    }

    fn with_defaults(
        cgroups: Arc<Cgroups>,
        defaults: &[Rule],
        allowed: &[DeviceAccess],
    ) -> Result<Self, String> {
        cgroups.open(Subsystem::Devices)?;
        let named = allowed.iter().map(Rule::of).collect::<Result<Vec<_>, _>>()?;
        let rules = [defaults, &named].concat();
        let named = allowed.iter().map(|it| it.device.path().into()).collect();
        let load = || kernel::load_device_program(&device_rule::program(&rules));
        let program = cgroups.is_unified().then(load).transpose();
        let program = program
            .map_err(|error| format!("the kernel rejected the eBPF device filter: {error}"))?;
        Ok(Self { cgroups, rules, named, program })
    }

    /// Allows a cgroup the `allowed` devices besides the defaults, and revokes `others`.
    pub(crate) fn change(
        &self,
        directory: &Path,
        allowed: &[&Path],
        others: &[&Path],
    ) -> Result<(), IsolateError> {
        let rules = |paths: &[&Path]| paths.iter().map(|it| Rule::of_device(it)).collect();
        let (allowed, others): (io::Result<Vec<_>>, io::Result<Vec<_>>) =
            (rules(allowed), rules(others));
        let (allowed, others) = (
            allowed.map_err(not_set(directory, "read the current rules"))?,
            others.map_err(not_set(directory, "read the current rules"))?,
        );
        self.set(directory, &allowed, &others)
    }

    pub(super) fn allows(&self, requested: &Rule) -> bool {
        self.rules.iter().any(|rule| rule.covers(requested))
    }

    /// Allows a container more than the default devices.
    pub(super) fn grant(&self, container_id: &str, rules: &[Rule]) -> Result<(), IsolateError> {
        self.set(&self.cgroups.directory(Subsystem::Devices, container_id), rules, &[])
    }

    fn set(&self, directory: &Path, allowed: &[Rule], others: &[Rule]) -> Result<(), IsolateError> {
        if self.program.is_some() {
            let program = device_rule::program(&[&self.rules[..], allowed].concat());
            let program = kernel::load_device_program(&program);
            return attach(directory, &program.map_err(not_set(directory, "program"))?);
        }
        write_rules(directory, "devices.deny", others)?;
        write_rules(directory, "devices.allow", allowed)
    }

    /// Replaces a cgroup's rules with the defaults.
    fn apply(&self, directory: &Path) -> Result<(), IsolateError> {
        if let Some(program) = &self.program {
            return attach(directory, program);
        }
        fs::write(directory.join("devices.deny"), "a").map_err(not_set(directory, "deny all"))?;
        write_rules(directory, "devices.allow", &self.rules)
    }
}

fn attach(directory: &Path, program: &OwnedFd) -> Result<(), IsolateError> {
    let cgroup = File::open(directory).map_err(not_set(directory, "open"))?;
    kernel::attach_device_program(&cgroup, program).map_err(not_set(directory, "program"))
}

/// Writes rules one at a time, on cgroups v1.
fn write_rules(directory: &Path, file: &str, rules: &[Rule]) -> Result<(), IsolateError> {
    rules.iter().map(Rule::to_string).try_for_each(|rule| {
        fs::write(directory.join(file), &rule).map_err(not_set(directory, &rule))
    })
}

fn not_set(directory: &Path, step: &str) -> impl FnOnce(io::Error) -> IsolateError + use<> {
    let doing = format!("cannot set the device rules of {} ({step})", directory.display());
    |source| IsolateError::Io { doing, source }
}

impl Isolator for Devices {
    fn name(&self) -> &'static str {
        "cgroups/devices"
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        if let Some(file_system) = spec.file_system.as_mut().filter(|it| it.is_image()) {
            self.named.iter().for_each(|device| file_system.bind(device, device, false));
        }
        match prepare(&self.cgroups, Subsystem::Devices, container, spec)? {
            Some(directory) => self.apply(&directory),
            None => Ok(()),
        }
    }

    fn share(&self, container_id: &str, _: &Allocation) -> Result<(), IsolateError> {
        if self.cgroups.own(Subsystem::Devices, container_id).is_some() {
            return Ok(());
        }
        let directory = self.cgroups.directory(Subsystem::Devices, container_id);
        self.cgroups.make(Subsystem::Devices, container_id).map_err(failed(&directory))?;
        self.apply(&directory)
    }
}
