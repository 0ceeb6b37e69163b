//! Chooses the backups that expire.

use std::borrow::Cow;
use std::collections::BTreeSet;

use statemachine::Time;

use super::{Backup, Content, Policy, REPOSITORY, State};

pub(super) const DAY_MS: u64 = 86_400_000;
const HOUR_MS: u64 = 3_600_000;

impl Policy {
    /// Returns the time between verifications: a day, or less if backups expire sooner, and never less than the interval.
    pub fn verification_interval_ms(&self) -> u64 {
        DAY_MS.min(self.retention_ms).max(self.interval_ms)
    }

    /// Returns the time between comparisons of the catalog with the repository, and between the scheduled backups that
    /// stay for a day.
    pub fn comparison_interval_ms(&self) -> u64 {
        HOUR_MS.min(self.interval_ms)
    }

    /// Returns how long a backup stays, however many follow it.
    fn minimum_age_ms(&self, backup: &Backup) -> u64 {
        self.retention_ms.min(if backup.details.is_scheduled { HOUR_MS } else { DAY_MS })
    }
}

impl State {
    /// Returns whether the repository needs a verification.
    pub fn is_unverified(&self, now: Time) -> bool {
        let Some(period_ms) = self.policy.as_ref().map(|it| it.verification_interval_ms()) else {
            return false;
        };
        let has_ended = self.verified_at.0 / period_ms < now.0 / period_ms;
        (has_ended || self.failures.contains_key(REPOSITORY))
            && self.is_due(REPOSITORY, (None, None), now)
    }

    /// Lists the backups that further backups could have made expire by `now`, except for the newest of each subject.
    pub fn expirable(&self, now: Time) -> Vec<u64> {
        let Some(policy) = &self.policy else { return Vec::new() };
        let mut numbers = self.expired(now.after_ms(policy.retention_ms), |_| true);
        let is_old = |backup: &Backup| now.since_ms(backup.at) >= policy.minimum_age_ms(backup);
        numbers.retain(|number| self.catalog.get(number).is_some_and(|backup| is_old(backup)));
        numbers
    }

    /// Lists the backups beyond the policy. All of the last day stay, the last of each earlier day for the retention period,
    /// and the newest of everything that `exists`: the key of a volume or a blob. Scheduled backups that are more frequent
    /// than the policy's are thinned out after an hour.
    pub fn expired(&self, now: Time, exists: impl Fn(&str) -> bool) -> Vec<u64> {
        let Some(policy) = &self.policy else { return Vec::new() };
        let (mut newest, mut days, mut expired) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
        let mut periods = BTreeSet::new();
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
            let mut is_kept = age < policy.minimum_age_ms(backup) || self.is_read(backup);
            for (subject, exists) in subjects {
                is_kept |= age < DAY_MS.min(policy.retention_ms)
                    && periods
                        .insert((subject.clone(), backup.at.0 / policy.comparison_interval_ms()));
                is_kept |= newest.insert(subject.clone()) && exists;
                is_kept |=
                    days.insert((subject, backup.at.0 / DAY_MS)) && age < policy.retention_ms;
            }
            expired.extend((!is_kept).then_some(*number));
        }
        expired
    }
}
