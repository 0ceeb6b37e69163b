//! Prints the state of the backups.

use std::fmt;
use std::time::Duration;

use anyhow::ensure;
use backup::api::{Backup, Drill, Overview, Subject, Transfer, Unprotected};
use serde::Serialize;

use crate::table::{self, Row, or_dash};
use crate::verbs::details;
use crate::verbs::details::time_ms;

/// The number of ended transfers that are shown.
const ENDED_MAX: usize = 5;

pub(super) fn span(milliseconds: u64) -> String {
    humantime::format_duration(Duration::from_secs(milliseconds / 1000)).to_string()
}

fn state(subject: &Subject) -> String {
    match (&subject.progress, &subject.failure) {
        _ if subject.is_excluded => "opted out".into(),
        (Some(progress), None) if subject.is_overdue => format!("overdue: {progress}"),
        (Some(progress), _) => progress.clone(),
        (None, Some(cause)) => format!("failed: {cause}"),
        (None, None) if subject.is_overdue => "overdue".into(),
        (None, None) if subject.is_on_own_disk => "on its own disk".into(),
        (None, None) => if subject.last_ms.is_some() { "current" } else { "no backup yet" }.into(),
    }
}

impl Row for Subject {
    const HEADINGS: &'static [&'static str] = &["SUBJECT", "HOST", "LATEST", "STATE"];

    fn cells(&self) -> Vec<String> {
        let (host, last) =
            (self.host.clone().unwrap_or_default(), self.last_ms.map_or_default(time_ms));
        vec![self.name.clone(), or_dash(&host), or_dash(&last), state(self)]
    }
}

impl Row for Unprotected {
    const HEADINGS: &'static [&'static str] = &["UNPROTECTED", "MOUNT", "REASON"];

    fn cells(&self) -> Vec<String> {
        vec![self.workload.clone(), self.path.clone(), self.reason.clone()]
    }
}

impl Row for Backup {
    const HEADINGS: &'static [&'static str] = &["TIME", "SNAPSHOT", "SIZE", "VOLUMES"];

    fn cells(&self) -> Vec<String> {
        vec![
            time_ms(self.at_ms),
            self.snapshot.clone(),
            format!("{} MB", self.bytes.div_ceil(1 << 20)),
            self.volumes.join(" "),
        ]
    }
}

impl Row for Transfer {
    const HEADINGS: &'static [&'static str] =
        &["TRANSFER", "VOLUMES", "KIND", "TO", "PHASE", "DETAIL"];

    fn cells(&self) -> Vec<String> {
        let kind = match (self.backup_ms, self.kept_ms) {
            (Some(at), _) => format!("restore of {}", time_ms(at)),
            (None, Some(at)) => format!("copy of {}", time_ms(at)),
            (None, None) => "move".into(),
        };
        let [host, detail] =
            [&self.host, &self.detail].map(|it| or_dash(it.as_deref().unwrap_or_default()));
        vec![
            self.number.to_string(),
            self.volumes.join(" "),
            kind,
            host,
            self.phase.clone(),
            detail,
        ]
    }
}

#[derive(Serialize)]
#[serde(transparent)]
struct Report<'a>(&'a Overview);

impl fmt::Display for Report<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Overview {
            is_enabled,
            is_rehearsal,
            repository,
            interval_ms,
            retention_ms,
            subjects,
            transfers,
            drills,
            unprotected,
            is_append_only,
            is_append_only_unknown,
            is_pruned_externally,
            ..
        } = self.0;
        let schedule = match (is_enabled, is_rehearsal) {
            (true, _) => {
                format!("every {}, retained for {}", span(*interval_ms), span(*retention_ms))
            }
            (false, true) => "off, because this cluster is a rehearsal".into(),
            (false, false) => "off; see `mesolith backup enable --help`".into(),
        };
        let describe =
            |it: &Drill| format!("{}, {}", time_ms(it.at_ms), super::drills::describe(it));
        let passed = drills.iter().rfind(|it| it.failure.is_none()).map(describe);
        let drill =
            passed.unwrap_or_else(|| if *is_enabled { "none has passed yet" } else { "" }.into());
        let failed: Vec<_> =
            drills.iter().filter(|it| it.failure.is_some()).map(describe).collect();
        let storage = match (is_append_only, is_append_only_unknown, is_pruned_externally) {
            (false, false, _) => "",
            (true, _, false) => "append-only; the masters delete expired backups",
            (true, _, true) => "append-only; this cluster deletes no snapshot",
            (_, _, false) => "protection unknown; the masters delete expired backups",
            (_, _, true) => "protection unknown; this cluster deletes no snapshot",
        };
        details::fields(
            out,
            &[
                ("Backups", &schedule),
                ("Repository", repository.as_deref().unwrap_or_default()),
                ("Storage", storage),
                ("Last drill", &drill),
                ("Failed drills", &failed.join("; ")),
            ],
        )?;
        details::section(out, subjects)?;
        details::section(out, unprotected)?;
        let recent = transfers
            .iter()
            .enumerate()
            .filter(|(position, it)| it.is_active() || position + ENDED_MAX >= transfers.len());
        details::section(out, &recent.map(|it| it.1.clone()).collect::<Vec<_>>())
    }
}

pub(super) fn print(overview: &Overview, json: bool) -> anyhow::Result<()> {
    table::print_report(&Report(overview), json)?;
    ensure!(overview.subjects.iter().all(|it| !it.is_overdue), "a backup has failed or is overdue");
    ensure!(overview.drills.iter().all(|it| it.failure.is_none()), "a drill has failed");
    Ok(())
}
