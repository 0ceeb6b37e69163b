//! Checks that the kernel has the system calls that the selected isolators need.

use agent_config::Flags;
use agent_config::isolation::IsolatorKind;
use agent_sys::mount_attributes::{has_mount_api, has_mount_setattr};

use super::registry::IsolationError;

/// Returns an error for each isolator in `--isolation` that the kernel cannot support.
pub fn problems(config: &Flags) -> Vec<IsolationError> {
    let named = IsolatorKind::ALL.into_iter().filter(|kind| config.isolation.is_named(*kind));
    named
        .filter_map(|kind| {
            Some(IsolationError { what: format!("--isolation={kind}"), why: check(kind).err()? })
        })
        .collect()
}

/// Returns warnings about implied features that the kernel cannot support.
pub fn notices(config: &Flags) -> Vec<String> {
    let mut notices = Vec::new();
    if config.has_mounts() && !config.isolation.is_named(IsolatorKind::FileSystem) {
        let why = check(IsolatorKind::FileSystem).err();
        notices
            .extend(why.map(|why| format!("tasks with images or named networks will fail: {why}")));
    }
    notices
}

pub(super) fn check(kind: IsolatorKind) -> Result<(), String> {
    match kind {
        IsolatorKind::FileSystem if !has_mount_api() => {
            Err("the kernel lacks the mount API of Linux 5.2 (fsopen)".to_owned())
        }
        IsolatorKind::Strict if !has_mount_setattr() => {
            Err("the kernel lacks mount_setattr of Linux 5.12".to_owned())
        }
        IsolatorKind::Xfs if !agent_sys::kernel::has_quotactl_fd() => Err(
            "the kernel lacks quotactl_fd of Linux 5.14, or the quota support that prjquota needs"
                .to_owned(),
        ),
        _ => Ok(()),
    }
}
