//! The properties of frameworks' slots, and the cases in which a task takes one over.

use std::collections::{BTreeMap, BTreeSet};

use agent_model::launch::{ContainerLaunch, TaskSlot};
use protocol::agents::to_agent;
use protocol::v1;
use task_launch::{Form, LaunchMessage};

use super::Step;
use super::world::World;

/// What the host has of the slots since the agent started.
#[derive(Default)]
pub(super) struct Slots {
    launches: BTreeMap<String, ContainerLaunch>,
    /// The containers that have succeeded, and are neither taken over nor removed.
    pub(super) reusable: BTreeSet<String>,
    /// The successor of each container that was taken over.
    successors: BTreeMap<String, String>,
}

fn confined() -> LaunchMessage {
    LaunchMessage { is_confined: true, ..LaunchMessage::default() }
}

fn task(number: u64, image: &str, user: &str, message: &LaunchMessage) -> v1::TaskInfo {
    let docker = v1::container_info::DockerInfo { image: image.to_owned(), ..Default::default() };
    let (value, user) = (Some(format!("echo {number}")), Some(user.to_owned()));
    let mut task = v1::TaskInfo {
        task_id: format!("t{number}").into(),
        command: Some(v1::CommandInfo { value, user, ..Default::default() }),
        container: Some(v1::ContainerInfo {
            r#type: v1::container_info::Type::Docker.into(),
            docker: Some(docker),
            ..Default::default()
        }),
        ..Default::default()
    };
    message.attach(Form::Typed, &mut task, None);
    task
}

impl World {
    pub(super) fn launch_confined(&mut self, variant: u8) {
        self.index += 1;
        let (image, user) = [("a", "ann"), ("b", "ann"), ("a", "bob")][usize::from(variant)];
        self.launch_task(task(self.index, image, user, &confined()), true);
    }

    /// Checks that a container succeeds only one that has succeeded with the same settings, and that still exists.
    pub(super) fn check_slot(&mut self, container: &ContainerLaunch) {
        assert!(container.slot.is_none() || container.message.is_confined);
        if let Some(TaskSlot::After(id)) = &container.slot {
            assert!(self.slots.reusable.remove(id), "{id} is an idle slot");
            let settings = |it: &ContainerLaunch| {
                let framework = it.task.as_ref().map(|task| task.framework_id.clone());
                (framework, it.user.clone(), it.info.clone(), it.share.clone(), it.message.clone())
            };
            assert_eq!(self.slots.launches.get(id).map(settings), Some(settings(container)));
            self.slots.successors.insert(id.clone(), container.id.clone());
        }
        self.slots.launches.insert(container.id.clone(), container.clone());
    }

    pub(super) fn check_slot_removal(&mut self, id: &str) {
        self.slots.reusable.remove(id);
        let successor = self.slots.successors.get(id).and_then(|it| self.containers.get(it));
        assert!(successor.is_none_or(|(_, runs)| *runs), "{id} outlasts its successor's launch");
    }
}

/// Runs two tasks in sequence, and checks whether the second takes over the slot. `change` edits the launch of each.
fn check(change: impl Fn(u64, &mut v1::FrameworkInfo, &mut v1::TaskInfo), is_taken_over: bool) {
    let mut world = World::new();
    for number in 1..=2 {
        world.index = number;
        let mut message = world.launch_of(task(number, "a", "ann", &confined()), true);
        let to_agent::Message::Launch(launch) = &mut message else { panic!("a launch") };
        let (framework, task) = launch.framework.as_mut().zip(launch.task.as_mut()).expect("both");
        change(number, framework, task);
        world.direct(message);
        world.run(&Step::Started(0));
        world.run(&Step::Exited(0, 0));
    }
    assert_eq!(world.launched.len(), 2);
    assert_eq!(world.slots.successors.len(), usize::from(is_taken_over));
    world.run(&Step::Wait);
    assert_eq!(world.removing.len(), 2, "both are removed");
}

fn resources(text: &str) -> Vec<v1::Resource> {
    protocol::resource::parse(text, "*").expect("resources")
}

#[test]
fn a_task_takes_over_the_slot_of_one_with_another_command() {
    check(|_, _, _| (), true);
    check(|_, _, task| task.resources = resources("cpus:1;mem:32;disk:8"), true);
}

#[test]
fn frameworks_and_differing_settings_share_no_slot() {
    check(|number, framework, _| framework.id = Some(format!("f{number}").into()), false);
    check(|number, _, task| task.resources = resources(&format!("cpus:{number}")), false);
    check(|number, _, it| *it = task(number, &format!("image{number}"), "ann", &confined()), false);
    check(|number, _, it| *it = task(number, "a", &format!("user{number}"), &confined()), false);
}

#[test]
fn only_plain_tasks_of_a_namespace_have_slots() {
    check(|_, framework, _| framework.principal = None, false);
    check(|_, _, task| task.resources = resources("cpus:1;gpus:1"), false);
    check(|number, _, it| *it = task(number, "a", "ann", &LaunchMessage::default()), false);
    let secret_mounts = BTreeMap::from([("/run/word".to_owned(), "team/word".to_owned())]);
    let with_secret = LaunchMessage { secret_mounts, ..confined() };
    check(|number, _, it| *it = task(number, "a", "ann", &with_secret), false);
}
