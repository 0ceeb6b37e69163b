//! Chooses the backups that expire.

use std::borrow::Cow;
use std::collections::BTreeSet;

use statemachine::Time;

use super::{Content, State};

pub(super) const DAY_MS: u64 = 86_400_000;

impl State {
    /// Lists the backups that further backups could have made expire by `now`, except for the newest of each subject.
    pub fn expirable(&self, now: Time) -> Vec<u64> {
        let Some(policy) = &self.policy else { return Vec::new() };
        let mut numbers = self.expired(now.after_ms(policy.retention_ms), |_| true);
        let is_old = |at: Time| now.since_ms(at) >= DAY_MS.min(policy.retention_ms);
        numbers.retain(|number| self.catalog.get(number).is_some_and(|backup| is_old(backup.at)));
        numbers
    }

    /// Lists the backups beyond the policy. All of the last day stay, the last of each earlier day for the retention period,
    /// and the newest of everything that `exists`: the key of a volume or a blob.
    pub fn expired(&self, now: Time, exists: impl Fn(&str) -> bool) -> Vec<u64> {
        let Some(policy) = &self.policy else { return Vec::new() };
        let (mut newest, mut days, mut expired) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
        for (number, backup) in self.catalog.iter().rev() {
            let subjects: Vec<(Cow<'_, str>, bool)> = match &backup.content {
                Content::Volumes(volumes) => {
                    volumes.iter().map(|it| (it.key(), exists(&it.key()))).collect()
                }
                Content::Journal => vec![("/journal".into(), true)],
                Content::Keys => vec![("/keys".into(), true)],
                Content::Blob(key) => vec![(Cow::Borrowed(key), exists(key))],
            };
            let age = now.since_ms(backup.at);
            let mut is_kept = age < DAY_MS.min(policy.retention_ms) || self.is_read(backup);
            for (subject, exists) in subjects {
                is_kept |= newest.insert(subject.clone()) && exists;
                is_kept |=
                    days.insert((subject, backup.at.0 / DAY_MS)) && age < policy.retention_ms;
            }
            expired.extend((!is_kept).then_some(*number));
        }
        expired
    }
}
