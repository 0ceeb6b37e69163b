//! `mesolith backup create`, `backup restore` and `quorum recover`, which write a journal.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, ensure};
use cli_client::client::Leader;
use cli_client::host::{FirstMaster, KeyFlags};
use cli_client::plain::plain;
use cli_client::say::say;
use cli_client::table;
use cli_client::verbs::{block_on, key_file};
use history::states::States;
use history::{Journal, Moment};
use journal::{BackupScope, Recovery};
use keyring::{Keyring, Zeroizing};
use serde_json::json;

pub(super) fn create(
    source: &Leader,
    dir: &Path,
    scope: BackupScope,
    json: bool,
) -> anyhow::Result<ExitCode> {
    let saved = block_on(async {
        let (stream, dir) = (source.backup(scope == BackupScope::Full).await?, dir.to_owned());
        Ok(tokio::task::spawn_blocking(move || journal::save_backup(stream, &dir, scope)).await??)
    });
    let bounds = saved.context("cannot create the backup")?;
    let needed = key_file::describe(needed_keys(dir).unwrap_or_default().iter());
    if !needed.is_empty() {
        say(&format!(
            "a restore needs the key {needed}; save it with `mesolith secret key export`"
        ));
    }
    let committed = bounds.committed.unwrap_or(0);
    let text =
        format!("saved and verified the journal up to index {committed} in {}", dir.display());
    print(json, &json!({"first_index": bounds.first, "committed_index": committed}), &text)
}

pub(super) fn restore(
    backup: &Path,
    keys: &KeyFlags,
    target: &FirstMaster,
    scope: BackupScope,
    json: bool,
) -> anyhow::Result<ExitCode> {
    let failed = || format!("cannot restore {}", backup.display());
    let keys = collect_keys(keys, backup).with_context(failed)?;
    let recovery = journal::restore(backup, &target.work_dir, target.address.as_str(), scope);
    let recovery = recovery.with_context(failed)?;
    let installed = Keyring::load(&target.work_dir).and_then(|it| it.import(&keys));
    installed.context("cannot install the keys; start the master and use `secret key import`")?;
    report(target, &recovery, json)
}

/// Returns the keys to install, which include those of a copied work directory. Fails if the backup needs others.
fn collect_keys(flags: &KeyFlags, backup: &Path) -> anyhow::Result<Zeroizing<String>> {
    let (given, mut ids) =
        flags.keys.as_deref().map(key_file::read).transpose()?.unwrap_or_default();
    // The restore itself reports a backup that cannot be read.
    let own = Keyring::load(backup).ok();
    ids.extend(own.iter().flat_map(Keyring::ids));
    let missing = key_file::describe(needed_keys(backup).unwrap_or_default().difference(&ids));
    ensure!(
        missing.is_empty() || flags.without_keys,
        "it has values that are encrypted with the key {missing}, which {}; pass --keys with a file from \
         `mesolith secret key export`, or --without-keys to restore everything else",
        flags
            .keys
            .as_ref()
            .map_or("no backup contains".into(), |it| format!("{} lacks", it.display()))
    );
    if !missing.is_empty() {
        say(&format!(
            "warning: the values of the key {missing} stay unreadable until `mesolith secret key import`"
        ));
    }
    let own = own.map_or_default(|it| it.export(&BTreeSet::new()));
    Ok(Zeroizing::new(format!("{}\n{}", *given, *own)))
}

/// Returns the ids of the keys that have sealed the latest state of a journal.
fn needed_keys(journal: &Path) -> anyhow::Result<BTreeSet<u64>> {
    let states = States::at(&Journal::open(journal)?, Moment::Now)?;
    let mut platform = states.scheduler.platform.clone();
    // Nothing that runs needs the sources of releases, and the next `up` stores them again.
    drop(std::mem::take(&mut platform.projects.sources));
    Ok(platform.sealed().iter().map(|it| it.key).collect())
}

pub(super) fn recover(target: &FirstMaster, json: bool) -> anyhow::Result<ExitCode> {
    let dir = master::config::existing_journal(&target.work_dir);
    let recovery =
        journal::recover(dir.as_ref().unwrap_or(&target.work_dir), target.address.as_str());
    report(target, &recovery.context("cannot recover the quorum")?, json)
}

fn report(target: &FirstMaster, recovery: &Recovery, json: bool) -> anyhow::Result<ExitCode> {
    let Recovery { identity, last_index, term } = recovery;
    let (cluster, node, address) = (&identity.cluster_id, identity.node, &target.address);
    let text = format!(
        "node {node} at {address} is the only member of cluster {cluster}, with the journal up to index {last_index}"
    );
    let value =
        json!({"cluster_id": cluster, "node": node, "last_index": last_index, "term": term});
    let code = print(json, &value, &text)?;
    if target.work_dir.with_file_name("node").is_dir() {
        say(
            "next, run `mesolith join` here; on each other master that is left, move master/ aside and run it too",
        );
        say(
            "then run `mesolith node login` here, and remove the lost masters with `mesolith node remove`",
        );
    } else {
        say(&format!("next, start a master with --work-dir {}", target.work_dir.display()));
        say(
            "then start the others with --join and empty directories, and run `mesolith quorum add`",
        );
    }
    say(
        "once all agents have reconnected, run `mesolith backup confirm-restore`; new volumes and other users wait for that",
    );
    Ok(code)
}

fn print(json: bool, value: &serde_json::Value, text: &str) -> anyhow::Result<ExitCode> {
    if json {
        table::print_object(value)?;
    } else {
        writeln!(std::io::stdout(), "{}", plain(text))?;
    }
    Ok(ExitCode::SUCCESS)
}
