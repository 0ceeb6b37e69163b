//! Runs rsync. The sender is always a daemon that is confined to the volume, because a running task can replace any directory
//! in it by a symbolic link.

use std::fs;
use std::io::{self, BufWriter, Seek, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use backup::program::{Running, Watch};
use nix::unistd::geteuid;
use tempfile::TempDir;

/// The name of the daemon's only module and user.
const NAME: &str = "volume";
/// The exit codes for files that have vanished or changed while they were read.
const CHANGED: [i32; 2] = [23, 24];
const FLAGS: [&str; 7] = [
    "-aHAX",
    "--numeric-ids",
    "--inplace",
    "--modify-window=-1",
    "--quiet",
    "--timeout=600",
    "--no-motd",
];

/// How one run copies.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pass {
    /// Whether the copy must be complete.
    pub(super) is_final: bool,
    /// Whether it keeps holes. The search for them takes up to half of rsync's time.
    pub(super) is_sparse: bool,
    /// Whether files are compared by the pages of a database. rsync needs memory for each.
    pub(super) has_small_blocks: bool,
}

impl Pass {
    pub(super) const FIRST: Self =
        Self { is_final: false, is_sparse: true, has_small_blocks: false };
    pub(super) const FINAL: Self = Self { is_final: true, ..Self::FIRST };
}

/// Fails if rsync is not installed.
pub(super) fn check() -> io::Result<()> {
    Running::start("rsync", Command::new("rsync").arg("--version").stdout(Stdio::null()))?
        .finish(&[], &mut || Ok(()))
}

/// The files that configure a daemon.
pub(super) struct Daemon(TempDir);

impl Daemon {
    /// Describes a daemon that lets a client with the password read `directory`.
    pub(super) fn new(directory: &Path, password: &str) -> io::Result<Self> {
        let files =
            tempfile::Builder::new().permissions(fs::Permissions::from_mode(0o700)).tempdir()?;
        let [link, secrets] = [NAME, "secrets"].map(|it| files.path().join(it));
        // The link keeps the volume's id, which a framework chooses, out of the configuration.
        std::os::unix::fs::symlink(directory, &link)?;
        fs::write(&secrets, format!("{NAME}:{password}\n"))?;
        let confinement = if geteuid().is_root() {
            "use chroot = yes\nuid = 0\ngid = 0"
        } else {
            "use chroot = no"
        };
        let configuration = format!(
            "log file = /dev/null\nreverse lookup = no\n[{NAME}]\npath = {}\n{confinement}\nnumeric ids = yes\nmunge symlinks = no\n\
             auth users = {NAME}\nsecrets file = {}\nstrict modes = no\n",
            link.display(),
            secrets.display()
        );
        fs::write(files.path().join("configuration"), configuration)?;
        Ok(Self(files))
    }

    /// Returns the command that serves one client on its standard input, which must be a socket.
    pub(super) fn command(&self) -> Command {
        let mut command = Command::new("rsync");
        command.args(["--daemon", "--config"]).arg(self.0.path().join("configuration"));
        command
    }
}

fn client(host: &str, password: &str, target: &Path) -> Command {
    let mut command = Command::new("rsync");
    command
        .args(FLAGS)
        .arg(format!("rsync://{NAME}@{host}/{NAME}/"))
        .arg(target)
        .env("RSYNC_PASSWORD", password);
    command
        .env_remove("RSYNC_PROXY")
        .env_remove("RSYNC_CONNECT_PROG")
        .stdin(Stdio::null())
        .stdout(Stdio::null());
    command
}

fn finish(command: &mut Command, pass: Pass, watch: Watch<'_>) -> io::Result<()> {
    command
        .args(pass.is_sparse.then_some("--sparse"))
        .args(pass.has_small_blocks.then_some("--block-size=8192"));
    Running::start("rsync", command)?.finish(if pass.is_final { &[] } else { &CHANGED }, watch)
}

/// Makes `target` a copy of a directory of this host.
pub(super) fn copy(
    directory: &Path,
    target: &Path,
    pass: Pass,
    watch: Watch<'_>,
) -> io::Result<()> {
    update(directory, (target, None), pass, watch)
}

/// Like [`copy`], but given `paths`, it updates only those, the directories above them and the root, and deletes nothing.
pub(super) fn update(
    directory: &Path,
    (target, paths): (&Path, Option<&[&Path]>),
    pass: Pass,
    watch: Watch<'_>,
) -> io::Result<()> {
    let password = uuid::Uuid::new_v4().to_string();
    let daemon = Daemon::new(directory, &password)?;
    let mut command = client("localhost", &password, target);
    command
        .env("RSYNC_CONNECT_PROG", r#"exec rsync --daemon --config "$CONFIGURATION""#)
        .arg("--whole-file");
    match paths {
        None => _ = command.arg("--delete"),
        Some([]) => _ = command.arg("--exclude=/*"),
        Some(paths) => {
            command.args(["--from0", "--files-from=-"]).stdin(list(paths)?);
            // Otherwise rsync compares each name that this host's own daemon sends with every listed path.
            command.env("RSYNC_OLD_ARGS", "1");
            // A running task could replace a listed file by a link, and then by a directory with another listed path.
            command.args((!pass.is_final).then_some("--no-links"));
        }
    }
    finish(command.env("CONFIGURATION", daemon.0.path().join("configuration")), pass, watch)
}

fn list(paths: &[&Path]) -> io::Result<fs::File> {
    let mut list = BufWriter::new(tempfile::tempfile()?);
    for path in paths {
        // The prefix makes rsync update the root, and keeps it from taking a name for a comment.
        list.write_all(&[b"./", path.as_os_str().as_bytes(), b"\0"].concat())?;
    }
    list.rewind()?;
    list.into_inner().map_err(io::IntoInnerError::into_error)
}

/// Like [`copy`], from the daemon behind a port of the loopback interface.
pub(super) fn pull(
    (port, password): (u16, &str),
    target: &Path,
    pass: Pass,
    watch: Watch<'_>,
) -> io::Result<()> {
    finish(client(&format!("127.0.0.1:{port}"), password, target).arg("--delete"), pass, watch)
}
