//! Installs or upgrades Mesolith on another host over SSH, and runs `mesolith join` there.

use std::net::IpAddr;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, bail};
use tokio::fs::File;
use tokio::io::{self, AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::process::Command;

use crate::interfaces::has_address;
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

/// How to reach the hosts.
#[derive(Debug)]
pub(crate) struct Installer {
    pub(crate) ssh_flags: Vec<String>,
}

impl Installer {
    /// Makes `destination` a node, and prints its output.
    pub(crate) async fn add(
        &self,
        destination: &str,
        token: &str,
        join_flags: &[String],
    ) -> anyhow::Result<()> {
        let executable =
            File::open("/proc/self/exe").await.context("cannot read this executable")?;
        let is_packaged = std::env::current_exe().is_ok_and(|it| it == Path::new(PACKAGE_PATH));
        let (version, size) = (
            concat!("mesolith ", env!("CARGO_PKG_VERSION")),
            executable.metadata().await?.len().to_string(),
        );
        let path = if is_packaged { PACKAGE_PATH } else { TARBALL_PATH };
        let words = [std::env::consts::ARCH, version, path, &size]
            .into_iter()
            .chain(join_flags.iter().map(String::as_str));
        let (ssh, line) = (
            self.ssh(destination, &script(include_str!("install.sh"), words)?),
            format!("{token}\n"),
        );
        // A host that has the executable reads only the token, and any other host checks the size.
        run(ssh, destination, line.as_bytes().chain(executable)).await
    }

    /// Installs a package on the node `name` at `ip`, and restarts its daemons unless they run that already. It rejects a
    /// package that does not support `feature_level`.
    pub(crate) async fn upgrade(
        &self,
        (name, ip): (&str, IpAddr),
        user: Option<&str>,
        package: &Path,
        feature_level: u32,
    ) -> anyhow::Result<()> {
        let file = File::open(package)
            .await
            .with_context(|| format!("cannot read {}", package.display()))?;
        let (size, base) = (
            file.metadata().await?.len().to_string(),
            package.file_name().unwrap_or_default().to_string_lossy(),
        );
        let level = feature_level.to_string();
        let command = script(include_str!("upgrade.sh"), [&*base, &size, &level].into_iter())?;
        let mut shell = Command::new("sh");
        shell.args(["-c", &command]);
        let destination = user.map_or_else(|| ip.to_string(), |user| format!("{user}@{ip}"));
        run(if has_address(ip) { shell } else { self.ssh(&destination, &command) }, name, file)
            .await
    }

    fn ssh(&self, destination: &str, command: &str) -> Command {
        let mut ssh = Command::new("ssh");
        ssh.args(&self.ssh_flags).args(SSH_FLAGS).args(["--", destination, command]);
        ssh
    }
}

/// Returns the command for a shell that runs a script as root.
fn script<'a>(text: &'a str, words: impl Iterator<Item = &'a str>) -> anyhow::Result<String> {
    Ok(shlex::try_join(
        ["sh", "-c", AS_ROOT, "sh", "sh", "-c", text, "sh"].into_iter().chain(words),
    )?)
}

/// Runs a command for a host with `input`, and prints its output.
async fn run(
    mut command: Command,
    host: &str,
    mut input: impl AsyncRead + Unpin,
) -> anyhow::Result<()> {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().context("cannot run ssh")?;
    let stdin = child.stdin.take();
    let send = async {
        if let Some(mut stdin) = stdin {
            // The script checks the size of what it needs.
            let _ = io::copy(&mut input, &mut stdin).await;
        }
    };
    let (stdout, stderr) = (child.stdout.take(), child.stderr.take());
    tokio::join!(send, relay(host, stdout), relay(host, stderr));
    match child.wait().await?.code() {
        Some(0) => Ok(()),
        Some(SSH_FAILED) => bail!("the connection failed; check that `ssh {host}` works"),
        _ => bail!("the setup failed on the host"),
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
