//! `mesolith init --restore`: prepares a host as the first master of a cluster from a repository.

use std::fs;
use std::io::{BufReader, Read};

use anyhow::{Context, bail, ensure};
use backup::api::{Keys, RECOVERY_FILE, Recovery, Settings, Started, Transfer};
use backup::restic::{JOURNAL, KEYS, Repository, Secrets, check_location};
use clap::Args;
use cli_client::client::Leader;
use cli_client::say::{chain, say};
use cli_client::verbs::backups::secrets::{self, KeyFlag};
use cli_client::verbs::backups::{read, restore, transfers};
use durable_file::Writer;
use journal::BackupScope;
use keyring::Keyring;
use pki::Authority;

use crate::node::host::Host;
use crate::node::setup;

/// The number of snapshots of a file that are tried.
const VERSIONS_MAX: usize = 3;

#[derive(Debug, Args)]
pub(super) struct RecoveryFlags {
    /// Bring back the cluster in this repository, with its volumes. All of its former hosts must be off
    #[arg(long = "restore", value_name = "REPOSITORY", conflicts_with_all = ["authority", "certificate_lifetime"])]
    pub(super) repository: Option<String>,

    /// Restore beside the running original: write no backup, send no webhook, order no certificate and start no scheduled job
    #[arg(long, requires = "repository")]
    rehearsal: bool,

    #[command(flatten)]
    key: KeyFlag,
}

impl RecoveryFlags {
    /// Creates the master's directory from the latest backup, and returns the cluster's CA.
    pub(super) fn download(&self, location: &str, host: &Host) -> anyhow::Result<Authority> {
        check_location(location).map_err(anyhow::Error::msg)?;
        let key = self
            .key
            .read()?
            .context("pass the recovery key in MESOLITH_RECOVERY_KEY or with --key-file")?;
        let secrets = Secrets { key, environment: secrets::environment(location) };
        let mut repository = Repository::of_cluster(location, &secrets);
        repository.is_read_only = true;
        repository.open()?;
        setup::create(host)?;
        // A failure leaves no master's directory, so the command can be repeated.
        let staging = tempfile::tempdir_in(&host.work_dir)?;
        let (saved, restored) = (staging.path().join("backup"), staging.path().join("master"));
        say("downloading the journal");
        let ((), time) = read_newest(&repository, JOURNAL, |it| {
            let staged = tempfile::tempdir_in(staging.path())?;
            journal::save_backup(it, &staged.path().join("backup"), BackupScope::Full)?;
            Ok(fs::rename(staged.path().join("backup"), &saved)?)
        })?;
        say(&format!("the cluster's backup is from {time}"));
        say(
            "if the CA was rotated or a master was removed since then, run `mesolith node rotate-ca` afterwards",
        );
        let (keys, _) = read_newest(&repository, KEYS, |it| {
            Ok(serde_json::from_reader::<_, Keys>(BufReader::new(it))?)
        })?;
        let authority = keys.authority.context(
            "`mesolith init` did not create that cluster; see the manual on restores with restic",
        )?;
        journal::restore(&saved, &restored, &host.master_address(), BackupScope::Full)?;
        Keyring::load(&restored)?.import(&keys.keyring)?;
        let Secrets { key, environment } = secrets;
        let settings = Settings {
            repository: location.to_owned(),
            key: Some(key),
            environment,
            ..Settings::default()
        };
        let recovery = serde_json::to_vec(&Recovery { settings, is_rehearsal: self.rehearsal })?;
        Writer::durable().private().replace(&host.dir().path().join(RECOVERY_FILE), &recovery)?;
        durable_file::rename(&restored, &host.work_dir.join("master"))?;
        Ok(serde_json::from_value(authority)?)
    }
}

/// Reads the newest complete version of a file, and returns its time too. A master that dies during a backup leaves a part of one.
fn read_newest<T>(
    repository: &Repository,
    name: &str,
    read: impl Fn(&mut dyn Read) -> anyhow::Result<T>,
) -> anyhow::Result<(T, String)> {
    for (snapshot, time) in repository.snapshots_of(name)?.into_iter().take(VERSIONS_MAX) {
        match repository.dump(name, Some(&snapshot), |it| Ok(read(it)))? {
            Ok(value) => return Ok((value, time)),
            Err(error) => {
                say(&format!("warning: cannot use {name} from {time}: {}", chain(&error)));
            }
        }
    }
    bail!("the repository has no complete {name}")
}

/// Follows the restores of a cluster's volumes, and fails if a volume is still missing.
pub(super) async fn follow(leader: &Leader, since_ms: u64) -> anyhow::Result<()> {
    let overview = read(leader, None).await?;
    let transfers = overview
        .transfers
        .into_iter()
        .filter(|it: &Transfer| it.is_active() || it.at_ms >= since_ms)
        .collect();
    let started = Started { at_ms: overview.now_ms, transfers, skipped: Vec::new() };
    restore::announce(&started);
    transfers::follow(leader, &started.transfers).await?;
    let backup::api::Overview { subjects, unrestorable, .. } = read(leader, None).await?;
    let lost: Vec<_> = subjects
        .iter()
        .filter(|it| it.host.is_none() && it.name.starts_with('/'))
        .map(|it| it.name.as_str())
        .collect();
    ensure!(
        lost.is_empty(),
        "no backup has {}; `mesolith service wipe` starts a service without its data",
        lost.join(", ")
    );
    ensure!(unrestorable.is_empty(), "the restore cannot start {}", unrestorable.join("; "));
    say("all volumes are restored");
    Ok(())
}
