//! Aggregates frameworks, allocations, reservations, weights and quotas over the role hierarchy.

use std::collections::{BTreeMap, BTreeSet};

use protocol::access::Action;
use statemachine::resources::Quantities;
use statemachine::{FrameworkId, Role, State, quota};

use super::{active_executors, offered, used};
use crate::auth::Permissions;

/// The totals of one role, including its descendants.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct RoleView {
    /// Frameworks that subscribe to exactly this role, or have left it and still run tasks in it.
    pub(crate) frameworks: BTreeSet<FrameworkId>,
    /// The resources of tasks and executors, and lingering resources of removed frameworks.
    pub(crate) allocated: Quantities,
    pub(crate) offered: Quantities,
    /// The part of `allocated` and `offered` that is revocable.
    pub(crate) revocable: Quantities,
    pub(crate) reserved: Quantities,
    /// The reserved or used resources that count against quota. Offers do not, because they can be rescinded.
    pub(crate) consumed: Quantities,
    pub(crate) weight: f64,
}

/// Returns all known roles that the principal may view.
pub(crate) fn roles(state: &State, permissions: &Permissions) -> BTreeMap<Role, RoleView> {
    let mut roles: BTreeMap<Role, RoleView> = BTreeMap::new();
    for framework in state.frameworks.values() {
        for role in framework.description.roles.iter() {
            upwards(&mut roles, role, |_| ());
            roles.entry(role.clone()).or_default().frameworks.insert(framework.id);
        }
    }
    let agents = state.agents.values().map(|agent| &**agent);
    for (role, allocated) in used(state.tasks.values(), state.executors.values(), agents) {
        let counted = Quantities::of(allocated.iter().filter(|it| quota::counts(it)));
        let revocable = Quantities::of(allocated.iter().filter(|resource| resource.revocable));
        let allocated = Quantities::of(&allocated);
        upwards(&mut roles, &role, |view| {
            view.allocated.add_all(&allocated);
            view.revocable.add_all(&revocable);
            view.consumed.add_all(&counted);
        });
    }
    let tasks = state.tasks.values().filter(|task| !task.state.is_terminal());
    let tasks = tasks.map(|task| (&task.role, task.key.framework));
    let executors = active_executors(state).map(|it| (&it.role, it.key.framework));
    for (role, framework) in tasks.chain(executors) {
        if let Some(view) = roles.get_mut(role) {
            view.frameworks.insert(framework);
        }
    }
    for (role, offered) in offered(state, state.offers.keys()) {
        let revocable = Quantities::of(offered.iter().filter(|resource| resource.revocable));
        let offered = Quantities::of(&offered);
        upwards(&mut roles, &role, |view| {
            view.offered.add_all(&offered);
            view.revocable.add_all(&revocable);
        });
    }
    for (role, reserved) in &state.book.reserved {
        upwards(&mut roles, role, |view| {
            view.reserved.add_all(reserved);
            view.consumed.add_all(reserved);
        });
    }
    for role in state.weights.keys().chain(state.quotas.keys()) {
        upwards(&mut roles, role, |_| ());
    }
    roles.retain(|role, _| permissions.may(Action::ViewRoles, Some(role)));
    for (role, view) in &mut roles {
        view.weight = state.weights.get(role).map_or(1.0, |weight| *weight as f64 / 1000.0);
    }
    roles
}

/// Updates a role and its ancestors, creating their entries.
fn upwards(roles: &mut BTreeMap<Role, RoleView>, role: &Role, change: impl Fn(&mut RoleView)) {
    for role in role.ancestors().chain([role.clone()]) {
        change(roles.entry(role).or_default());
    }
}

#[cfg(test)]
mod tests {
    use super::super::{total, used_on_agent};
    use super::*;
    use statemachine::cluster::Weigh;
    use statemachine::framework::{Teardown, Update};
    use statemachine::quota::{Amounts, Before, Quota, SetQuotas};
    use statemachine::resources::{Name, Scalar};
    use statemachine::testing::{World, resources};

    #[test]
    fn lingering_resources_count_as_allocated() {
        let mut world = World::new();
        world.agent("cpus:4;mem:64");
        let framework = world.framework(&["a"]);
        let agent = world.launch(framework, "t", "cpus:1");
        world.must(Teardown { framework });
        let used = total(&used_on_agent(&world.state, &world.state.agents[&agent]));
        assert_eq!(used, resources("cpus:1"));
        assert_eq!(
            roles(&world.state, Permissions::ALL)[&"a".into()].allocated,
            Quantities::of(&used)
        );
    }

    #[test]
    fn totals_include_descendant_roles() {
        let mut world = World::new();
        world.agent("cpus:4;mem:64;cpus(eng/db):1;ports:[1-9]");
        let framework = world.framework(&["eng/web"]);
        world.launch(framework, "t", "cpus:1;ports:[1-2]");
        world.allocate();
        let known = roles(&world.state, Permissions::ALL);
        let totals = |role: &str| {
            let it = &known[&role.into()];
            [&it.allocated, &it.offered, &it.reserved, &it.consumed].map(ToString::to_string)
        };
        assert_eq!(totals("eng"), ["cpus:1", "cpus:3;mem:64", "cpus:1", "cpus:2"]);
        assert_eq!(totals("eng/web"), ["cpus:1", "cpus:3;mem:64", "none", "cpus:1"]);
        assert_eq!(totals("eng/db"), ["none", "none", "cpus:1", "cpus:1"]);
        assert!(known[&"eng".into()].frameworks.is_empty());
    }

    #[test]
    fn any_use_of_a_role_lists_it_and_its_ancestors() {
        let mut world = World::new();
        world.agent("cpus:4;mem:64;cpus(static/role):1");
        let framework = world.framework(&["used/still"]);
        world.launch(framework, "t", "cpus:1");
        let known = world.state.frameworks[&framework].clone();
        let mut description = statemachine::framework::Description::clone(&known.description);
        description.roles = ["*".into(), "of/framework".into()].into();
        let constraints = known.constraints.clone();
        world.must(Update { framework, description, suppressed: Vec::new(), constraints });
        world.must(Weigh { weights: vec![("weighed/role".into(), 2000)] });
        let limits = Amounts::from([(Name::Cpus, Scalar(1000))]);
        let quota = Quota { limits, ..Quota::default() };
        let quotas = vec![("quota/role".into(), quota)];
        world.must(SetQuotas { quotas, force: true, before: Before::Any });
        let known = roles(&world.state, Permissions::ALL);
        let expected = [
            "*",
            "of",
            "of/framework",
            "quota",
            "quota/role",
            "static",
            "static/role",
            "used",
            "used/still",
            "weighed",
            "weighed/role",
        ];
        assert!(known.keys().map(|role| &**role).eq(expected), "{:?}", known.keys());
        assert!(known[&"weighed/role".into()].weight > 1.9);
        assert_eq!(known[&"used/still".into()].frameworks, BTreeSet::from([framework]));
    }
}
