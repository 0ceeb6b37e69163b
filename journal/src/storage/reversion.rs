//! The `reverted` file, which keeps a member that has lost acknowledged entries out of elections across restarts.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use super::identity::{with_checksum, without_checksum, write_durably};
use crate::types::error::OpenError;
use crate::types::raft::{LogId, log_id, term_of};

const FILE: &str = "reverted";

/// The record of a detected reversion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reversion {
    /// The term of the leader that revealed or confirmed it. The member may have voted in every term up to this one.
    pub(crate) term: u64,
    /// An upper bound of the entries that the member may have acknowledged.
    pub(crate) floor: LogId,
    /// Whether the other voters have confirmed that no lost vote can count in a later term.
    pub(crate) is_confirmed: bool,
}

impl Reversion {
    pub(crate) fn load(dir: &Path) -> Result<Option<Self>, OpenError> {
        let path = dir.join(FILE);
        let content = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(OpenError::io(&path))?,
        };
        let cause = "checksum mismatch. Replace this member with `mesolith quorum replace`";
        let parsed = Self::parse(&String::from_utf8_lossy(&content));
        parsed.map(Some).ok_or_else(|| OpenError::damaged(&path, cause))
    }

    fn parse(line: &str) -> Option<Self> {
        let mut fields = without_checksum(line)?.split(' ');
        let mut next = || fields.next()?.parse::<u64>().ok();
        Some(Self { term: next()?, floor: log_id(next()?, next()?), is_confirmed: next()? == 1 })
    }

    pub(crate) fn save(&self, dir: &Path) -> io::Result<()> {
        let Self { term, floor, is_confirmed } = self;
        let text = format!("{term} {} {} {}", term_of(floor), floor.index, u8::from(*is_confirmed));
        write_durably(&dir.join(FILE), with_checksum(&text).as_bytes())
    }

    pub(crate) fn clear(dir: &Path) -> io::Result<()> {
        let path = dir.join(FILE);
        match fs::remove_file(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| durable_file::sync_parent(&path)),
        }
    }
}
