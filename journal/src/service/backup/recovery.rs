//! Forces a journal into a new quorum whose only member is its data directory.
//!
//! The member gets a new node ID and incarnation, so it rejects messages from the old quorum. The cluster ID and the
//! hash chain continue.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::time::UNIX_EPOCH;

use openraft::EntryPayload;

use super::{BackupError, BackupScope, BackupSource, StagingDir, reject_backup};
use crate::raft::repair::members;
use crate::reader::Reader;
use crate::runtime;
use crate::service::journal::lock;
use crate::storage::identity::{Identity, random_hex};
use crate::storage::reversion::Reversion;
use crate::storage::store::{RealDisk, Tail};
use crate::storage::{lineage, snapshot};
use crate::types::entry::Entry;
use crate::types::error::OpenError;
use crate::types::format::{ENTRIES, META, encode_log_id, key};
use crate::types::member::Member;
use crate::types::raft::{RaftEntry, RaftMembership, Vote, log_id};

/// 2020-01-01 in Unix time. Seconds since then fit in 32 bits until 2156.
const TERM_EPOCH: u64 = 1_577_836_800;

/// The quorum that a recovery created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// The identity of its only member.
    pub identity: Identity,
    /// The last entry taken over from the old quorum.
    pub last_index: u64,
    /// The Raft term in which it starts.
    pub term: u64,
}

/// Copies a backup or data directory to `dir`, which must be new or empty, and [recovers](recover) the copy.
///
/// # Errors
/// When `source` is corrupt or `dir` cannot be written. `source` is never changed.
pub fn restore(
    source: &Path,
    dir: &Path,
    address: &str,
    scope: BackupScope,
) -> Result<Recovery, BackupError> {
    let source = BackupSource::open(source, scope)?;
    let staging = StagingDir::create(dir)?;
    source
        .for_each_file(|name, _, content| staging.add(name, content))
        .map_err(OpenError::io(dir))?;
    limit_history(staging.path(), scope)?;
    let recovery = recover(staging.path(), address)?;
    staging.commit()?;
    Ok(recovery)
}

/// Makes the stopped member in `dir` the only member of a new quorum, reachable at `address`. All of its entries become
/// committed, since the old quorum may have acknowledged any of them. An interrupted call can be repeated.
///
/// # Errors
/// When `dir` is in use, corrupt, a backup, or has no journal.
pub fn recover(dir: &Path, address: &str) -> Result<Recovery, BackupError> {
    reject_backup(dir)?;
    let missing = || OpenError::Missing(dir.into());
    let mut identity = Identity::load(dir)?.filter(|it| it.node != 0).ok_or_else(missing)?;
    let _lock = lock(dir)?;
    let reader = Reader::open(dir)?;
    reader.verify()?;
    if let Some(snapshot) = reader.newer_snapshots()?.first() {
        let what =
            "its installation was interrupted; start and stop the master once to complete it";
        return Err(OpenError::damaged(&snapshot.path, what).into());
    }
    let (tail, state) = Tail::open(dir, &RealDisk)?;
    let last = state.entries.map(|(_, last)| last).or(state.base()).ok_or_else(missing)?;
    identity.node = members(dir, &tail, &state)?.into_keys().fold(identity.node, u64::max) + 1;
    identity.incarnation = random_hex();
    let term = next_term(state.vote.map_or(0, |vote| vote.leader_id.term).max(last.term));
    let member = Member { address: address.into(), incarnation: identity.incarnation.clone() };
    let write = || -> Result<(), redb::Error> {
        let node = identity.node;
        let membership =
            RaftMembership::new(vec![BTreeSet::from([node])], BTreeMap::from([(node, member)]));
        let payload = EntryPayload::Membership(membership.map_err(io::Error::other)?);
        let log_id = log_id(term, last.index + 1);
        let entry = Entry::chain(&last.hash, &RaftEntry { log_id, payload });
        let vote =
            rmp_serde::to_vec_named(&Vote::new_committed(term, node)).map_err(io::Error::other)?;
        let transaction = tail.begin_write()?;
        transaction.open_table(ENTRIES)?.insert(entry.index, entry.encode().as_slice())?;
        let mut meta = transaction.open_table(META)?;
        meta.insert(key::VOTE, vote.as_slice())?;
        meta.insert(key::COMMITTED, encode_log_id(&log_id).as_slice())?;
        // Without an owner the tail is valid with either identity. The next write records the new one.
        meta.remove(key::MEMBER)?;
        drop(meta);
        Ok(transaction.commit()?)
    };
    write().map_err(OpenError::redb(tail.path()))?;
    lineage::save_recovery_term(dir, term).map_err(OpenError::io(dir))?;
    identity.save(dir)?;
    Reversion::clear(dir).map_err(OpenError::io(dir))?;
    lineage::clear_superseded(dir).map_err(OpenError::io(dir))?;
    Ok(Recovery { identity, last_index: last.index, term })
}

/// Chooses a term above every term of the lost history, which clients may have seen. Those terms are unknown, but
/// elections average less than one a second, so the clock outruns them, even if one backup is restored twice.
fn next_term(known: u64) -> u64 {
    let now = runtime::wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default();
    now.as_secs().saturating_sub(TERM_EPOCH).max(known + 1)
}

/// Marks the entries up to the newest snapshot as pruned in a copy that was made without them.
pub(super) fn limit_history(dir: &Path, scope: BackupScope) -> Result<(), OpenError> {
    if scope == BackupScope::Full {
        return Ok(());
    }
    let Some(newest) = snapshot::newest_good(dir).map_err(OpenError::io(dir))? else {
        return Ok(());
    };
    let (mark, (tail, _)) = (newest.header.mark, Tail::open(dir, &RealDisk)?);
    let write = || -> Result<(), redb::Error> {
        let transaction = tail.begin_write()?;
        transaction.open_table(ENTRIES)?.retain_in(..=mark.index, |_, _| false)?;
        transaction.open_table(META)?.insert(key::PURGED, mark.encode().as_slice())?;
        Ok(transaction.commit()?)
    };
    write().map_err(OpenError::redb(tail.path()))
}
