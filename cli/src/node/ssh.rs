//! Installs this executable on another host over SSH, and runs `mesolith join` there.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, bail};
use tokio::fs::File;
use tokio::io::{self, AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::process::Command;

use crate::say::say;

/// Where the packages put the executable. A copy has the same path, so that a later package replaces it.
const PACKAGE_PATH: &str = "/usr/bin/mesolith";
const TARBALL_PATH: &str = "/usr/local/bin/mesolith";
/// The exit status of `ssh` for its own errors.
const SSH_FAILED: i32 = 255;
/// The caller's flags come first and so override these.
const SSH_FLAGS: [&str; 3] = ["-T", "-oConnectTimeout=30", "-oServerAliveInterval=15"];

/// Runs its arguments as root. Standard input is in use, so sudo cannot ask for a password.
const AS_ROOT: &str = r#"[ "$(id -u)" = 0 ] && exec "$@"
sudo -n true </dev/null && exec sudo -n "$@"
echo "mesolith: $(id -un) cannot use sudo without a password; connect as root, or run \`mesolith join\` on the host" >&2
exit 1"#;

/// How to reach the hosts, and how they join.
#[derive(Debug)]
pub(crate) struct Installer {
    pub(crate) ssh_flags: Vec<String>,
    pub(crate) join_flags: Vec<String>,
}

impl Installer {
    /// Makes `destination` a node, and prints its output.
    pub(crate) async fn add(&self, destination: &str, token: &str) -> anyhow::Result<()> {
        let executable =
            File::open("/proc/self/exe").await.context("cannot read this executable")?;
        let mut ssh = Command::new("ssh")
            .args(&self.ssh_flags)
            .args(SSH_FLAGS)
            .args(["--", destination, &self.command(executable.metadata().await?.len())?])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .context("cannot run ssh")?;
        let (stdin, line) = (ssh.stdin.take(), format!("{token}\n"));
        let send = async {
            if let Some(mut stdin) = stdin {
                // A host that has the executable reads only the token, and any other host checks the size.
                let _ = io::copy(&mut line.as_bytes().chain(executable), &mut stdin).await;
            }
        };
        let (stdout, stderr) = (ssh.stdout.take(), ssh.stderr.take());
        tokio::join!(send, relay(destination, stdout), relay(destination, stderr));
        match ssh.wait().await?.code() {
            Some(0) => Ok(()),
            Some(SSH_FAILED) => {
                bail!("the connection failed; check that `ssh {destination}` works")
            }
            _ => bail!("the setup failed on the host"),
        }
    }

    /// Returns the command for the remote shell.
    fn command(&self, size: u64) -> anyhow::Result<String> {
        let is_packaged = std::env::current_exe().is_ok_and(|it| it == Path::new(PACKAGE_PATH));
        let (version, size) = (concat!("mesolith ", env!("CARGO_PKG_VERSION")), size.to_string());
        let path = if is_packaged { PACKAGE_PATH } else { TARBALL_PATH };
        let shells = ["sh", "-c", AS_ROOT, "sh", "sh", "-c", include_str!("install.sh"), "sh"];
        let words = shells.into_iter().chain([std::env::consts::ARCH, version, path, &size]);
        Ok(shlex::try_join(words.chain(self.join_flags.iter().map(String::as_str)))?)
    }
}

/// Prints each line of a remote stream after the host's name.
async fn relay(destination: &str, stream: Option<impl AsyncRead + Unpin>) {
    let Some(stream) = stream else { return };
    let mut lines = BufReader::new(stream).split(b'\n');
    while let Ok(Some(line)) = lines.next_segment().await {
        let line = String::from_utf8_lossy(&line);
        say(&format!("{destination}: {}", line.trim_end().trim_start_matches("mesolith: ")));
    }
}
