//! Backups of a running member, and recovery from a backup or a survivor.

use std::fs;

use tempfile::{TempDir, tempdir};

use crate::storage::identity::{Identity, IdentityFile};
use crate::testing::{Quorum, damage, eventually, files};
use crate::{BackupError, BackupScope, Config, OpenError, Reader, recover, restore, save_backup};

fn small_files(config: &mut Config) {
    config.segment_bytes = 8_000;
    config.snapshot_bytes = 12_000;
}

fn empty() -> TempDir {
    tempdir().expect("a temporary directory")
}

async fn with_history(size: u64) -> Quorum {
    let quorum = Quorum::form(size, small_files).await;
    quorum.commit(0..210).await;
    quorum.agree(0..210).await;
    eventually("segments", || (files(quorum.dir(1), "history-").len() > 2).then_some(())).await;
    quorum.nodes[&1].journal.take_snapshot().await.expect("a snapshot");
    quorum
}

async fn stream(quorum: &Quorum, scope: BackupScope) -> Vec<u8> {
    let mut bytes = Vec::new();
    let source = quorum.nodes[&1].journal.backup(scope).await.expect("a backup");
    source.write_to(&mut bytes).expect("written");
    bytes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_taken_during_writes_restores_a_prefix_and_grows_into_a_quorum() {
    for scope in [BackupScope::Full, BackupScope::WithoutHistory] {
        let mut quorum = with_history(1).await;
        let writes = async {
            for number in 210..260 {
                quorum.commit([number]).await;
            }
        };
        let (bytes, ()) = tokio::join!(stream(&quorum, scope), writes);
        let (backup, dir, (_, old_term)) = (empty(), empty(), quorum.leader().await);
        let bounds = save_backup(bytes.as_slice(), backup.path(), scope).expect("saved");
        assert_eq!(bounds.first == 0, scope == BackupScope::Full);
        quorum.stop(1).await;
        let recovery =
            restore(backup.path(), dir.path(), "new:1", BackupScope::Full).expect("restored");
        assert_eq!((recovery.identity.node, &*recovery.identity.cluster_id), (2, "test"));
        let error = quorum.start_in(1, backup).await.expect_err("a backup is no work directory");
        assert!(error.to_string().contains("backup restore"), "{error}");
        quorum.start_in(2, dir).await.expect("started");
        assert!(quorum.leader().await.1 > old_term + 1_000_000);
        let restored = quorum.nodes[&2].counts.numbers().len() as u64;
        assert!(restored >= 210, "{restored}");
        let member = quorum.start_joiner(3).await;
        quorum.nodes[&2].journal.add(3, member).await.expect("added");
        quorum.commit(restored..400).await;
        quorum.agree(0..400).await;
        quorum.stop(2).await;
        Reader::open(quorum.dir(2)).expect("opened").verify().expect("intact");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_without_history_may_start_inside_a_segment() {
    let mut quorum = Quorum::form(1, |config| config.segment_bytes = 8_000).await;
    quorum.commit(0..70).await;
    quorum.nodes[&1].journal.take_snapshot().await.expect("a snapshot");
    quorum.commit(70..250).await;
    eventually("segments", || (files(quorum.dir(1), "history-").len() > 3).then_some(())).await;
    quorum.stop(1).await;
    fs::remove_file(&files(quorum.dir(1), "history-")[0]).expect("removed");
    let dir = empty();
    restore(quorum.dir(1), dir.path(), "a:1", BackupScope::Full).expect_err("a segment is lost");
    restore(quorum.dir(1), dir.path(), "a:1", BackupScope::WithoutHistory).expect("restored");
    quorum.start_in(2, dir).await.expect("started");
    quorum.agree(0..250).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_recovers_only_while_stopped_and_keeps_every_entry() {
    let mut quorum = with_history(3).await;
    let error = recover(quorum.dir(1), "new:1").expect_err("in use");
    assert!(matches!(error, BackupError::File(OpenError::InUse(_))), "{error}");
    for node in 1..=3 {
        quorum.stop(node).await;
    }
    let dir = empty();
    fs::rename(quorum.dir(1), dir.path()).expect("moved");
    let first = recover(dir.path(), "typo:1").expect("recovered");
    let second = recover(dir.path(), "new:1").expect("recovered again");
    assert!(second.term > first.term);
    quorum.start_in(5, dir).await.expect("started");
    quorum.commit(210..220).await;
    quorum.agree(0..220).await;
    let members = quorum.nodes[&5].journal.members().await.expect("members");
    assert_eq!(members.iter().map(|it| &*it.address).collect::<Vec<_>>(), ["new:1"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_input_leaves_the_destination_unchanged() {
    let (quorum, dir, scope) = (with_history(1).await, empty(), BackupScope::Full);
    let bytes = stream(&quorum, scope).await;
    for length in [0, 100, 512, bytes.len() / 2, bytes.len() - 3 * 512] {
        save_backup(&bytes[..length], dir.path(), scope).expect_err("truncated");
        assert!(files(dir.path(), "").is_empty(), "{length}");
    }
    let mut header = tar::Header::new_gnu();
    header.as_old_mut().name[..4].copy_from_slice(b"../x");
    header.set_size(0);
    header.set_cksum();
    save_backup(header.as_bytes().as_slice(), dir.path(), scope).expect_err("not a file name");
    assert!(files(dir.path(), "").is_empty());
    save_backup(bytes.as_slice(), dir.path(), scope).expect("saved");
    let error = restore(dir.path(), quorum.dir(1), "a:1", scope).expect_err("not empty");
    assert!(matches!(error, BackupError::NotEmpty(_)), "{error}");
    damage(&files(dir.path(), "history-")[0]);
    let restored = empty();
    restore(dir.path(), restored.path(), "a:1", scope).expect_err("corrupt");
    assert!(files(restored.path(), "").is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_release_saves_a_backup_and_only_one_that_knows_its_format_restores_it() {
    let (quorum, scope) = (with_history(1).await, BackupScope::Full);
    let source = quorum.nodes[&1].journal.backup(scope).await.expect("a backup");
    let identity = Identity::load(quorum.dir(1)).expect("read").expect("an identity");
    for format in [7, 8, u32::MAX] {
        Identity { format, ..identity.clone() }.save(quorum.dir(1)).expect("saved");
        let (mut bytes, extracted, saved) = (Vec::new(), empty(), empty());
        source.write_to(&mut bytes).expect("written");
        save_backup(bytes.as_slice(), saved.path(), scope).expect("saved");
        // A released CLI keeps the files as they arrive, and reads only these fields.
        tar::Archive::new(bytes.as_slice()).unpack(extracted.path()).expect("extracted");
        let file = fs::read(extracted.path().join("identity")).expect("read");
        let seen = rmp_serde::from_slice::<IdentityFile>(&file).expect("decoded").identity;
        assert_eq!((seen.format, seen.node), if format == 7 { (7, 1) } else { (4, 0) });
        for backup in [extracted, saved] {
            let restored = restore(backup.path(), empty().path(), "a:1", scope);
            assert_eq!(
                restored.ok().map(|recovery| recovery.identity.format),
                (format < u32::MAX).then_some(format)
            );
        }
    }
}
