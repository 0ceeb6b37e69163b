//! Merges repetitions, so that a night's crash loop is one incident.

use std::collections::{BTreeMap, BTreeSet};

use event_log::incidents::Incident;
use history::notes::Category;
use platform_state::conditions::Code;
use scheduler_core::model::Uuid;

use super::describe::Draft;

/// A repetition after a longer pause is another incident.
const PAUSE_MS_MAX: u64 = 3_600_000;
/// A repetition after a longer pause can have another cause, unless the pauses only grow as those of a crash loop do.
const SERIES_PAUSE_MS_MAX: u64 = 60_000;
const SERIES_GROWTH_MAX: u64 = 3;
/// Each series of these is an incident of its own, because it has its own cause or consequences.
const LINKED: [Code; 4] = [Code::DISCONNECTED, Code::UNREACHABLE, Code::LOST, Code::EVACUATED];
/// Pairs of a code, and the code that replaces it if that follows within [`ESCALATION_MS`].
const ESCALATIONS: [(Code, Code); 2] =
    [(Code::HEALTH_CHECK, Code::UNHEALTHY), (Code::DISCONNECTED, Code::UNREACHABLE)];
const ESCALATION_MS: u64 = 15 * 60_000;

#[derive(Default)]
pub(super) struct Merger {
    drafts: Vec<Draft>,
    /// The positions of the drafts that differ at most in their version.
    alike: BTreeMap<String, Vec<usize>>,
    /// The instances that each draft has counted.
    counted: BTreeSet<(usize, Uuid)>,
}

/// Returns what the repetitions of an incident share. The amounts and addresses in a cause vary.
fn key(draft: &Draft) -> String {
    let Incident { kind, name, summary, cause, principal, origin, reason, evidence, .. } =
        &draft.incident;
    let cause =
        cause.as_ref().map(|it| it.replace(|it: char| it.is_ascii_hexdigit() || it == '.', ""));
    let agent = draft.agent.filter(|_| draft.incident.is_any(&LINKED));
    let index = (draft.category == Category::Change && kind != "sign-in").then_some(draft.index);
    format!(
        "{:?}",
        (
            kind,
            name,
            summary,
            cause,
            principal,
            origin,
            reason,
            evidence,
            agent,
            index,
            draft.evacuation,
            &draft.incident.clues.claimant
        )
    )
}

impl Merger {
    /// Adds the next occurrence.
    pub(super) fn add(&mut self, mut new: Draft) {
        let alike = self.alike.entry(key(&new)).or_default();
        let pause_max =
            if new.incident.is_any(&LINKED) { SERIES_PAUSE_MS_MAX } else { PAUSE_MS_MAX };
        alike.retain(|it| {
            new.incident.first.saturating_sub(self.drafts[*it].incident.last) <= pause_max
        });
        let same = alike.iter().copied().find(|it| self.drafts[*it].version == new.version);
        let position = same.unwrap_or(self.drafts.len());
        if new.instance.is_some_and(|it| !self.counted.insert((position, it))) {
            return;
        }
        if let Some(known) = self.drafts.get_mut(position) {
            let (first, count) =
                (known.incident.first, known.incident.count.saturating_add(new.incident.count));
            let pause = new.incident.first.saturating_sub(known.incident.last);
            let is_series = pause <= SERIES_PAUSE_MS_MAX.max(SERIES_GROWTH_MAX * known.pause_ms);
            new.incident.clues.onset =
                Some(if is_series { &known.incident } else { &new.incident }.onset());
            known.pause_ms = pause;
            (known.incident, known.agent) = (Incident { count, first, ..new.incident }, new.agent);
        } else {
            alike.push(position);
            self.drafts.push(new);
        }
    }

    /// Returns the failures and the actions, each in the order of the latest occurrence.
    pub(super) fn finish(mut self) -> (Vec<Draft>, Vec<Draft>) {
        for (mild, severe) in ESCALATIONS {
            let mut periods = BTreeMap::<String, Vec<_>>::new();
            for it in self.drafts.iter().map(|it| &it.incident).filter(|it| it.is_any(&[severe])) {
                periods
                    .entry(it.name.clone())
                    .or_default()
                    .push(it.first.saturating_sub(ESCALATION_MS)..=it.last);
            }
            self.drafts.retain(|Draft { incident, .. }| {
                !incident.is_any(&[mild])
                    || !periods
                        .get(&incident.name)
                        .into_iter()
                        .flatten()
                        .any(|it| it.contains(&incident.first))
            });
        }
        self.drafts.sort_by_key(|it| it.incident.index);
        self.drafts.into_iter().partition(|it| it.category == Category::Failure)
    }
}
