//! Mounts the NFS, CIFS or tmpfs filesystem of a volume of the local driver.

use std::io;
use std::net::ToSocketAddrs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use container_model::LocalMount;
use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use ring::digest::{SHA256, digest};

use crate::download::digest_text;

/// The options of mount(8) that set a flag, and those that clear it.
const FLAGS: [(&str, &str, MsFlags); 9] = [
    ("ro", "rw", MsFlags::MS_RDONLY),
    ("nosuid", "suid", MsFlags::MS_NOSUID),
    ("nodev", "dev", MsFlags::MS_NODEV),
    ("noexec", "exec", MsFlags::MS_NOEXEC),
    ("sync", "async", MsFlags::MS_SYNCHRONOUS),
    ("noatime", "atime", MsFlags::MS_NOATIME),
    ("nodiratime", "diratime", MsFlags::MS_NODIRATIME),
    ("relatime", "norelatime", MsFlags::MS_RELATIME),
    ("strictatime", "nostrictatime", MsFlags::MS_STRICTATIME),
];

/// Returns a name that no volume can have, so that only a container with the same options reaches the filesystem.
pub(super) fn directory_name(
    name: &str,
    LocalMount { kind, device, options }: LocalMount<'_>,
) -> String {
    let hash = digest_text(&digest(&SHA256, [kind, device, options].join("\0").as_bytes()));
    format!("_{name}-{:.32}", hash.trim_start_matches("sha256:"))
}

/// Splits options into the flags and the data of mount(2). The kernel resolves no host name.
fn arguments(options: &str) -> io::Result<(MsFlags, String)> {
    let (mut flags, mut data) = (MsFlags::empty(), Vec::new());
    for option in options.split(',').filter(|it| !matches!(*it, "" | "defaults")) {
        if let Some((set, _, flag)) = FLAGS.iter().find(|it| option == it.0 || option == it.1) {
            flags.set(*flag, option == *set);
        } else if let Some(host) = option.strip_prefix("addr=") {
            let addresses = (host, 0_u16).to_socket_addrs().into_iter().flatten();
            let address = addresses.min_by_key(std::net::SocketAddr::is_ipv6);
            let address =
                address.ok_or_else(|| io::Error::other(format!("cannot resolve '{host}'")))?;
            data.push(format!("addr={}", address.ip()));
        } else {
            data.push(option.to_owned());
        }
    }
    Ok((flags, data.join(",")))
}

/// Mounts a filesystem, unless the directory has one. An error omits the options, which may have a password.
pub(super) fn attach(
    directory: &Path,
    LocalMount { kind, device, options }: LocalMount<'_>,
) -> io::Result<()> {
    if directory.metadata()?.dev() != directory.parent().unwrap_or(directory).metadata()?.dev() {
        return Ok(());
    }
    let (flags, data) = arguments(options)?;
    mount(Some(device), directory, Some(kind), flags, Some(data.as_str())).map_err(|error| {
        let cause =
            if error == Errno::ENODEV { "the kernel lacks that filesystem" } else { error.desc() };
        io::Error::other(format!("cannot mount {device} as {kind}: {cause}"))
    })
}

/// Unmounts the directory's filesystem, if it has one.
pub(super) fn detach(directory: &Path) -> io::Result<()> {
    match umount2(directory, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW) {
        Ok(()) | Err(Errno::EINVAL | Errno::ENOENT) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_become_flags_and_data() {
        let (flags, data) =
            arguments("ro,addr=192.0.2.1,noatime,nfsvers=4,rw,bind").expect("valid");
        assert_eq!((flags, data.as_str()), (MsFlags::MS_NOATIME, "addr=192.0.2.1,nfsvers=4,bind"));
    }
}
