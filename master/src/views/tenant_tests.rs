//! What principals may view of, and do to, the frameworks of namespaces and of `framework create`.

use std::sync::Arc;

use prost::Message;
use protocol::access::Rights;
use protocol::v1::{CommandInfo, ExecutorInfo, FrameworkInfo, Label, Labels, TaskInfo};
use scheduler_api::{Error, TaskAccess, authorize_task};
use statemachine::cluster::{FeatureLevel, RaiseFeatureLevel};
use statemachine::framework::{Teardown, Tenant};
use statemachine::offer::Operation;
use statemachine::task::ExecutorSpec;
use statemachine::testing::{World, command_task, resources};
use statemachine::{FrameworkId, OperatorMessage, Time};

use super::{operator, response};
use crate::auth::Permissions;

const CREATED_MS: u64 = 7;

/// Subscribes a framework with one task, whose id is that of a service of `shop`. All values are `private-OWNER`.
fn run(world: &mut World, owner: &str, is_namespace: bool) -> FrameworkId {
    let (agent, value) = (world.agent("cpus:2;mem:256"), Some(format!("private-{owner}")));
    let labels = Some(Labels { labels: vec![Label { key: "key".into(), value: value.clone() }] });
    let mut subscription = world.subscription(None, &[owner]);
    let info = FrameworkInfo {
        name: format!("{owner}-dask"),
        labels: labels.clone(),
        ..FrameworkInfo::default()
    };
    subscription.description.payload = info.encode_to_vec().into();
    subscription.description.principal = Some(owner.into());
    subscription.description.tenant =
        is_namespace.then(|| Tenant { namespace: owner.into(), created_at: Time(CREATED_MS) });
    let framework = world.subscribe(subscription);
    let mut task = command_task("shop_web.instance-1", agent, "cpus:1;mem:128");
    task.payload = TaskInfo { labels, ..TaskInfo::default() }.encode_to_vec().into();
    let executor = ExecutorInfo {
        data: value.clone().map(Into::into),
        command: Some(CommandInfo { value, ..CommandInfo::default() }),
        ..ExecutorInfo::default()
    };
    task.executor = Some(ExecutorSpec {
        id: "e".into(),
        resources: resources("cpus:1;mem:128"),
        payload: executor.encode_to_vec().into(),
    });
    world.operate(framework, vec![Operation::Launch(vec![task])]);
    framework
}

fn nothing(principal: &str) -> Rights {
    let acls = r#"{"permissive":false}"#.parse().expect("valid ACLs");
    Rights::new(Some(Arc::new(acls)), Some(principal.into()))
}

fn member(namespace: &str, operates: bool, created_ms: u64) -> Permissions {
    let rights = nothing("ann").with_namespaces([(namespace.into(), operates)]);
    Permissions(rights.with_creation_times([(namespace.into(), created_ms)]))
}

fn world() -> (World, [FrameworkId; 3]) {
    let mut world = World::new();
    world.must(RaiseFeatureLevel { level: FeatureLevel::LATEST });
    let all = [("shop", true), ("bank", true), ("spark", false)];
    let frameworks = all.map(|(owner, is_namespace)| run(&mut world, owner, is_namespace));
    (world, frameworks)
}

/// Returns `GET_STATE` and the events about the frameworks and their tasks.
fn rendered(world: &World, permissions: &Permissions) -> String {
    let state = &world.state;
    let mut text = protocol::json::to_vec(&response::state(&permissions.redacted(state)));
    let frameworks = state.frameworks.values().flat_map(|it| {
        [OperatorMessage::FrameworkAdded(it.id), OperatorMessage::FrameworkRemoved(it.clone())]
    });
    for message in frameworks.chain(state.tasks.values().cloned().map(OperatorMessage::TaskAdded)) {
        let event = operator::event(state, &message).expect("an event");
        text.extend(
            permissions
                .filter_event(state, &message, event)
                .iter()
                .flat_map(protocol::json::to_vec),
        );
    }
    String::from_utf8_lossy(&text).into_owned()
}

#[test]
fn each_principal_views_only_its_own_framework_and_viewers_get_no_values() {
    let (world, _) = world();
    for (permissions, own, has_values) in [
        (member("shop", true, CREATED_MS), "shop", true),
        (member("shop", false, CREATED_MS), "shop", false),
        (member("bank", true, CREATED_MS), "bank", true),
        (Permissions(nothing("spark").with_own_frameworks()), "spark", true),
    ] {
        let (visible, text) = (permissions.redacted(&world.state), rendered(&world, &permissions));
        assert_eq!(
            (visible.frameworks.len(), visible.tasks.len(), visible.executors.len()),
            (1, 1, 1),
            "{own}"
        );
        for owner in ["shop", "bank", "spark"] {
            assert_eq!(text.contains(&format!("{owner}-dask")), owner == own, "{text}");
            assert_eq!(
                text.contains(&format!("private-{owner}")),
                owner == own && has_values,
                "{text}"
            );
        }
    }
    assert!(Permissions(nothing("spark")).redacted(&world.state).frameworks.is_empty());
}

#[test]
fn a_later_namespace_of_the_same_name_views_nothing_of_a_removed_framework() {
    let (mut world, [framework, ..]) = world();
    world.must(Teardown { framework });
    for (created_ms, expected) in [(CREATED_MS, true), (CREATED_MS + 1, false)] {
        let permissions = member("shop", true, created_ms);
        assert_eq!(rendered(&world, &permissions).contains("private-shop"), expected);
        let task = (framework, "shop_web.instance-1");
        assert_eq!(
            authorize_task(&permissions, &world.state, task, TaskAccess::Read).is_ok(),
            expected
        );
    }
}

#[test]
fn only_operators_kill_and_another_teams_task_does_not_exist() {
    let (world, [shop, bank, spark]) = world();
    let statuses = |rights: &Rights, framework| {
        [TaskAccess::Read, TaskAccess::Kill, TaskAccess::Enter].map(|access| {
            match authorize_task(rights, &world.state, (framework, "shop_web.instance-1"), access) {
                Ok(()) => 200,
                Err(Error::Forbidden(_)) => 403,
                Err(_) => 404,
            }
        })
    };
    let operator = member("shop", true, CREATED_MS);
    // The task is not confined.
    assert_eq!(statuses(&operator, shop), [200, 200, 403]);
    assert_eq!(statuses(&member("shop", false, CREATED_MS), shop), [200, 403, 403]);
    assert_eq!([statuses(&operator, bank), statuses(&operator, spark)], [[404; 3]; 2]);
    let owner = nothing("spark").with_own_frameworks();
    assert_eq!([statuses(&owner, spark), statuses(&owner, shop)], [[200, 404, 404], [404; 3]]);
}
