//! Detects namespace support, and manages namespaces that persist without a process.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use agent_sys::kernel::open_process;
pub(crate) use network::kernel::in_network;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::statfs::{NSFS_MAGIC, statfs};
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};

/// The bit of `CAP_SYS_ADMIN`, which is required to create namespaces.
const SYS_ADMIN: u64 = 1 << 21;

/// Checks that a namespace can be created. `kind` is its name in `/proc/self/ns`.
pub(crate) fn check(kind: &str) -> Result<(), String> {
    if !fs::exists(format!("/proc/self/ns/{kind}")).unwrap_or(false) {
        return Err(format!("the kernel does not support {kind} namespaces"));
    }
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    if has_sys_admin(&status) {
        Ok(())
    } else {
        Err("the agent lacks the capability CAP_SYS_ADMIN".to_owned())
    }
}

/// Fails if the agent runs in a chroot. A process that enters a container's mount namespace would land at the real
/// root, outside the container's filesystem.
pub(crate) fn check_root() -> Result<(), String> {
    // Only the thread changes namespaces. If the probe is not permitted, no process can enter one either.
    match std::thread::spawn(is_in_chroot).join() {
        Ok(Ok(true)) => {
            Err("the agent runs in a chroot, which containers could escape; use pivot_root instead"
                .to_owned())
        }
        _ => Ok(()),
    }
}

fn is_in_chroot() -> io::Result<bool> {
    let root_id = || {
        let root = statx(CWD, "/", AtFlags::empty(), StatxFlags::MNT_ID | StatxFlags::INO)?;
        io::Result::Ok((root.stx_mnt_id, root.stx_ino))
    };
    let own = root_id()?;
    unshare(CloneFlags::CLONE_FS)?;
    // A chroot may lack `/proc`, and kernels before Linux 5.8 cannot join through a pidfd.
    let namespace = File::open("/proc/self/ns/mnt").map(Into::into);
    setns(
        namespace.or_else(|_| open_process(std::process::id() as i32))?,
        CloneFlags::CLONE_NEWNS,
    )?;
    Ok(root_id()? != own)
}

/// Creates a namespace that persists while it is mounted at `file`. `kind` is its name in `/proc/self/ns`.
pub(crate) fn persist(file: &Path, kind: &str, flag: CloneFlags) -> io::Result<()> {
    if is_persisted(file) {
        return Ok(());
    }
    File::create(file)?;
    let (file, kind) = (file.to_owned(), kind.to_owned());
    let created = std::thread::spawn(move || {
        // Affects only this thread, which exits immediately.
        unshare(flag)?;
        let (own, none) = (Path::new("/proc/thread-self/ns").join(kind), None::<&str>);
        mount(Some(&own), &file, none, MsFlags::MS_BIND, none)
    });
    created
        .join()
        .map_err(|_| io::Error::other("the thread creating the namespace panicked"))?
        .map_err(Into::into)
}

/// Returns whether a namespace is mounted at `file`.
pub(crate) fn is_persisted(file: &Path) -> bool {
    statfs(file).is_ok_and(|it| it.filesystem_type() == NSFS_MAGIC)
}

fn has_sys_admin(status: &str) -> bool {
    let capabilities = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let bits = capabilities.and_then(|text| u64::from_str_radix(text.trim(), 16).ok());
    bits.is_some_and(|bits| bits & SYS_ADMIN != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chroot_is_detected() {
        assert_eq!(check_root(), Ok(()));
        if !nix::unistd::geteuid().is_root() {
            agent_sys::testing::skip("the chroot check requires root");
            return;
        }
        let inside = std::thread::spawn(|| {
            unshare(CloneFlags::CLONE_FS).expect("a root of its own");
            nix::unistd::chroot("/usr").expect("entered");
            check_root()
        });
        assert!(inside.join().expect("checked").is_err());
    }

    #[test]
    fn namespaces_require_cap_sys_admin() {
        assert!(has_sys_admin("Name:\ta\nCapEff:\t000001ffffffffff\n"));
        assert!(!has_sys_admin("CapPrm:\t000001ffffffffff\nCapEff:\t0000000000000000\n"));
        assert!(!has_sys_admin("CapEff:\t000001ffffdfffff\n"));
        assert!(!has_sys_admin(""));
        assert!(check("moon").is_err());
    }
}
