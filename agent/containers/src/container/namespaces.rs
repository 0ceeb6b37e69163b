//! Detects namespace support, and manages namespaces that persist without a process.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use agent_sys::kernel::open_process;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::statfs::{NSFS_MAGIC, statfs};
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};

/// The bit of the capability without which no namespace is made (`CAP_SYS_ADMIN`).
const SYS_ADMIN: u64 = 1 << 21;

/// Looks for one kind of namespace by its name in `/proc/self/ns`. Errors say in words what is missing.
pub(crate) fn check(kind: &str) -> Result<(), String> {
    if !fs::exists(format!("/proc/self/ns/{kind}")).unwrap_or(false) {
        return Err(format!("the kernel does not support {kind} namespaces"));
    }
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    if can_be_made(&status) {
        Ok(())
    } else {
        Err("the agent lacks the capability CAP_SYS_ADMIN".to_owned())
    }
}

/// Errors if the agent's `/` is not that of its mounts: whoever enters the mounts of a container comes out there, above the
/// container's files.
pub(crate) fn check_root() -> Result<(), String> {
    // Only the thread goes there. Who may not look keeps no one from entering either.
    match std::thread::spawn(is_in_chroot).join() {
        Ok(Ok(true)) => {
            Err("the agent runs in a chroot, which containers could escape; use pivot_root instead"
                .to_owned())
        }
        _ => Ok(()),
    }
}

fn is_in_chroot() -> io::Result<bool> {
    let look = || {
        let root = statx(CWD, "/", AtFlags::empty(), StatxFlags::MNT_ID | StatxFlags::INO)?;
        io::Result::Ok((root.stx_mnt_id, root.stx_ino))
    };
    let own = look()?;
    unshare(CloneFlags::CLONE_FS)?;
    setns(open_process(std::process::id() as i32)?, CloneFlags::CLONE_NEWNS)?;
    Ok(look()? != own)
}

/// Makes a namespace that lives for as long as it is mounted at `file`. `kind` is its name in `/proc/self/ns`.
pub(crate) fn keep(file: &Path, kind: &str, flag: CloneFlags) -> io::Result<()> {
    if is_kept(file) {
        return Ok(());
    }
    File::create(file)?;
    let (file, kind) = (file.to_owned(), kind.to_owned());
    let made = std::thread::spawn(move || {
        // It is this thread's alone, which ends at once.
        unshare(flag)?;
        let (own, none) = (Path::new("/proc/thread-self/ns").join(kind), None::<&str>);
        mount(Some(&own), &file, none, MsFlags::MS_BIND, none)
    });
    made.join()
        .map_err(|_| io::Error::other("the thread creating the namespace panicked"))?
        .map_err(Into::into)
}

/// Does something in the network that a file stands for, on a thread that ends there.
pub(crate) fn in_network<T: Send>(
    namespace: &Path,
    work: impl FnOnce() -> io::Result<T> + Send,
) -> io::Result<T> {
    let go = || {
        setns(File::open(namespace)?, CloneFlags::CLONE_NEWNET)?;
        work()
    };
    let done = std::thread::scope(|scope| scope.spawn(go).join());
    done.map_err(|_| io::Error::other("the thread entering the network namespace panicked"))?
}

/// Whether a file stands for a namespace, rather than for nothing.
pub(crate) fn is_kept(file: &Path) -> bool {
    statfs(file).is_ok_and(|it| it.filesystem_type() == NSFS_MAGIC)
}

fn can_be_made(status: &str) -> bool {
    let capabilities = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let bits = capabilities.and_then(|text| u64::from_str_radix(text.trim(), 16).ok());
    bits.is_some_and(|bits| bits & SYS_ADMIN != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_in_a_chroot_is_told_so() {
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
    fn only_who_may_administer_makes_namespaces() {
        assert!(can_be_made("Name:\ta\nCapEff:\t000001ffffffffff\n"));
        assert!(!can_be_made("CapPrm:\t000001ffffffffff\nCapEff:\t0000000000000000\n"));
        assert!(!can_be_made("CapEff:\t000001ffffdfffff\n"));
        assert!(!can_be_made(""));
        assert!(check("moon").is_err());
    }
}
