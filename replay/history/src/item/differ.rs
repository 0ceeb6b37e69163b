//! Lists a state's items and compares two states.

use std::collections::{BTreeMap, BTreeSet};

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use statemachine::agent::Agent;
use statemachine::{Role, State};

use super::view::View;
use super::{Change, Item, Kind};
use crate::facts::Facts;

/// Lists every item of a state, by kind.
pub fn rows(state: &State) -> BTreeMap<Kind, Vec<Facts>> {
    let nothing = State::default();
    let mut rows: BTreeMap<Kind, Vec<Facts>> = BTreeMap::new();
    for (item, _, facts) in compared(&nothing, state) {
        rows.entry(item.kind()).or_default().extend(facts);
    }
    rows
}

/// Lists the differences between two states, by kind. Pruning a completed item is not a change.
pub fn changes(before: &State, after: &State) -> Vec<Change> {
    let compared = compared(before, after).into_iter();
    compared
        .filter_map(|(item, before, after)| {
            Change::between(item.kind(), before.as_ref(), after.as_ref())
        })
        .collect()
}

/// Returns the items that may differ, with their facts in both states.
fn compared(before: &State, after: &State) -> Vec<(Item, Option<Facts>, Option<Facts>)> {
    let mut items = BTreeSet::from([Item::Cluster]);
    for task in changed(&before.tasks, &after.tasks) {
        let sides = [before, after].map(|state| state.tasks.get(&task));
        items.extend(sides.into_iter().flatten().map(|task| Item::Agent(task.agent)));
        items.insert(Item::Framework(task.framework));
        items.insert(Item::Task(task));
    }
    items.extend(changed(&before.executors, &after.executors).map(Item::Executor));
    items.extend(changed(&before.offers, &after.offers).map(Item::Offer));
    items.extend(changed(&before.operations, &after.operations).map(Item::Operation));
    items.extend(changed(&before.gone_agents, &after.gone_agents).map(Item::Agent));
    let machines = changed(&before.maintenance.machines, &after.maintenance.machines);
    items.extend(machines.map(Item::Machine));
    for id in changed(&before.agents, &after.agents) {
        items.insert(Item::Agent(id));
        let sides = [before, after].into_iter().filter_map(|state| state.agents.get(&id));
        items.extend(sides.flat_map(|agent| reserved(agent)));
    }
    items.extend(changed_roles(before, after).into_iter().map(Item::Role));
    items.extend(changed(&before.frameworks, &after.frameworks).map(Item::Framework));
    if before.completed_frameworks != after.completed_frameworks {
        let completed = [before, after].into_iter().flat_map(|state| &state.completed_frameworks);
        items.extend(completed.map(|it| Item::Framework(it.framework.id)));
    }
    let frameworks = items
        .iter()
        .filter_map(|item| if let Item::Framework(id) = item { Some(*id) } else { None });
    let frameworks = frameworks.collect();
    let views = [before, after].map(|state| View::new(state, &frameworks));
    items.extend(views.iter().flat_map(View::ended).cloned().map(Item::Task));
    let [before, after] = views;
    let both = |item: Item| {
        let (before, after) = (before.facts(&item), after.facts(&item));
        (item, before, after)
    };
    items.into_iter().map(both).collect()
}

/// Returns the keys whose values differ. Subtrees that the maps share are skipped.
fn changed<K: Ord + Clone, V: PartialEq>(
    before: &OrdMap<K, V>,
    after: &OrdMap<K, V>,
) -> impl Iterator<Item = K> {
    before.diff(after).map(|item| match item {
        DiffItem::Add(key, _)
        | DiffItem::Update { new: (key, _), .. }
        | DiffItem::Remove(key, _) => key.clone(),
    })
}

/// Lists the reservations and volumes of an agent.
fn reserved(agent: &Agent) -> impl Iterator<Item = Item> {
    agent.total.iter().filter_map(|resource| match resource.volume_id() {
        Some((role, id)) => Some(Item::Volume(role.clone(), id.clone(), agent.id)),
        None => Some(Item::Reservation(resource.role()?.clone(), agent.id)),
    })
}

fn changed_roles(before: &State, after: &State) -> BTreeSet<Role> {
    let mut roles: BTreeSet<Role> = changed(&before.weights, &after.weights).collect();
    roles.extend(changed(&before.quotas, &after.quotas));
    roles.extend(changed(&before.book.reserved, &after.book.reserved));
    for framework in changed(&before.frameworks, &after.frameworks) {
        let sides = [before, after].into_iter().filter_map(|it| it.frameworks.get(&framework));
        roles.extend(sides.flat_map(|it| it.description.roles.iter().cloned()));
    }
    let held: BTreeMap<_, _> = before.book.held.by_role().collect();
    let now: BTreeMap<_, _> = after.book.held.by_role().collect();
    let others = held.iter().filter(|(role, held)| now.get(*role) != Some(held));
    roles.extend(others.map(|(role, _)| (*role).clone()));
    roles.extend(now.keys().filter(|role| !held.contains_key(*role)).map(|role| (*role).clone()));
    roles
}

#[cfg(test)]
mod tests {
    use statemachine::testing::World;
    use statemachine::{Batch, TaskState};

    use super::*;
    use crate::testing::story;

    fn text(before: &State, after: &State) -> Vec<String> {
        changes(before, after).iter().map(|change| format!("{:?} {change}", change.kind)).collect()
    }

    #[test]
    fn diff_does_not_depend_on_structural_sharing() {
        let copy = |state: &State| State::decode(&state.encode()).expect("a state");
        let mut states = vec![State::default()];
        for batch in story() {
            let mut state = states[states.len() - 1].clone();
            Batch::apply(&batch, &mut state);
            states.push(state);
        }
        for (at, before) in states.iter().enumerate() {
            assert_eq!(text(before, &copy(before)), [""; 0]);
            for after in &states[at..] {
                assert_eq!(text(&copy(before), &copy(after)), text(before, after));
            }
        }
    }

    #[test]
    fn diff_covers_a_task_from_launch_to_completion() {
        let mut world = World::new();
        let framework = world.framework(&["a"]);
        world.agent("cpus:4;mem:64");
        let diff = |world: &mut World, act: &dyn Fn(&mut World)| {
            let before = world.state.clone();
            act(world);
            let mut diff = text(&before, &world.state);
            diff.retain(|change| change.starts_with("Task"));
            diff
        };
        let launched = diff(&mut world, &|world| {
            world.launch(framework, "t", "cpus:1");
        });
        let expected = "Task + task_id=t framework_id=c-0000  state=TASK_STAGING  agent_id=c-S0  role=a  \
                        resources=cpus:1  launched=1970-01-01T00:16:40.000Z";
        assert_eq!(launched, [expected]);
        let ended = diff(&mut world, &|world| {
            world.update(framework, "t", TaskState::Finished, 1).expect("a valid update");
        });
        let expected = "Task ~ task_id=t framework_id=c-0000  state=TASK_STAGING → TASK_FINISHED  \
                        unacknowledged=none → TASK_FINISHED  message=none → reported  \
                        ended=none → 1970-01-01T00:16:40.000Z";
        assert_eq!(ended, [expected]);
        let acknowledged = diff(&mut world, &|world| {
            world.pass_ms(1000);
            world.acknowledge(framework, "t", 1);
        });
        let expected = "Task ~ task_id=t framework_id=c-0000  unacknowledged=TASK_FINISHED → none";
        assert_eq!(acknowledged, [expected]);
        let completed = diff(&mut world, &|world| {
            world.must(statemachine::framework::Teardown { framework });
        });
        assert_eq!(completed, [""; 0], "the task was already completed");
    }

    #[test]
    fn items_of_a_kind_have_the_same_fields() {
        let mut world = World::new();
        let first = world.framework(&["a", "b"]);
        world.framework(&["c"]);
        let agents = ["cpus:4;mem:64;cpus(a):2", "cpus:2;mem:64"].map(|text| world.agent(text));
        world.launch(first, "t", "cpus:1");
        world.must(statemachine::framework::Teardown { framework: first });
        world.must(statemachine::agent::MarkGone { agent: agents[1] });
        for (kind, rows) in rows(&world.state) {
            let names =
                |facts: &Facts| facts.0.iter().map(|fact| fact.0.clone()).collect::<Vec<_>>();
            assert!(rows.iter().all(|row| names(row) == names(&rows[0])), "{kind:?}: {rows:#?}");
            assert!(rows.iter().all(|row| row.0.len() >= kind.name_facts()), "{kind:?}");
        }
    }
}
