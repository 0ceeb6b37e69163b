//! Each tracked operation has a framework, and its agent lists it until it is confirmed.

use std::collections::BTreeSet;

use super::change::Change;
use super::{Violation, ensure};
use crate::types::changes::{changes, moved};
use crate::types::id::{OperationId, OperationKey};

const NAME: &str = "operations";

pub(super) fn check(change: &Change<'_>) -> Vec<Violation> {
    let (before, state) = (change.before, change.after);
    let mut violations = Vec::new();
    let mut keys: BTreeSet<&OperationKey> =
        changes(&before.operations, &state.operations).map(|it| it.key).collect();
    for framework in change.frameworks_gone() {
        let first = OperationKey { framework, operation: OperationId::from("") };
        let left = state.operations.range(first..).map(|(key, _)| key);
        keys.extend(left.take_while(|key| key.framework == framework));
    }
    for it in &change.agents {
        let [old, new] = [it.before, it.after].map(|it| it.map(|agent| &agent.operations));
        for key in moved(old, new) {
            let known = state.operations.contains_key(key);
            ensure(&mut violations, NAME, known || !new.is_some_and(|it| it.contains(key)), || {
                format!("agent {} lists operation {}, which does not exist", it.key, key.operation)
            });
            keys.insert(key);
        }
    }
    for key in keys {
        check_operation(change, key, &mut violations);
    }
    violations
}

fn check_operation(change: &Change<'_>, key: &OperationKey, violations: &mut Vec<Violation>) {
    let state = change.after;
    let lists = |agent| state.agents.get(&agent).is_some_and(|it| it.operations.contains(key));
    let name = || format!("operation {} of framework {}", key.operation, key.framework);
    let Some(tracked) = state.operations.get(key) else {
        let left = change.before.operations.get(key).is_some_and(|it| lists(it.agent));
        ensure(violations, NAME, !left, || format!("{} is gone, and its agent lists it", name()));
        return;
    };
    let filed = *key == tracked.key && state.frameworks.contains_key(&key.framework);
    ensure(violations, NAME, filed, || format!("{} has no framework", name()));
    ensure(violations, NAME, lists(tracked.agent) == tracked.finished_at.is_none(), || {
        format!("{} and agent {} disagree on whether it has finished", name(), tracked.agent)
    });
}
