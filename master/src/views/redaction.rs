//! View filtering: omits the objects that a principal's ACLs do not allow it to view.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::access::{Action, runs_as, user_of};
use protocol::v1::ExecutorInfo;
use protocol::v1::master::Event;
use protocol::v1::master::response::get_agents;
use statemachine::agent::{Agent, Lingering};
use statemachine::framework::{CompletedFramework, Framework};
use statemachine::offer::Offer;
use statemachine::resources::Resources;
use statemachine::task::{Executor, Task};
use statemachine::{AgentId, FrameworkId, OperatorMessage, Role, State};

use crate::auth::Rights;
use crate::views::operator;
use crate::wire::convert::{decode_own, task};

/// What decides who sees which part of a state.
const SIGHTS: [Action; 4] =
    [Action::ViewFrameworks, Action::ViewTasks, Action::ViewExecutors, Action::ViewRoles];
/// Stands for whoever uses what somebody may know of, but not whose it is.
const SOMEBODY: FrameworkId = FrameworkId(u32::MAX);

impl Rights {
    /// Whether nothing of a state is hidden from him.
    pub(crate) fn sees_all(&self) -> bool {
        SIGHTS.into_iter().all(|action| self.may_all(action))
    }

    /// Refuses him what cannot be shown in part, if he may not view all.
    pub(crate) fn check_all(&self) -> Result<(), String> {
        SIGHTS.into_iter().try_for_each(|action| self.0.check_all(action))
    }

    /// The state as he may see it: without frameworks, tasks, executors and reservations that he may not view. What
    /// they use stays in use.
    pub(crate) fn redacted(&self, state: &State) -> State {
        let mut seen = state.clone();
        if self.sees_all() {
            return seen;
        }
        let mut hidden: BTreeMap<AgentId, Vec<(Role, Resources)>> = BTreeMap::new();
        let known = |id: FrameworkId| {
            state.frameworks.get(&id).filter(|framework| self.sees_framework(framework))
        };
        for task in state.tasks.values() {
            if !known(task.key.framework).is_some_and(|it| self.sees_task(it, task)) {
                seen.tasks.remove(&task.key);
                let held = task.holds().then(|| (task.role.clone(), task.resources.clone()));
                hidden.entry(task.agent).or_default().extend(held);
            }
        }
        for (key, executor) in &state.executors {
            if !known(key.framework).is_some_and(|it| self.sees_executor(it, executor)) {
                seen.executors.remove(key);
                let held =
                    executor.holds.then(|| (executor.role.clone(), executor.resources.clone()));
                hidden.entry(key.agent).or_default().extend(held);
            }
        }
        for key in state.operations.keys().filter(|key| known(key.framework).is_none()) {
            seen.operations.remove(key);
        }
        for (id, framework) in &state.frameworks {
            if known(*id).is_some() {
                seen.frameworks.insert(*id, Arc::new(self.redacted_framework(framework)));
            } else {
                seen.frameworks.remove(id);
            }
        }
        let over =
            state.completed_frameworks.iter().filter(|it| self.sees_framework(&it.framework));
        let redacted = |it: &Arc<CompletedFramework>| {
            let framework = self.redacted_framework(&it.framework).into();
            Arc::new(CompletedFramework { framework, ..(**it).clone() })
        };
        seen.completed_frameworks = over.map(redacted).collect();
        for (id, agent) in &state.agents {
            let hidden = hidden.remove(id).unwrap_or_default();
            seen.agents.insert(*id, Arc::new(self.redacted_agent(agent, hidden)));
        }
        for (id, offer) in &state.offers {
            let (role, resources) = self.redacted_share((&offer.role, &offer.resources));
            seen.offers.insert(*id, Arc::new(Offer { role, resources, ..(**offer).clone() }));
        }
        seen
    }

    /// The event for a message, as far as he may hear of it.
    pub(crate) fn heard(
        &self,
        state: &State,
        message: &OperatorMessage,
        mut event: Event,
    ) -> Option<Event> {
        if self.sees_all() {
            return Some(event);
        }
        let known = |id: &FrameworkId| operator::framework_of(state, *id);
        let is_heard = match message {
            OperatorMessage::TaskAdded(task) | OperatorMessage::TaskUpdated(task, _) => {
                known(&task.key.framework)
                    .is_some_and(|it| self.sees_framework(it) && self.sees_task(it, task))
            }
            OperatorMessage::FrameworkAdded(id) | OperatorMessage::FrameworkUpdated(id) => {
                known(id).is_some_and(|it| self.sees_framework(it))
            }
            OperatorMessage::FrameworkRemoved(framework) => self.sees_framework(framework),
            OperatorMessage::AgentAdded(_) => {
                self.redact_added(event.agent_added.as_mut().map(|added| &mut added.agent));
                true
            }
            OperatorMessage::AgentRemoved(_) => true,
        };
        is_heard.then_some(event)
    }

    /// Whether he may view a framework.
    pub(crate) fn sees_framework(&self, framework: &Framework) -> bool {
        self.may(Action::ViewFrameworks, Some(runs_as(None, &framework.description.user)))
    }

    fn sees_task(&self, framework: &Framework, task: &Task) -> bool {
        let user = || task::user(&decode_own(&task.payload)).map(str::to_owned);
        self.sees_as(Action::ViewTasks, framework, user)
    }

    fn sees_executor(&self, framework: &Framework, executor: &Executor) -> bool {
        let command = || decode_own::<ExecutorInfo>(&executor.payload).command;
        let user = || user_of(command().as_ref()).map(str::to_owned);
        self.sees_as(Action::ViewExecutors, framework, user)
    }

    /// Whether he may view what runs as this user, or else as its framework does.
    fn sees_as(
        &self,
        action: Action,
        framework: &Framework,
        user: impl FnOnce() -> Option<String>,
    ) -> bool {
        let of_framework = || runs_as(None, &framework.description.user).to_owned();
        self.may_all(action) || self.may(action, Some(&user().unwrap_or_else(of_framework)))
    }

    fn redacted_framework(&self, framework: &Framework) -> Framework {
        let completed = framework.completed.iter().filter(|task| self.sees_task(framework, task));
        Framework { completed: completed.cloned().collect(), ..framework.clone() }
    }

    /// An agent without what is reserved for roles that he may not view. `hidden` is what those use there whom he may not
    /// view either.
    fn redacted_agent(&self, agent: &Agent, hidden: Vec<(Role, Resources)>) -> Agent {
        let mut seen = agent.clone();
        let somebody = Lingering { wire_id: "".into(), holds: hidden };
        seen.lingering.insert(SOMEBODY, Arc::new(somebody));
        for (id, lingering) in &seen.lingering.clone() {
            let holds = lingering.holds.iter();
            let holds = holds.map(|(role, held)| self.redacted_share((role, held))).collect();
            let lingering = Lingering { holds, ..(**lingering).clone() };
            seen.lingering.insert(*id, Arc::new(lingering));
        }
        (_, seen.total) = self.redacted_share((&Role::from("*"), &agent.total));
        seen
    }

    /// The same for an agent as events show it: to fold a whole state for each would take too long.
    fn redact_added(&self, agent: Option<&mut get_agents::Agent>) {
        let Some(agent) = agent else { return };
        let sees = |role: &str| self.may(Action::ViewRoles, Some(role));
        for resources in [
            &mut agent.agent_info.resources,
            &mut agent.total_resources,
            &mut agent.allocated_resources,
            &mut agent.offered_resources,
        ] {
            resources.retain(|it| it.reservations.last().is_none_or(|last| sees(last.role())));
            let allocated = resources.iter_mut().filter_map(|it| it.allocation_info.as_mut());
            for allocated in allocated.filter(|it| !sees(it.role())) {
                allocated.role = Some("*".to_owned());
            }
        }
    }

    /// What a role has been given, without what is reserved for roles that he may not view, nor the name of one.
    fn redacted_share(&self, (role, held): (&Role, &Resources)) -> (Role, Resources) {
        let sees = |role: &str| self.may(Action::ViewRoles, Some(role));
        let held = held.filtered(|it| it.role().is_none_or(|role| sees(role)));
        (if sees(role) { role.clone() } else { "*".into() }, held)
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use protocol::access;
    use protocol::v1::{CommandInfo, TaskInfo};
    use statemachine::offer::Operation;
    use statemachine::testing::{World, command_task, resources};

    use super::*;
    use crate::views::{response, total, used_on_agent};

    /// Frameworks of the users `ann` and `bob`, in roles of the same names, with tasks on one agent, which has something
    /// reserved for both. One of ann's two tasks runs as `bob`.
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

    /// What ann may do if she may only do these.
    fn ann(lists: &[(&str, &str, &str)]) -> Rights {
        let list = |(action, objects, value): &(&str, &str, &str)| {
            let (to, of) = (r#"{"values":["ann"]}"#, format!(r#"{{"values":["{value}"]}}"#));
            format!(r#""{action}":[{{"principals":{to},"{objects}":{of}}}]"#)
        };
        let lists = lists.iter().map(list).chain([r#""permissive":false"#.to_owned()]);
        let acls = format!("{{{}}}", lists.collect::<Vec<_>>().join(","));
        let acls = Some(Arc::new(acls.parse().expect("lists")));
        Rights(access::Rights::new(acls, Some("ann".into())))
    }

    const HER_OWN: [(&str, &str, &str); 4] = [
        ("view_frameworks", "users", "ann"),
        ("view_tasks", "users", "ann"),
        ("view_executors", "users", "ann"),
        ("view_roles", "roles", "ann"),
    ];

    /// semantics 296, 303, gaps 74
    #[test]
    fn what_may_not_be_viewed_is_left_out_and_stays_in_use() {
        let state = world().state;
        let seen = ann(&HER_OWN).redacted(&state);
        assert_eq!((state.frameworks.len(), state.tasks.len()), (2, 3));
        assert_eq!((seen.frameworks.len(), seen.tasks.len()), (1, 1));
        let agent = &seen.agents[&AgentId(0)];
        assert_eq!(agent.total, resources("cpus:4;mem:512;cpus(ann):1"));
        assert_eq!(total(&used_on_agent(&seen, agent)).in_brief(), "cpus:1.5;mem:96");
        let shown = protocol::json::to_vec(&response::state(&seen));
        assert!(!String::from_utf8_lossy(&shown).contains("bob"));
        let blind = ann(&[]).redacted(&state);
        assert_eq!((blind.frameworks.len(), blind.tasks.len()), (0, 0));
        assert_eq!(Rights::ALL.redacted(&state), state);
    }

    /// semantics 301
    #[test]
    fn nobody_hears_of_what_he_may_not_view() {
        let world = world();
        let (state, ann) = (&world.state, ann(&HER_OWN));
        let hears = |message: &OperatorMessage| {
            let event = operator::event(state, message).expect("an event");
            let heard = ann.heard(state, message, event);
            heard.map(|event| String::from_utf8_lossy(&protocol::json::to_vec(&event)).into_owned())
        };
        let tasks = state.tasks.values().map(|task| OperatorMessage::TaskAdded(task.clone()));
        assert_eq!(tasks.filter(|task| hears(task).is_some()).count(), 1);
        let frameworks = state.frameworks.keys().map(|id| OperatorMessage::FrameworkAdded(*id));
        assert_eq!(frameworks.filter(|framework| hears(framework).is_some()).count(), 1);
        let agent = hears(&OperatorMessage::AgentAdded(AgentId(0))).expect("hers to hear");
        assert!(agent.contains("ann") && !agent.contains("bob"), "{agent}");
        assert!(hears(&OperatorMessage::AgentRemoved(AgentId(0))).is_some());
    }
}
