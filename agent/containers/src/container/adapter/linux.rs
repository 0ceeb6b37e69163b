//! Converts `LinuxInfo` and `RLimitInfo`.

use container_model::{Seccomp, Ulimit};
use protocol::v1::capability_info::Capability;
use protocol::v1::linux_info::IpcMode;
use protocol::v1::r_limit_info::{RLimit, r_limit};
use protocol::v1::{CapabilityInfo, ContainerInfo, LinuxInfo, SeccompInfo};

use crate::container::settings::{RequestedCapabilities, Settings};

/// The API's number for the capability that the kernel numbers 0.
pub(crate) const FIRST_CAPABILITY: i32 = Capability::Chown as i32;

pub(super) fn read_namespaces(linux: &LinuxInfo, settings: &mut Settings) {
    settings.requires_own_pids = linux.share_pid_namespace == Some(false);
    settings.requires_own_ipc = linux.ipc_mode() == IpcMode::Private;
    settings.has_own_cgroups = !linux.share_cgroups();
    let options = &mut settings.options;
    options.security.shares_pids = linux.share_pid_namespace();
    options.security.shares_ipc = linux.ipc_mode() == IpcMode::ShareParent;
    options.mounts.shm_bytes = linux.shm_size.map(|megabytes| u64::from(megabytes) << 20);
}

/// Converts the resource limits, the capabilities and a valid seccomp setting.
pub(super) fn read_privileges(info: &ContainerInfo, settings: &mut Settings) -> Result<(), String> {
    let limits = info.rlimit_info.iter().flat_map(|all| &all.rlimits);
    settings.options.process.ulimits = limits.map(ulimit).collect::<Result<_, _>>()?;
    let Some(linux) = &info.linux_info else { return Ok(()) };
    settings.capabilities = capabilities(linux)?;
    settings.options.security.seccomp = match &linux.seccomp {
        Some(SeccompInfo { profile_name: None, unconfined: Some(true) }) => {
            Some(Seccomp::Unconfined)
        }
        Some(SeccompInfo { profile_name: Some(name), unconfined: None | Some(false) }) => {
            Some(Seccomp::Profile(name.clone()))
        }
        _ => None,
    };
    Ok(())
}

/// Rejects an invalid `SeccompInfo` that no parameter has replaced. That of a confined container selects nothing.
pub(super) fn check_seccomp(info: &ContainerInfo, settings: &Settings) -> Result<(), String> {
    let given = info.linux_info.as_ref().and_then(|linux| linux.seccomp.as_ref());
    let Some(given) = given.filter(|_| settings.security.seccomp.is_none()) else { return Ok(()) };
    if given.profile_name.is_none() && settings.is_confined && settings.image.is_some() {
        return Ok(());
    }
    Err("set either a seccomp profile name or 'unconfined', not both".to_owned())
}

/// Converts one limit. It needs both values, or neither for unlimited.
pub(super) fn ulimit(limit: &RLimit) -> Result<Ulimit, String> {
    if limit.r#type() == r_limit::Type::Unknown {
        return Err("unknown rlimit type".to_owned());
    }
    let name = limit.r#type().as_str_name();
    let value = |number: u64| i64::try_from(number).unwrap_or(-1);
    let (soft, hard) = match (limit.soft, limit.hard) {
        (Some(soft), Some(hard)) if soft <= hard => (value(soft), value(hard)),
        (Some(_), Some(_)) => return Err(format!("{name}: the soft limit exceeds the hard limit")),
        (None, None) => (-1, -1),
        _ => return Err(format!("{name}: set both the soft and the hard limit, or neither")),
    };
    Ok(Ulimit { name: name.trim_start_matches("RLMT_").to_ascii_lowercase(), soft, hard })
}

#[expect(deprecated, reason = "older frameworks send 'capability_info'")]
fn capabilities(linux: &LinuxInfo) -> Result<RequestedCapabilities, String> {
    // `capability_info` is the old name of `effective_capabilities`.
    let effective = match (&linux.capability_info, &linux.effective_capabilities) {
        (Some(_), Some(_)) => {
            return Err("set only one of 'capability_info' and 'effective_capabilities'".to_owned());
        }
        (old, new) => new.as_ref().or(old.as_ref()).map(capability_bits).transpose()?,
    };
    let bounding = linux.bounding_capabilities.as_ref().map(capability_bits).transpose()?;
    Ok(RequestedCapabilities { effective, bounding })
}

/// Converts a set of capabilities to a bit mask of the kernel's numbers.
pub(crate) fn capability_bits(info: &CapabilityInfo) -> Result<u64, String> {
    info.capabilities.iter().try_fold(0, |bits, number| {
        let is_known = Capability::try_from(*number).is_ok();
        let bit = number.checked_sub(FIRST_CAPABILITY).filter(|_| is_known);
        match bit.and_then(|bit| u32::try_from(bit).ok()) {
            Some(bit) => Ok(bits | 1 << bit),
            None => Err("unknown capability".to_owned()),
        }
    })
}
