//! `LAUNCH_GROUP`: validates a task group, then launches all of its tasks or none.

use std::collections::BTreeSet;

use super::accept::AcceptContext;
use super::launch::{check_task, check_unmixed, new_executor, reject_task};
use crate::commands::draft::Draft;
use crate::commands::task::spec::{Fault, GroupSpec, TaskSpec};
use crate::events::task::launch::{GroupLaunched, Grouped};
use crate::model::state::State;
use crate::model::task::NewExecutor;
use crate::types::resources::Resources;
use crate::types::status::Reason;

/// Launches a group, or rejects all of its tasks with the same reason. An empty group is ignored.
pub(super) fn launch_group(draft: &mut Draft<'_>, accepted: &mut AcceptContext, group: &GroupSpec) {
    if group.tasks.is_empty() {
        return;
    }
    let unauthorized = match &group.fault {
        Some(Fault::Unauthorized(fault)) => Some(fault.to_string()),
        _ => group.tasks.iter().find_map(|task| match &task.fault {
            Some(Fault::Unauthorized(fault)) => Some(format!("Task '{}': {fault}", task.id)),
            _ => None,
        }),
    };
    let checked = match unauthorized {
        Some(fault) => Err((Reason::TASK_GROUP_UNAUTHORIZED, fault)),
        None => check(draft.state(), accepted, group)
            .map_err(|fault| (Reason::TASK_GROUP_INVALID, fault)),
    };
    match checked {
        Ok((needed, executor)) => start(draft, accepted, group, (&needed, executor)),
        Err((reason, fault)) => {
            for task in &group.tasks {
                reject_task(draft, accepted, task, (reason, &fault));
            }
        }
    }
}

/// Validates a group. Returns the resources that it needs, and the executor if the group starts it.
fn check(
    state: &State,
    accepted: &AcceptContext,
    group: &GroupSpec,
) -> Result<(Resources, Option<NewExecutor>), String> {
    if let Some(Fault::Id(fault)) = &group.fault {
        return Err(fault.to_string());
    }
    let mut ids = BTreeSet::new();
    for task in &group.tasks {
        let unique = if ids.insert(&task.id) {
            Ok(())
        } else {
            // Mesos aborts in this case.
            Err(format!("Task has duplicate ID: {}", task.id))
        };
        unique
            .and_then(|()| check_task(state, accepted, task))
            .map_err(|fault| format!("Task '{}' is invalid: {fault}", task.id))?;
    }
    if let Some(Fault::Shape(fault) | Fault::Agent(fault)) = &group.fault {
        return Err(fault.to_string());
    }
    let users = group.tasks.iter().map(|task| &task.resources);
    check_unmixed("Task group", users.chain([&group.executor.resources]))?;
    let executor = new_executor(state, accepted, Some(&group.executor))?;
    let needed = needed(group, executor.as_ref());
    if !accepted.holds(&needed) {
        return Err(format!(
            "Total resources {} required by task group and its executor are more than available {}",
            needed.in_brief(),
            accepted.available.rest.in_brief()
        ));
    }
    Ok((needed, executor))
}

fn needed(group: &GroupSpec, executor: Option<&NewExecutor>) -> Resources {
    let mut needed = Resources::default();
    for task in &group.tasks {
        needed.add_all(&task.resources);
    }
    if let Some(executor) = executor {
        needed.add_all(&executor.resources);
    }
    needed
}

fn start(
    draft: &mut Draft<'_>,
    accepted: &mut AcceptContext,
    group: &GroupSpec,
    (needed, new_executor): (&Resources, Option<NewExecutor>),
) {
    accepted.spend(needed);
    let grouped = |task: &TaskSpec| Grouped {
        id: task.id.clone(),
        resources: task.resources.clone(),
        payload: task.payload.clone(),
    };
    draft.record(GroupLaunched {
        framework: accepted.framework,
        agent: accepted.available.agent,
        role: accepted.role.clone(),
        executor: group.executor.id.clone(),
        new_executor,
        tasks: group.tasks.iter().map(grouped).collect(),
        offer: Some(accepted.offer),
    });
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::offer::Operation;
    use crate::task::ExecutorSpec;
    use crate::testing::{World, command_task, resources};
    use crate::{AgentId, Directive, Effect, FrameworkId, FrameworkMessage, TaskId, TaskState};

    fn world() -> (World, FrameworkId) {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["*"]);
        (world, framework)
    }

    fn group(ids: &[&str]) -> GroupSpec {
        let task = |id: &&str| command_task(id, AgentId(0), "cpus:1;mem:64");
        let executor = ExecutorSpec {
            id: "pod".into(),
            resources: resources("cpus:0.1;mem:32"),
            payload: Bytes::from_static(b"executor info"),
        };
        GroupSpec { executor, tasks: ids.iter().map(task).collect(), fault: None }
    }

    fn launch(world: &mut World, framework: FrameworkId, groups: Vec<GroupSpec>) {
        world.allocate();
        world.sent();
        let offers = world.offers(framework);
        let operations = groups.into_iter().map(Operation::LaunchGroup).collect();
        world.accept(framework, &offers[..1], operations);
    }

    /// Returns the task ids of each group sent to the agent, and whether it starts its executor.
    fn directed(world: &mut World) -> Vec<(Vec<TaskId>, bool)> {
        let directive = |effect| match effect {
            Effect::Agent { directive: Directive::LaunchGroup(tasks, executor), .. } => {
                let starts = tasks.iter().all(|task| task.starts(executor.as_deref()));
                Some((tasks.iter().map(|task| task.key.task.clone()).collect(), starts))
            }
            Effect::Agent { directive: Directive::Launch(..), .. } => panic!("a task alone"),
            _ => None,
        };
        world.sent().into_iter().filter_map(directive).collect()
    }

    /// Checks that every task is rejected with the same message and that no resources are used.
    fn check_rejected(group: GroupSpec, expected_text: &str) {
        check_rejected_for(Reason::TASK_GROUP_INVALID, group, expected_text);
    }

    fn check_rejected_for(reason: Reason, group: GroupSpec, expected_text: &str) {
        let (mut world, framework) = world();
        let count = group.tasks.len();
        launch(&mut world, framework, vec![group]);
        let received = world.received(framework);
        assert_eq!(received.len(), count, "{received:?}");
        for message in received {
            let FrameworkMessage::Updated(update) = message else { panic!("{message:?}") };
            let status = &update.status;
            let actual = (status.state, status.reason);
            assert_eq!(actual, (TaskState::Error, Some(reason)));
            let message = status.message.as_deref().unwrap_or_default();
            assert!(message.contains(expected_text), "{message} does not contain {expected_text}");
        }
        assert!(world.state.tasks.is_empty() && world.state.executors.is_empty());
        assert_eq!(world.state.agents[&AgentId(0)].used, resources(""));
    }

    #[test]
    fn a_group_is_launched_as_one() {
        let (mut world, framework) = world();
        launch(&mut world, framework, vec![group(&["a", "b"])]);
        assert_eq!(directed(&mut world), [(vec!["a".into(), "b".into()], true)]);
        let used = &world.state.agents[&AgentId(0)].used;
        assert_eq!(*used, resources("cpus:2.1;mem:160"));
    }

    #[test]
    fn groups_share_an_executor_that_is_charged_once() {
        let (mut world, framework) = world();
        launch(&mut world, framework, vec![group(&["a"]), group(&["b"])]);
        let expected = [(vec!["a".into()], true), (vec!["b".into()], false)];
        assert_eq!(directed(&mut world), expected);
        let used = &world.state.agents[&AgentId(0)].used;
        assert_eq!(*used, resources("cpus:2.1;mem:160"));
    }

    #[test]
    fn one_invalid_task_rejects_its_group() {
        let mut faulty = group(&["a", "b"]);
        faulty.tasks[1].fault = Some(Fault::Shape("the shape is wrong".into()));
        check_rejected(faulty, "Task 'b' is invalid: the shape is wrong");
        check_rejected(group(&["a", "b", "a"]), "Task 'a' is invalid: Task has duplicate ID");
        let needs = "cpus:5.1;mem:352 required by task group and its executor";
        check_rejected(group(&["a", "b", "c", "d", "e"]), needs);
        let mut elsewhere = group(&["a"]);
        elsewhere.tasks[0].agent = Some(AgentId(7));
        check_rejected(elsewhere, "Task 'a' is invalid: Task uses invalid agent");
    }

    #[test]
    fn one_unauthorized_task_rejects_its_group() {
        let mut forbidden = group(&["a", "b", "a"]);
        forbidden.tasks[1].fault = Some(Fault::Unauthorized("not as root".into()));
        let expected_text = "Task 'b': not as root";
        check_rejected_for(Reason::TASK_GROUP_UNAUTHORIZED, forbidden, expected_text);
        let fault = Some(Fault::Unauthorized("its executor not as root".into()));
        let forbidden = GroupSpec { fault, ..group(&["a", "b"]) };
        let expected_text = "its executor not as root";
        check_rejected_for(Reason::TASK_GROUP_UNAUTHORIZED, forbidden, expected_text);
    }

    #[test]
    fn errors_are_reported_for_the_operation_then_tasks_then_executor() {
        let faulty = |fault| {
            let mut faulty = group(&["a"]);
            faulty.tasks[0].fault = Some(Fault::Shape("the task is wrong".into()));
            faulty.fault = Some(fault);
            faulty
        };
        check_rejected(
            faulty(Fault::Id("the operation is wrong".into())),
            "the operation is wrong",
        );
        let executor = || Fault::Shape("the executor is wrong".into());
        check_rejected(faulty(executor()), "the task is wrong");
        let fault = Some(executor());
        check_rejected(GroupSpec { fault, ..group(&["a"]) }, "the executor is wrong");
    }

    #[test]
    fn an_executor_with_another_description_is_rejected() {
        let (mut world, framework) = world();
        launch(&mut world, framework, vec![group(&["a"])]);
        let mut other = group(&["b"]);
        other.executor.payload = Bytes::from_static(b"another executor info");
        launch(&mut world, framework, vec![other]);
        assert_eq!(world.state.tasks.len(), 1);
    }

    #[test]
    fn an_empty_group_is_ignored() {
        let (mut world, framework) = world();
        launch(&mut world, framework, vec![group(&[])]);
        assert!(world.state.executors.is_empty() && world.received(framework).is_empty());
    }

    #[test]
    fn an_undelivered_group_is_resent_once_and_whole() {
        let (mut world, framework) = world();
        launch(&mut world, framework, vec![group(&["a", "b"])]);
        world.sent();
        world.lead(2);
        let mut back = world.hello(Some(AgentId(0)), "cpus:4;mem:4096");
        world.must(back.clone());
        assert_eq!(directed(&mut world), [(vec!["a".into(), "b".into()], true)]);
        world.lead(3);
        back.session = world.hello(Some(AgentId(0)), "cpus:4;mem:4096").session;
        let launched = world.state.tasks.values().map(|task| task.launched).max();
        back.last_launch = launched.expect("a launch");
        world.must(back);
        assert_eq!(directed(&mut world), [], "the agent received the launch");
    }
}
