//! View filtering: omits the objects that a principal's ACLs do not allow it to view.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use platform_state::namespaces::prefix_of;
use prost::Message;
use protocol::access::{Action, runs_as, user_of};
use protocol::v1::master::Event;
use protocol::v1::master::response::get_agents;
use protocol::v1::{ExecutorInfo, FrameworkInfo};
use scheduler_api::Relation;
use statemachine::agent::{Agent, Lingering};
use statemachine::framework::{CompletedFramework, Description, Framework};
use statemachine::offer::Offer;
use statemachine::resources::Resources;
use statemachine::task::{Executor, Task};
use statemachine::{AgentId, FrameworkId, OperatorMessage, Role, State};

use crate::auth::Permissions;
use crate::views::{masking, operator};
use crate::wire::convert::{decode_own, task};

/// The actions that determine which parts of the state are visible.
const VIEW_ACTIONS: [Action; 4] =
    [Action::ViewFrameworks, Action::ViewTasks, Action::ViewExecutors, Action::ViewRoles];
/// The placeholder owner of resources whose real owner is hidden.
const HIDDEN_FRAMEWORK: FrameworkId = FrameworkId(u32::MAX);

impl Permissions {
    /// Checks whether the principal may view the whole state.
    pub(crate) fn can_view_all(&self) -> bool {
        VIEW_ACTIONS.into_iter().all(|action| self.may_all(action))
    }

    /// Fails unless the principal may view the whole state. For endpoints that cannot be filtered.
    pub(crate) fn check_all(&self) -> Result<(), String> {
        VIEW_ACTIONS.into_iter().try_for_each(|action| self.0.check_all(action))
    }

    /// Returns the state without the frameworks, tasks, executors and reservations that the principal may not view.
    /// Their resources still count as used.
    pub(crate) fn redacted(&self, state: &State) -> State {
        let mut visible = state.clone();
        if self.can_view_all() {
            return visible;
        }
        let mut hidden: BTreeMap<AgentId, Vec<(Role, Resources)>> = BTreeMap::new();
        let known = |id: FrameworkId| state.frameworks.get(&id);
        // A definition from before its namespace can have any role.
        let mut serving = BTreeSet::new();
        for task in state.tasks.values() {
            if let Some(shown) =
                known(task.key.framework).and_then(|it| self.view_of_task(it, task))
            {
                if !Arc::ptr_eq(&shown, task) {
                    visible.tasks.insert(task.key.clone(), shown);
                }
                serving.insert(task.key.framework);
            } else {
                visible.tasks.remove(&task.key);
                let held = task.holds().then(|| (task.role.clone(), task.resources.clone()));
                hidden.entry(task.agent).or_default().extend(held);
            }
        }
        for (key, executor) in &state.executors {
            if let Some(shown) =
                known(key.framework).and_then(|it| self.view_of_executor(it, executor))
            {
                visible.executors.insert(key.clone(), shown);
            } else {
                visible.executors.remove(key);
                let held =
                    executor.holds.then(|| (executor.role.clone(), executor.resources.clone()));
                hidden.entry(key.agent).or_default().extend(held);
            }
        }
        for key in state
            .operations
            .keys()
            .filter(|key| known(key.framework).is_none_or(|it| !self.can_view_framework(it)))
        {
            visible.operations.remove(key);
        }
        for (id, framework) in &state.frameworks {
            if self.can_view_framework(framework)
                || self.serves_member(framework)
                || serving.contains(id)
            {
                visible.frameworks.insert(*id, Arc::new(self.redacted_framework(framework)));
            } else {
                visible.frameworks.remove(id);
            }
        }
        let completed =
            state.completed_frameworks.iter().filter(|it| self.can_view_framework(&it.framework));
        let redacted = |it: &Arc<CompletedFramework>| {
            let framework = self.redacted_framework(&it.framework).into();
            Arc::new(CompletedFramework { framework, ..(**it).clone() })
        };
        visible.completed_frameworks = completed.map(redacted).collect();
        for (id, agent) in &state.agents {
            let hidden = hidden.remove(id).unwrap_or_default();
            visible.agents.insert(*id, Arc::new(self.redacted_agent(agent, hidden)));
        }
        for (id, offer) in &state.offers {
            let (role, resources) = self.redacted_share((&offer.role, &offer.resources));
            visible.offers.insert(*id, Arc::new(Offer { role, resources, ..(**offer).clone() }));
        }
        visible
    }

    /// Filters an event for the principal. Returns `None` if it may not view the event's subject.
    pub(crate) fn filter_event(
        &self,
        state: &State,
        message: &OperatorMessage,
        mut event: Event,
    ) -> Option<Event> {
        if self.can_view_all() {
            return Some(event);
        }
        let known = |id: &FrameworkId| operator::framework_of(state, *id);
        let is_visible = match message {
            OperatorMessage::TaskAdded(task) | OperatorMessage::TaskUpdated(task, _) => {
                let framework = known(&task.key.framework)?;
                let shown = self.view_of_task(framework, task)?;
                if let Some(added) =
                    event.task_added.as_mut().filter(|_| !Arc::ptr_eq(&shown, task))
                {
                    added.task = protocol::redact::redacted(task::write(state, framework, &shown));
                }
                true
            }
            OperatorMessage::FrameworkAdded(id) | OperatorMessage::FrameworkUpdated(id) => {
                self.filter_framework(known(id)?, &mut event)
            }
            OperatorMessage::FrameworkRemoved(framework) => {
                self.filter_framework(framework, &mut event)
            }
            OperatorMessage::AgentAdded(_) => {
                self.redact_added(event.agent_added.as_mut().map(|added| &mut added.agent));
                true
            }
            OperatorMessage::AgentRemoved(_) => true,
        };
        is_visible.then_some(event)
    }

    /// Masks the framework in an event for a viewer, and returns whether the principal may view it.
    fn filter_framework(&self, framework: &Framework, event: &mut Event) -> bool {
        if self.masks_framework(framework) {
            let added = event.framework_added.iter_mut().map(|it| &mut it.framework.framework_info);
            let updated =
                event.framework_updated.iter_mut().map(|it| &mut it.framework.framework_info);
            let removed = event.framework_removed.iter_mut().map(|it| &mut it.framework_info);
            added.chain(updated).chain(removed).for_each(masking::mask_framework);
        }
        self.can_view_framework(framework)
    }

    fn can_view_framework(&self, framework: &Framework) -> bool {
        self.acls_show_framework(framework) || Relation::of_framework(self, framework).is_some()
    }

    fn masks_framework(&self, framework: &Framework) -> bool {
        Relation::of_framework(self, framework) == Some(Relation::Viewer)
            && !self.acls_show_framework(framework)
    }

    pub(crate) fn acls_show_framework(&self, framework: &Framework) -> bool {
        self.may(Action::ViewFrameworks, Some(runs_as(None, &framework.description.user)))
    }

    /// Checks whether a framework has the role of one of the principal's namespaces.
    fn serves_member(&self, framework: &Framework) -> bool {
        framework.description.roles.iter().any(|it| self.is_member_of(prefix_of(it)))
    }

    /// Returns a task as the principal may view it.
    fn view_of_task(&self, framework: &Framework, task: &Arc<Task>) -> Option<Arc<Task>> {
        let user = || task::user(&decode_own(&task.payload)).map(str::to_owned);
        let by_acls = || self.can_view_as(Action::ViewTasks, framework, user);
        view(task, Relation::of_task(self, framework, task), by_acls, masking::masked)
    }

    fn view_of_executor(
        &self,
        framework: &Framework,
        executor: &Arc<Executor>,
    ) -> Option<Arc<Executor>> {
        let command = || decode_own::<ExecutorInfo>(&executor.payload).command;
        let user = || user_of(command().as_ref()).map(str::to_owned);
        let by_acls = || self.can_view_as(Action::ViewExecutors, framework, user);
        let relation = Relation::of_id(self, framework, &executor.key.executor);
        view(executor, relation, by_acls, masking::masked_executor)
    }

    /// Authorizes viewing an object that runs as `user`, or by default as its framework's user.
    fn can_view_as(
        &self,
        action: Action,
        framework: &Framework,
        user: impl FnOnce() -> Option<String>,
    ) -> bool {
        let of_framework = || runs_as(None, &framework.description.user).to_owned();
        self.acls_show_framework(framework)
            && (self.may_all(action)
                || self.may(action, Some(&user().unwrap_or_else(of_framework))))
    }

    fn redacted_framework(&self, framework: &Framework) -> Framework {
        let completed =
            framework.completed.iter().filter_map(|task| self.view_of_task(framework, task));
        let mut visible = Framework { completed: completed.collect(), ..framework.clone() };
        if !self.can_view_framework(framework) {
            self.hide_roles(&mut visible);
        } else if self.masks_framework(framework) {
            visible.description = Arc::new(masking::masked_description(&framework.description));
        }
        visible
    }

    /// Removes the names of other namespaces from a framework that only a membership shows.
    #[expect(deprecated, reason = "legacy frameworks have only the field `role`")]
    fn hide_roles(&self, framework: &mut Framework) {
        let is_own = |role: &str| self.is_member_of(prefix_of(role));
        let mut info: FrameworkInfo = decode_own(&framework.description.payload);
        info.roles.retain(|it| is_own(it));
        info.role.take_if(|it| !is_own(it));
        (info.offer_filters, info.labels) = Default::default();
        framework.description = Arc::new(Description {
            roles: framework.description.roles.iter().filter(|it| is_own(it)).cloned().collect(),
            minimums: BTreeMap::new(),
            payload: info.encode_to_vec().into(),
            ..Description::clone(&framework.description)
        });
        framework.suppressed =
            framework.suppressed.iter().filter(|it| is_own(it)).cloned().collect();
        (framework.constraints, framework.unheard, framework.outcomes) = Default::default();
    }

    /// Returns an agent without the reservations of hidden roles. `hidden` holds the resources of its hidden tasks and
    /// executors.
    fn redacted_agent(&self, agent: &Agent, hidden: Vec<(Role, Resources)>) -> Agent {
        let mut visible = agent.clone();
        let placeholder = Lingering { wire_id: "".into(), holds: hidden };
        visible.lingering.insert(HIDDEN_FRAMEWORK, Arc::new(placeholder));
        for (id, lingering) in &visible.lingering.clone() {
            let holds = lingering.holds.iter();
            let holds = holds.map(|(role, held)| self.redacted_share((role, held))).collect();
            let lingering = Lingering { holds, ..(**lingering).clone() };
            visible.lingering.insert(*id, Arc::new(lingering));
        }
        (_, visible.total) = self.redacted_share((&Role::from("*"), &agent.total));
        visible
    }

    /// Redacts the agent in an event. Redacting a whole state for each event would be too slow.
    fn redact_added(&self, agent: Option<&mut get_agents::Agent>) {
        let Some(agent) = agent else { return };
        let can_view = |role: &str| self.may(Action::ViewRoles, Some(role));
        for resources in [
            &mut agent.agent_info.resources,
            &mut agent.total_resources,
            &mut agent.allocated_resources,
            &mut agent.offered_resources,
        ] {
            resources.retain(|it| it.reservations.last().is_none_or(|last| can_view(last.role())));
            let allocated = resources.iter_mut().filter_map(|it| it.allocation_info.as_mut());
            for allocated in allocated.filter(|it| !can_view(it.role())) {
                allocated.role = Some("*".to_owned());
            }
        }
    }

    /// Removes the reservations of hidden roles from an allocation, and replaces a hidden role's name with `*`.
    fn redacted_share(&self, (role, held): (&Role, &Resources)) -> (Role, Resources) {
        let can_view = |role: &str| self.may(Action::ViewRoles, Some(role));
        let held = held.filtered(|it| it.role().is_none_or(|role| can_view(role)));
        (if can_view(role) { role.clone() } else { "*".into() }, held)
    }
}

/// Returns an object whole, masked for a viewer of its namespace, or not at all.
fn view<T>(
    object: &Arc<T>,
    relation: Option<Relation>,
    acls_show_it: impl FnOnce() -> bool,
    masked: fn(&T) -> T,
) -> Option<Arc<T>> {
    if matches!(relation, Some(Relation::Operator | Relation::Owner)) || acls_show_it() {
        return Some(object.clone());
    }
    relation.map(|_| Arc::new(masked(object)))
}

#[cfg(test)]
mod tests {
    use protocol::access;
    use protocol::v1::{CommandInfo, TaskInfo};
    use statemachine::offer::Operation;
    use statemachine::testing::{World, command_task, resources};

    use super::*;
    use crate::views::{response, total, used_on_agent};

    /// Creates frameworks of the users `ann` and `bob` in roles of the same names, with tasks on one agent that has
    /// reservations for both. One of ann's two tasks runs as `bob`.
    fn world() -> World {
        let mut world = World::new();
        let agent = world.agent("cpus:4;mem:512;cpus(ann):1;cpus(bob):1");
        for (user, tasks) in [("ann", vec!["ann", "bob"]), ("bob", vec!["bob"])] {
            let mut subscription = world.subscription(None, &[user]);
            subscription.description.user = user.into();
            let framework = world.subscribe(subscription);
            world.allocate();
            let offers = world.offers(framework);
            let run = |(number, runs_as): (usize, &&str)| {
                let mut task = command_task(&format!("t{number}"), agent, "cpus:0.5;mem:32");
                let user = Some((*runs_as).to_owned());
                let command = Some(CommandInfo { user, ..CommandInfo::default() });
                task.payload = TaskInfo { command, ..TaskInfo::default() }.encode_to_vec().into();
                task
            };
            let tasks = tasks.iter().enumerate().map(run).collect();
            world.accept(framework, &offers, vec![Operation::Launch(tasks)]);
        }
        world
    }

    /// Returns the permissions of `ann` under ACLs that allow only these actions.
    fn ann(lists: &[(&str, &str, &str)]) -> Permissions {
        let list = |(action, objects, value): &(&str, &str, &str)| {
            let (to, of) = (r#"{"values":["ann"]}"#, format!(r#"{{"values":["{value}"]}}"#));
            format!(r#""{action}":[{{"principals":{to},"{objects}":{of}}}]"#)
        };
        let lists = lists.iter().map(list).chain([r#""permissive":false"#.to_owned()]);
        let acls = format!("{{{}}}", lists.collect::<Vec<_>>().join(","));
        let acls = Some(Arc::new(acls.parse().expect("lists")));
        Permissions(access::Rights::new(acls, Some("ann".into())))
    }

    const OWN_OBJECTS: [(&str, &str, &str); 4] = [
        ("view_frameworks", "users", "ann"),
        ("view_tasks", "users", "ann"),
        ("view_executors", "users", "ann"),
        ("view_roles", "roles", "ann"),
    ];

    #[test]
    fn hidden_objects_are_omitted_but_their_resources_stay_used() {
        let state = world().state;
        let visible = ann(&OWN_OBJECTS).redacted(&state);
        assert_eq!((state.frameworks.len(), state.tasks.len()), (2, 3));
        assert_eq!((visible.frameworks.len(), visible.tasks.len()), (1, 1));
        let agent = &visible.agents[&AgentId(0)];
        assert_eq!(agent.total, resources("cpus:4;mem:512;cpus(ann):1"));
        assert_eq!(total(&used_on_agent(&visible, agent)).in_brief(), "cpus:1.5;mem:96");
        let rendered = protocol::json::to_vec(&response::state(&visible));
        assert!(!String::from_utf8_lossy(&rendered).contains("bob"));
        let denied = ann(&[]).redacted(&state);
        assert_eq!((denied.frameworks.len(), denied.tasks.len()), (0, 0));
        assert_eq!(Permissions::ALL.redacted(&state), state);
    }

    #[test]
    fn events_about_hidden_objects_are_omitted() {
        let world = world();
        let (state, ann) = (&world.state, ann(&OWN_OBJECTS));
        let receives = |message: &OperatorMessage| {
            let event = operator::event(state, message).expect("an event");
            let visible = ann.filter_event(state, message, event);
            visible
                .map(|event| String::from_utf8_lossy(&protocol::json::to_vec(&event)).into_owned())
        };
        let tasks = state.tasks.values().map(|task| OperatorMessage::TaskAdded(task.clone()));
        assert_eq!(tasks.filter(|task| receives(task).is_some()).count(), 1);
        let frameworks = state.frameworks.keys().map(|id| OperatorMessage::FrameworkAdded(*id));
        assert_eq!(frameworks.filter(|framework| receives(framework).is_some()).count(), 1);
        let agent = receives(&OperatorMessage::AgentAdded(AgentId(0))).expect("a visible event");
        assert!(agent.contains("ann") && !agent.contains("bob"), "{agent}");
        assert!(receives(&OperatorMessage::AgentRemoved(AgentId(0))).is_some());
    }
}
