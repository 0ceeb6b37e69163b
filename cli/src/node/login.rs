//! Acts and logs in as the first administrator, with the certificate that every master's host has.

use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};
use cli_client::client::{Address, Leader, OtherCluster};
use identity::api::NewToken;
use nix::unistd::{Uid, User};
use pki::Role;

use super::host::Host;

/// Runs requests with the administrator's certificate.
pub(crate) async fn as_administrator<T>(
    host: &Host,
    requests: impl AsyncFnOnce(&Leader) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    ensure!(
        host.profile.node.role == Role::Master,
        "this host runs no master; use a master's host"
    );
    let (dir, certificate) = (host.dir(), host.dir().administrator_file());
    let cluster =
        OtherCluster::load(Some(&dir.trusted_file()), Some((&certificate, &certificate)), None)?;
    let masters =
        dir.masters()?.iter().map(|it| it.parse()).collect::<Result<Vec<Address>, _>>()?;
    cluster.scope(requests(&Leader::among(&masters))).await
}

/// Saves a context with a new token of `admin`. Under sudo, it does so for root and for the user who has called sudo.
pub(crate) async fn log_in(host: &Host) -> anyhow::Result<()> {
    let description = format!("login on node {}", host.profile.node.name);
    let request = NewToken { description, ..NewToken::default() };
    let created = as_administrator(host, async |leader| {
        leader.call(routes::CREATE_TOKEN.with(&request)).await
    })
    .await?;
    let (masters, trusted) = (host.dir().masters()?.join(","), host.dir().trusted()?);
    let find = |uid| User::from_uid(uid).ok().flatten();
    let caller =
        std::env::var("SUDO_UID").ok().and_then(|it| find(Uid::from_raw(it.parse().ok()?)));
    // sudo can keep the caller's HOME, where root must not create files.
    let users = match caller.filter(|it| !it.uid.is_root() && Uid::effective().is_root()) {
        Some(caller) => vec![find(Uid::effective()), Some(caller)],
        None => vec![None],
    };
    let count = users.len();
    for (position, user) in users.into_iter().enumerate() {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["login", &masters]).stdin(Stdio::null()).stdout(Stdio::null());
        command.env("MESOLITH_TOKEN", &created.token).env("MESOLITH_CA", &trusted);
        command.env_remove("LIBPROCESS_SSL_CA_FILE").env_remove("MESOLITH_CONTEXT");
        // The caller's login comes last, and prints the same.
        command.stderr(if position + 1 < count { Stdio::piped() } else { Stdio::inherit() });
        if let Some(user) = &user {
            command.uid(user.uid.as_raw()).gid(user.gid.as_raw()).current_dir("/");
            command.env("HOME", &user.dir).env_remove("XDG_CONFIG_HOME");
        }
        let child = tokio::process::Command::from(command).spawn();
        let output = child.context("cannot run `mesolith login`")?.wait_with_output().await?;
        let cause = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "`mesolith login` has failed. {}", cause.trim());
    }
    Ok(())
}
