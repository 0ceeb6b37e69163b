//! Names the principals behind the changes of roles. The state does not record them, so they come from the journal.

use std::collections::BTreeSet;

use history::explanation::Setting;
use history::workloads::{ItemChange, ItemKind};
use history::{Fact, Journal, Kind};
use statemachine::{Role, Time};

use crate::why_not::origins::Origins;

/// Adds `author` to each role whose weight or quota differs, if the journal retains the entry that set it. `index` is
/// the later of the two entries that are compared.
pub fn add_role_authors(journal: &Journal, index: u64, changes: &mut [ItemChange]) {
    let mut origins = Origins::new(journal, None, index, Time(0));
    for change in changes.iter_mut().filter(|it| it.kind == ItemKind::Cluster(Kind::Role)) {
        let found =
            changed_settings(change).into_iter().filter_map(|it| origins.find(&it)?.principal);
        let authors: BTreeSet<String> = found.map(|principal| principal.to_string()).collect();
        if authors.is_empty() {
            continue;
        }
        let author = Fact::Text(authors.into_iter().collect::<Vec<_>>().join(", "));
        for facts in change.before.iter_mut().chain(&mut change.after) {
            facts.0.push(("author".into(), author.clone()));
        }
    }
}

fn changed_settings(change: &ItemChange) -> Vec<Setting> {
    let Some(role) = change.name.get("role") else { return Vec::new() };
    let role = Role::from(role.to_string().as_str());
    let sides = || change.before.iter().chain(&change.after);
    let has_quota = sides().any(|it| it.get("guarantees").or(it.get("limits")).is_some());
    // An added or removed role lists its weight, even if that is the default.
    let has_weight = sides().filter_map(|it| it.get("weight")).any(|it| it.texts() != ["1"]);
    let settings = [(has_quota, Setting::Quota(role.clone())), (has_weight, Setting::Weight(role))];
    settings.into_iter().filter_map(|(is_changed, setting)| is_changed.then_some(setting)).collect()
}

#[cfg(test)]
mod tests {
    use history::testing::Tape;
    use statemachine::cluster::Weigh;

    use super::*;

    #[test]
    fn a_new_weight_names_its_author() {
        let mut tape = Tape::new();
        tape.step("Subscribe", |world| world.framework(&["eng"]));
        let before = tape.world.state.clone();
        let weigh = Weigh { weights: vec![("eng".into(), 2000)] };
        tape.step_by("ops", "Weigh", |world| _ = world.must(weigh));
        let changes = history::changes(&before, &tape.world.state).into_iter();
        let mut changes: Vec<_> = changes.map(ItemChange::from).collect();
        let dir = tape.written();
        let journal = Journal::open(dir.path()).expect("a journal");
        add_role_authors(&journal, journal.last().expect("entries"), &mut changes);
        let lines: Vec<_> = changes.iter().map(ToString::to_string).collect();
        assert!(lines.iter().any(|it| it == "~ role=eng  weight=1 → 2  author=ops"), "{lines:?}");
    }
}
