//! Copies a master's disk, and later boots the master from the copy.
//!
//! Raft guarantees nothing if the master votes, or meets a deposed leader, before the reversion is detected. The fault
//! excludes those two cases. From the detection on, the product alone has to keep the committed entries.

use std::fs;
use std::path::{Path, PathBuf};

use journal::Status;
use journal::testing::files;

use super::{Node, Quorum};
use crate::environment::Environment;
use crate::executor::lock;
use crate::sim_event::{Endpoint, SimEvent};

const BOOT_MS: u64 = 300;

/// The one reversion in progress.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reversion {
    id: Node,
    stage: Stage,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// The copy was taken in `term`, and replaces the disk at `due`.
    Copied { term: u64, due: u64 },
    /// The master runs on the copy. The lost disk ended at `last_index`.
    Booted { last_index: u64 },
}

impl Reversion {
    pub(super) fn has_lost_data(self) -> bool {
        matches!(self.stage, Stage::Booted { .. })
    }
}

impl Quorum {
    /// Copies the disk of a running voter, which boots from the copy `after_ms` later or as soon as that is survivable.
    pub fn copy_disk(&mut self, id: Node, after_ms: u64, env: &mut Environment) {
        let has_peers =
            |status: &Status| status.members.iter().filter(|member| member.voter).count() >= 3;
        let Some(Status { term, .. }) = self.status(id).filter(has_peers) else { return };
        if self.reversion.is_none() && self.is_redundant() {
            copy_directory(&self.dir(id), &self.dir(id).with_extension("copy"));
            env.note(format_args!("the disk of master {id} is copied"));
            self.reversion =
                Some(Reversion { id, stage: Stage::Copied { term, due: env.now + after_ms } });
        }
    }

    /// Advances the reversion.
    pub fn tick_reversion(&mut self, env: &mut Environment) {
        let Some(Reversion { id, stage }) = self.reversion else { return };
        if !env.masters.contains(&id) {
            return self.end_reversion();
        }
        let Some(status) = self.status(id) else { return };
        match stage {
            Stage::Copied { term, due } => {
                let knows_term = |voter: &Node| {
                    self.status(*voter).is_some_and(|other| other.term >= status.term)
                };
                let keeps_votes = term == status.term || self.voters.iter().all(knows_term);
                if due <= env.now && !env.healed && self.is_redundant() && keeps_votes {
                    self.boot_from_copy(id, env);
                    self.reversion = Some(Reversion {
                        id,
                        stage: Stage::Booted { last_index: status.last_index },
                    });
                }
            }
            Stage::Booted { .. } if self.dir(id).join("reverted").exists() => {
                if lock(&self.network).undetected.take().is_some() {
                    env.note(format_args!("master {id} has detected its reversion"));
                }
            }
            Stage::Booted { last_index } => {
                let leader = self.leader().and_then(|leader| self.status(leader.id));
                if leader.is_some_and(|leader| status.applied >= last_index.min(leader.last_index))
                {
                    env.note(format_args!("master {id} is rebuilt"));
                    self.end_reversion();
                }
            }
        }
    }

    fn boot_from_copy(&mut self, id: Node, env: &mut Environment) {
        let dir = self.dir(id);
        let master = &mut self.masters[usize::from(id)];
        master.crash(env);
        env.after(BOOT_MS, SimEvent::Start(Endpoint::Master(id)));
        fs::remove_dir_all(&dir).expect("a deleted directory");
        fs::rename(dir.with_extension("copy"), &dir).expect("a renamed directory");
        lock(&self.network).undetected = Some(id);
        env.note(format_args!("the disk of master {id} is reverted"));
    }

    fn end_reversion(&mut self) {
        self.reversion = None;
        lock(&self.network).undetected = None;
    }

    fn status(&self, id: Node) -> Option<Status> {
        let status = self.masters[usize::from(id)].services.as_ref()?.journal.status();
        (status.term > 0).then_some(status)
    }

    fn dir(&self, id: Node) -> PathBuf {
        self.masters[usize::from(id)].process.config.dir.clone()
    }
}

/// Copies a journal at one instant.
pub(super) fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir(to).expect("a new directory");
    for file in files(from, "") {
        fs::copy(&file, to.join(file.file_name().unwrap_or_default())).expect("a copy");
    }
}
