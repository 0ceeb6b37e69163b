//! `mesolith init --restore`: prepares a host as the first master of a cluster from a repository.

use std::fs;
use std::io::{BufReader, Read};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use backup::api::{Keys, RECOVERY_FILE, Recovery, Settings, Started, Transfer};
use backup::listing::Listed;
use backup::restic::{JOURNAL, KEYS, Repository, Secrets, check_location};
use clap::Args;
use cli_client::client::{Address, Leader, OtherCluster};
use cli_client::say::{chain, say};
use cli_client::verbs::backups::secrets::{self, KeyFlag};
use cli_client::verbs::backups::{read, restore, transfers};
use durable_file::Writer;
use journal::BackupScope;
use keyring::Keyring;
use pki::Authority;

use super::init_unused::{LateSnapshots, has_file, time_until};
use crate::node::host::Host;
use crate::node::setup;

/// The number of snapshots of a file that are tried.
const VERSIONS_MAX: usize = 3;
/// How long a former master may take to respond.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Args)]
pub(super) struct RecoveryFlags {
    /// Bring back the cluster in this repository, with its volumes, and take over the repository. All of its former hosts must be off
    #[arg(long = "restore", value_name = "REPOSITORY", conflicts_with_all = ["authority", "certificate_lifetime"])]
    pub(super) repository: Option<String>,

    /// Restore beside the running original: let no container reach the outside, write no backup, send no webhook or log, order no
    /// certificate, and start no scheduled job and no service that writes to a host path
    #[arg(long, requires = "repository")]
    rehearsal: bool,

    /// Restore the newest backups up to this time: 2030-01-31T12:00:00Z, or an age such as 2hrs. Default: now
    #[arg(long, value_name = "TIME", value_parser = cli_client::times::until, requires = "repository")]
    at: Option<u64>,

    /// Take over the repository even though a master of the original cluster responds. The original then takes no backups
    #[arg(long, requires = "repository", conflicts_with = "rehearsal")]
    take_over: bool,

    #[command(flatten)]
    key: KeyFlag,
}

impl RecoveryFlags {
    /// Creates the master's directory from the latest backup, and returns the cluster's CA.
    pub(super) async fn download(&self, location: &str, host: &Host) -> anyhow::Result<Authority> {
        check_location(location).map_err(anyhow::Error::msg)?;
        let key = self
            .key
            .read()?
            .context("pass the recovery key in MESOLITH_RECOVERY_KEY or with --key-file")?;
        let secrets = Secrets { key, environment: secrets::environment(location), pruning: None };
        let mut repository = Repository::of_cluster(location, &secrets);
        repository.is_read_only = true;
        repository.open()?;
        let snapshots = repository.snapshots(&mut || Ok(()))?;
        let read_keys = |versions: &[&Listed]| {
            read_newest(&repository, (KEYS, versions), |it| {
                Ok(serde_json::from_reader::<_, Keys>(BufReader::new(it))?)
            })
        };
        let versions = self.versions(&snapshots)?;
        let (mut keys, _) = read_keys(&newest_first(snapshots.iter()))?;
        self.check_original(&keys).await?;
        if self.at.is_some() {
            (keys, _) = read_keys(&versions)?;
        }
        setup::create(host)?;
        // A failure leaves no master's directory, so the command can be repeated.
        let staging = tempfile::tempdir_in(&host.work_dir)?;
        let (saved, restored) = (staging.path().join("backup"), staging.path().join("master"));
        say("downloading the journal");
        let ((), time) = read_newest(&repository, (JOURNAL, &versions), |it| {
            let staged = tempfile::tempdir_in(staging.path())?;
            journal::save_backup(it, &staged.path().join("backup"), BackupScope::Full)?;
            Ok(fs::rename(staged.path().join("backup"), &saved)?)
        })?;
        say(&format!("the cluster's backup is from {time}"));
        say(
            "if the CA was rotated or a master was removed since then, run `mesolith node rotate-ca` afterwards",
        );
        let authority = keys.authority.context(
            "`mesolith init` did not create that cluster; see the manual on restores with restic",
        )?;
        journal::restore(&saved, &restored, &host.master_address(), BackupScope::Full)?;
        Keyring::load(&restored)?.import(&keys.keyring)?;
        let volumes = Repository::of_volumes(location, &secrets);
        let volumes = volumes.open().and_then(|()| volumes.snapshots(&mut || Ok(())));
        let volumes = volumes.inspect_err(|error| {
            say(&format!("warning: cannot list the backups of volumes: {error}"));
        });
        if !self.rehearsal {
            say(
                "this cluster takes over the repository; if the original still runs, its backups fail from now on",
            );
        }
        let Secrets { key, environment, .. } = secrets;
        let settings = Settings {
            repository: location.to_owned(),
            key: Some(key),
            environment,
            ..Settings::default()
        };
        let snapshots = volumes.ok().map(|volumes| [snapshots.clone(), volumes]);
        let recovery = serde_json::to_vec(&Recovery {
            settings,
            is_rehearsal: self.rehearsal,
            at_ms: self.at,
            snapshots,
        })?;
        Writer::durable().private().replace(&host.dir().path().join(RECOVERY_FILE), &recovery)?;
        durable_file::rename(&restored, &host.work_dir.join("master"))?;
        Ok(serde_json::from_value(authority)?)
    }

    /// Fails if the original cluster still runs, and no flag says what happens to its backups.
    async fn check_original(&self, keys: &Keys) -> anyhow::Result<()> {
        if !self.rehearsal
            && !self.take_over
            && let Some(master) = responding_master(keys).await?
        {
            bail!(
                "the original cluster still runs, with a master at {master}; pass --rehearsal to restore beside it, \
                 or --take-over to end its backups"
            );
        }
        Ok(())
    }

    /// Returns the snapshots up to `--at`, in the order in which they are tried.
    fn versions<'a>(&self, snapshots: &'a [Listed]) -> anyhow::Result<Vec<&'a Listed>> {
        let Some(at) = self.at else { return Ok(newest_first(snapshots.iter())) };
        let is_early = |it: &&Listed| time_until(it, at).is_some();
        match snapshots.iter().rfind(|it| has_file(it, JOURNAL)) {
            Some(oldest) if !is_early(&oldest) => {
                bail!(
                    "the cluster has no backup up to that time; the oldest is from {}",
                    oldest.time
                )
            }
            _ => Ok(newest_first(snapshots.iter().filter(is_early))),
        }
    }
}

/// Puts the snapshots of the repository's latest owner first. A cluster that has lost it may have stored more.
fn newest_first<'a>(listed: impl Iterator<Item = &'a Listed>) -> Vec<&'a Listed> {
    let mut all: Vec<_> = listed.collect();
    all.sort_by_key(|it| std::cmp::Reverse(it.epoch()));
    all
}

/// Returns the address of a former master that responds with a certificate of the cluster's CA.
async fn responding_master(keys: &Keys) -> anyhow::Result<Option<String>> {
    let Some(authority) = keys.authority.clone() else { return Ok(None) };
    let (authority, trusted) =
        (serde_json::from_value::<Authority>(authority)?, tempfile::NamedTempFile::new()?);
    fs::write(trusted.path(), authority.certificate)?;
    let cluster = OtherCluster::load(Some(trusted.path()), None, None)?;
    let probes = keys.masters.iter().map(|master| async move {
        let leader = Leader::among(&[master.parse::<Address>().ok()?]);
        let response =
            tokio::time::timeout(PROBE_TIMEOUT, cluster.scope(leader.get("/health"))).await;
        response.ok()?.ok().map(|_| master.clone())
    });
    Ok(futures::future::join_all(probes).await.into_iter().flatten().next())
}

/// Reads the newest complete version of a file, and returns its time too. A master that dies during a backup leaves a part of one.
fn read_newest<T>(
    repository: &Repository,
    (name, versions): (&str, &[&Listed]),
    read: impl Fn(&mut dyn Read) -> anyhow::Result<T>,
) -> anyhow::Result<(T, String)> {
    for Listed { id, time, .. } in
        versions.iter().copied().filter(|it| has_file(it, name)).take(VERSIONS_MAX)
    {
        match repository.dump(name, Some(id), |it| Ok(read(it)))? {
            Ok(value) => return Ok((value, time.clone())),
            Err(error) => {
                say(&format!("warning: cannot use {name} from {time}: {}", chain(&error)));
            }
        }
    }
    bail!("the repository has no complete {name}")
}

/// Follows the restores of a cluster's volumes, and fails if a volume is still missing.
pub(super) async fn follow(
    leader: &Leader,
    since_ms: u64,
    late: &LateSnapshots,
) -> anyhow::Result<()> {
    say(
        "only this host's login is accepted until `mesolith backup confirm-restore`; its --dry-run lists the access in the backup",
    );
    let overview = read(leader, None).await?;
    let transfers = overview
        .transfers
        .into_iter()
        .filter(|it: &Transfer| it.is_active() || it.at_ms >= since_ms)
        .collect();
    let started = Started { at_ms: overview.now_ms, transfers, ..Started::default() };
    restore::announce(&started);
    transfers::follow(leader, &started.transfers).await?;
    let backup::api::Overview { subjects, unrestorable, backups, .. } = read(leader, None).await?;
    for warning in late.warnings(&backups) {
        say(&warning);
    }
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
