//! Backs up the journal, the keys and the pushed images from the leader, and verifies and prunes the repositories.

use std::collections::BTreeSet;
use std::io::{self, BufWriter, Write};
use std::sync::Arc;

use backup::api::Keys;
use backup::restic::{self, JOURNAL, KEYS, Repository};
use journal::BackupScope;
use platform_state::backups::{Backup, CLUSTER, Command, Content, Failure, Phase, REPOSITORY};
use scheduler_core::volumes::units::{Part, units};
use statemachine::Time;
use tokio::runtime::Handle;
use tokio::task::{JoinHandle, spawn_blocking};

use super::round::Round;
use super::settings::{self, Repositories};
use crate::leader::Caller;
use crate::quorum::leadership::LeaderStatus;
use crate::service::builtin::decide_together;
use crate::service::images::wanted;
use crate::service::master::Master;
use crate::service::nodes::authority;

/// Each verification reads one of this many parts of the content.
const VERIFIED_PARTS: u64 = 7;
/// How long the cluster's backup waits for those of volumes.
const DELAY_MAX_MS: u64 = 600_000;

/// The running backup of the cluster, or the maintenance. It ends by itself with the leadership.
#[derive(Default)]
pub(super) struct Task {
    running: Option<(&'static str, JoinHandle<()>)>,
    /// Since when the cluster's backup has been waiting.
    due_since: Option<Time>,
    /// The last number in the catalog when this leader last began to back up the cluster.
    covered: Option<u64>,
}

impl Task {
    pub(super) fn is_maintaining(&self) -> bool {
        self.running.as_ref().is_some_and(|it| it.0 == REPOSITORY)
    }

    pub(super) fn advance(&mut self, round: &mut Round<'_>, term: u64, are_volumes_done: bool) {
        // This round's state may lack the result of a task that has just ended.
        if self.running.take_if(|it| it.1.is_finished()).is_some() {
            return round.master.feed.assignments_due.notify_one();
        }
        let state = round.state;
        // Only the journal tells which snapshot has which volume.
        let journal = state.catalog.iter().rev().find(|(_, it)| it.content == Content::Journal);
        let (last, covered) = (journal.map(|it| it.1.at), self.covered.or(journal.map(|it| *it.0)));
        let newest = state.catalog.iter().rev().find(|(_, it)| !it.volumes().is_empty());
        let is_behind = newest
            .filter(|(number, it)| Some(**number) > covered || Some(it.at) > last)
            .map(|(_, it)| Time(it.at.0.max(last.map_or(0, |it| it.0)) + 1));
        // A restore must not bring back a CA whose key a removed master has.
        let rotated = round.snapshot.machines.scheduler.platform.nodes.installed_at();
        let rotated = rotated.filter(|it| *it <= round.now);
        let requested = state.requests.get("").copied().max(is_behind).max(rotated);
        let subject = if state.is_due(CLUSTER, (last, requested), round.now) {
            Some(CLUSTER)
        } else {
            let is_due = state.is_due(REPOSITORY, (Some(state.verified_at), None), round.now);
            (is_due && last.is_some() && state.running().next().is_none()).then_some(REPOSITORY)
        };
        let subject = subject.filter(|_| self.running.is_none());
        self.due_since = (subject == Some(CLUSTER)).then_some(self.due_since.unwrap_or(round.now));
        let is_late = self.due_since.is_some_and(|it| round.now.since_ms(it) > DELAY_MAX_MS);
        // Restored masters could not tell whether an installation has completed.
        let is_installing = state.running().any(
            |it| matches!(it.phase, Phase::Installing(target) if round.connected(target).is_some()),
        );
        if let Some(subject) = subject.filter(|_| are_volumes_done && !is_installing || is_late) {
            if subject == CLUSTER {
                self.covered = state.catalog.get_max().map(|it| it.0);
            }
            let job = Job { master: round.master.clone(), term, at: round.now };
            self.running = Some((subject, spawn_blocking(move || job.run(subject))));
        }
        let running = self.running.as_ref().map(|it| (it.0.to_owned(), "running".to_owned()));
        round.progress.extend(running);
    }
}

struct Job {
    master: Arc<Master>,
    term: u64,
    at: Time,
}

impl Job {
    fn run(&self, subject: &str) {
        let repositories = settings::repositories(
            &self.master,
            &self.master.committed.machines().scheduler.platform.backups,
        );
        let result = repositories.map_err(io::Error::other).and_then(|it| {
            it.cluster.open()?;
            if subject == CLUSTER { self.back_up(&it.cluster) } else { self.maintain(&it) }
        });
        if let Err(error) = result {
            // The next leader tries again.
            let _ = self.commit([self.failure(subject, &error)]);
        }
        self.master.feed.assignments_due.notify_one();
    }

    /// Fails once the leadership has ended, or the settings have changed.
    fn watch(&self) -> impl FnMut() -> io::Result<()> {
        let policy = || {
            self.master
                .committed
                .machines()
                .scheduler
                .platform
                .backups
                .policy
                .as_ref()
                .map(|it| it.repository.clone())
        };
        let before = policy();
        move || {
            let is_current = self.master.leadership.now() == LeaderStatus::Leading(self.term)
                && policy() == before;
            is_current
                .then_some(())
                .ok_or_else(|| io::Error::other("the leader or the repository has changed"))
        }
    }

    fn commit(&self, commands: impl IntoIterator<Item = Command>) -> io::Result<()> {
        let commands = commands.into_iter().map(Into::into).collect();
        let deciding = decide_together(&self.master, self.term, Caller::default(), commands);
        let decided = Handle::current().block_on(deciding);
        decided.map_err(|_| io::Error::other("the leader has changed"))?.map_err(io::Error::other)
    }

    fn success(&self, snapshot: restic::Snapshot, content: Content) -> Command {
        let backup = Arc::new(Backup {
            at: self.at,
            snapshot: snapshot.id.into(),
            bytes: snapshot.bytes,
            content,
        });
        Command::RecordBackup { backup }
    }

    fn failure(&self, subject: &str, error: &io::Error) -> Command {
        tracing::warn!(subject, %error, "a backup or its verification has failed");
        let failure = Failure { at: self.at, cause: error.to_string().into() };
        Command::RecordBackupFailure { subjects: vec![subject.into()], failure }
    }

    fn back_up(&self, repository: &Repository) -> io::Result<()> {
        let (master, watch) = (&self.master, &mut self.watch());
        let saved = super::images::saved(master);
        // An image that no host can supply does not hold back the journal.
        let mut images = Ok(());
        for key in wanted(master).into_iter().filter(|it| !saved.contains_key(&it.to_string())) {
            let stored = super::images::store(master, repository, &key, watch);
            let content = Content::Blob(key.to_string().into());
            images = images.and(stored.and_then(|it| self.commit([self.success(it, content)])));
        }
        // The keys are read after the journal and stored before it, so the latest keys open every journal.
        let open = || {
            Handle::current()
                .block_on(master.journal.backup(BackupScope::Full))
                .map_err(io::Error::other)
        };
        let mut source = Some(open()?);
        let authority = authority::for_backup(master)?.map(serde_json::to_value).transpose()?;
        let keys = Keys { keyring: master.keyring.export(&BTreeSet::new()).to_string(), authority };
        let keys =
            repository.backup_stream(KEYS, watch, |it| Ok(serde_json::to_writer(it, &keys)?))?;
        let journal = repository.backup_stream(JOURNAL, watch, |it: &mut dyn Write| {
            source.take().map_or_else(open, Ok)?.write_to(BufWriter::with_capacity(1 << 20, it))
        })?;
        watch()?;
        // Only what is in the catalog expires, so the journal is recorded beside a failure too.
        let stored = [self.success(keys, Content::Keys), self.success(journal, Content::Journal)];
        self.commit(images.err().map(|it| self.failure(CLUSTER, &it)).into_iter().chain(stored))
    }

    /// Nothing expires unless both repositories are intact.
    fn maintain(&self, Repositories { cluster, volumes }: &Repositories) -> io::Result<()> {
        let watch = &mut self.watch();
        let interval_ms = self
            .master
            .committed
            .machines()
            .scheduler
            .platform
            .backups
            .policy
            .as_ref()
            .map_or(1, |it| it.interval_ms);
        // A part that is corrupt is read again until it is repaired.
        let verified_at = self.master.committed.machines().scheduler.platform.backups.verified_at;
        let part = (verified_at.0 / interval_ms, VERIFIED_PARTS);
        [cluster, volumes].into_iter().try_for_each(|it| it.verify(part, watch))?;
        let machines = self.master.committed.machines();
        let (state, units) = (
            &machines.scheduler.platform.backups,
            units(&machines.scheduler, &machines.cluster.state),
        );
        let parts: Vec<&Part> = units.iter().flat_map(|it| &it.parts).collect();
        let mut existing: BTreeSet<String> =
            wanted(&self.master).iter().map(ToString::to_string).collect();
        existing.extend(parts.iter().flat_map(|it| it.volumes()).map(|it| it.key().into_owned()));
        // A volume whose host is lost needs its backup most.
        let lost: BTreeSet<&[u8]> =
            parts.iter().filter(|it| it.agent.is_none()).map(|it| &*it.labels).collect();
        existing.extend(
            state
                .catalog
                .values()
                .flat_map(|it| it.volumes())
                .filter(|it| lost.contains(it.labels()))
                .map(|it| it.key().into_owned()),
        );
        let expired = if state.running().next().is_some() {
            Vec::new()
        } else {
            state.expired(self.at, |it| existing.contains(it))
        };
        for (repository, has_volumes) in [(volumes, true), (cluster, false)] {
            let own = expired
                .iter()
                .filter_map(|it| state.catalog.get(it))
                .filter(|it| it.volumes().is_empty() != has_volumes);
            repository.forget(&own.map(|it| &*it.snapshot).collect::<Vec<_>>(), watch)?;
        }
        self.commit([Command::RecordVerification { at: self.at, expired }])
    }
}
