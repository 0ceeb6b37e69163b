//! Runs `--ip-discovery-command` and uses its output as `--ip`.

use std::net::IpAddr;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, ensure};
use tokio::process::Command;

use super::settings::{Setting, Settings};

const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn run(settings: &mut Settings<'_>) {
    let Some(command) = settings.take("ip-discovery-command") else { return };
    if let Some(ip) = settings.get("ip").filter(|ip| ip.source > command.source) {
        return settings
            .notice(&command.origin, format!("ignored: {} takes precedence", ip.origin));
    }
    match discover(&command.value) {
        Ok(ip) => settings.set("ip", Setting { value: ip.to_string(), ..command }),
        Err(error) => settings.problem(&command.origin, format!("{error:#}")),
    }
}

fn discover(script: &str) -> anyhow::Result<IpAddr> {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", script]).stdin(Stdio::null()).kill_on_drop(true);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let output = runtime.block_on(async { tokio::time::timeout(TIMEOUT, command.output()).await });
    let output =
        output.with_context(|| format!("the command did not finish within {TIMEOUT:?}"))??;
    let (stdout, stderr) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    ensure!(
        output.status.success(),
        "the command failed ({}): {:.500}",
        output.status,
        stderr.trim()
    );
    stdout.trim().parse().with_context(|| format!("the command printed '{:.100}'", stdout.trim()))
}
