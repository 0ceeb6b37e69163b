//! Moves shims out of the agent's systemd service cgroup, so that stopping the service does not kill containers.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The mount point of systemd's cgroups, regardless of `--cgroups-hierarchy`.
const MOUNT: &str = "/sys/fs/cgroup";

/// Moves a process, and so its future children, out of its systemd service, if it is in one.
pub fn leave(pid: u32) -> io::Result<()> {
    let mount = Path::new(MOUNT);
    let is_unified = mount.join("cgroup.controllers").exists();
    let cgroups = fs::read_to_string(format!("/proc/{pid}/cgroup"))?;
    let mut roots = hierarchies(&cgroups, is_unified);
    roots.try_for_each(|root| fs::write(mount.join(root).join("cgroup.procs"), pid.to_string()))
}

/// Returns the hierarchies in which systemd tracks a process with these cgroups as part of a service. On v1 there may
/// be two.
fn hierarchies(cgroups: &str, is_unified: bool) -> impl Iterator<Item = PathBuf> {
    cgroups.lines().filter_map(move |line| {
        let (name, path) = line.split_once(':')?.1.split_once(':')?;
        path.split('/').any(|part| part.ends_with(".service")).then_some(())?;
        match name {
            "" if is_unified => Some(PathBuf::new()),
            "" => Some(PathBuf::from("unified")),
            "name=systemd" => Some(PathBuf::from("systemd")),
            _ => None,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(cgroups: &str, is_unified: bool, expected: &[&str]) {
        let found: Vec<_> = hierarchies(cgroups, is_unified).collect();
        assert_eq!(found, expected.iter().map(PathBuf::from).collect::<Vec<_>>());
    }

    #[test]
    fn only_services_are_left() {
        check("0::/system.slice/mesolith.service", true, &[""]);
        check("0::/system.slice/mesolith.service/sub", true, &[""]);
        check("0::/user.slice/user-0.slice/session-1.scope", true, &[]);
        let old = "4:memory:/system.slice/a.service\n1:name=systemd:/system.slice/a.service\n\
                   0::/system.slice/a.service\n";
        check(old, false, &["systemd", "unified"]);
        check("1:name=systemd:/\n0::/\n", false, &[]);
    }
}
