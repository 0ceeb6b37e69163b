//! `mesolith backup drill`.

use std::collections::BTreeSet;

use anyhow::ensure;
use backup::api::{self, Drill, Overview, Selection, Subject};

use super::overview_of;
use crate::client::Leader;
use crate::say::say;
use crate::verbs::details::time_ms;

/// Describes the result of a drill.
pub(super) fn describe(Drill { volume, backup_ms, host, failure, .. }: &Drill) -> String {
    let backup = format!("the backup of {volume} from {}", time_ms(*backup_ms));
    match failure {
        None => format!("{host} extracted {backup}"),
        Some(cause) => format!("{host} cannot extract {backup}: {cause}"),
    }
}

/// Waits for a drill of each volume under a path that has a backup.
pub(super) async fn run(leader: &Leader, path: Option<String>) -> anyhow::Result<()> {
    let selection = Selection { path, ..Selection::default() };
    let since = leader.call(routes::REQUEST_DRILL.with(&selection)).await?.at_ms;
    let (mut shown, mut is_announced) = (BTreeSet::new(), false);
    let mut watch = leader.watch(overview_of(selection.path.as_deref()));
    loop {
        let Overview { subjects, mut drills, .. } = watch.next().await?;
        let is_saved = |it: &&Subject| {
            ![api::CLUSTER, api::VERIFICATION].contains(&it.name.as_str())
                && !it.is_excluded
                && it.last_ms.is_some()
                && it.host.is_some()
        };
        let saved: Vec<&Subject> = subjects.iter().filter(is_saved).collect();
        ensure!(!saved.is_empty(), "no existing volume has a backup; see `mesolith backup status`");
        if !std::mem::replace(&mut is_announced, true) {
            say(&format!(
                "extracting the backups of {} volume(s); this continues after Ctrl-C",
                saved.len()
            ));
        }
        drills.retain(|it| it.at_ms >= since);
        drills
            .iter()
            .filter(|it| shown.insert(it.volume.clone()))
            .for_each(|it| say(&describe(it)));
        if saved.iter().all(|it| shown.contains(&it.name)) {
            ensure!(drills.iter().all(|it| it.failure.is_none()), "a backup cannot be extracted");
            return Ok(());
        }
    }
}
