//! The role tree. A role's resources include those of its descendants.

use std::collections::{BTreeMap, BTreeSet};

use protocol::access::Action;
use serde_json::Value;
use statemachine::quota::{Amounts, Quota};
use statemachine::resources::{Name, Quantities, Scalar};
use statemachine::{FrameworkId, Role, State};

use super::frameworks::percent;
use super::{Cell, Column, page};
use crate::frame::Frame;
use crate::request::{Error, Request};

#[derive(Default)]
struct Totals {
    used: Quantities,
    /// In percent.
    share: Scalar,
    reserved: Quantities,
    /// The consumption of the resources that the role's quota names.
    consumed: Amounts,
    /// As in `GET_ROLES`: the frameworks that subscribe to exactly this role, or still run tasks in it.
    frameworks: BTreeSet<FrameworkId>,
}

type Row<'a> = (&'a Role, &'a Totals, Option<&'a Quota>);

fn text(amounts: &Amounts) -> String {
    amounts.iter().map(|(name, amount)| format!("{name}:{amount}")).collect::<Vec<_>>().join(";")
}

fn totals(state: &State) -> BTreeMap<Role, Totals> {
    let mut roles = BTreeMap::<Role, Totals>::new();
    for framework in state.frameworks.values() {
        for role in framework.description.roles.iter() {
            roles.entry(role.clone()).or_default().frameworks.insert(framework.id);
        }
    }
    for ((id, role), _) in state.book.held.iter().filter(|it| !it.1.quantities.is_empty()) {
        let is_registered = state.frameworks.contains_key(&id);
        roles.entry(role.clone()).or_default().frameworks.extend(is_registered.then_some(id));
    }
    let configured = state.weights.keys().chain(state.quotas.keys());
    let named: Vec<Role> = roles.keys().chain(configured).cloned().collect();
    for role in named.iter().flat_map(|role| role.ancestors().chain([role.clone()])) {
        roles.entry(role).or_default();
    }
    for (role, reserved) in &state.book.reserved {
        for role in role.ancestors().chain([role.clone()]) {
            roles.entry(role).or_default().reserved.add_all(reserved);
        }
    }
    let (shares, by_role) = (state.shares(), state.consumption());
    for (role, totals) in &mut roles {
        totals.used = shares.roles.get(role).cloned().unwrap_or_default();
        totals.share = percent(shares.of_role(role));
        if let Some((quota, consumed)) = state.quotas.get(role).zip(by_role.get(&**role)) {
            let limited = quota.guarantees.keys().chain(quota.limits.keys());
            totals.consumed = limited.map(|name| (name.clone(), consumed.get(name))).collect();
        }
    }
    roles
}

pub(crate) fn list(frame: &Frame, request: &Request) -> Result<Value, Error> {
    let (state, rights) = (&frame.state, &request.viewer.rights);
    let roles = totals(state);
    let quota =
        |role: &Role| state.quotas.get(role).filter(|_| rights.may(Action::GetQuotas, Some(role)));
    let visible = roles.iter().filter(|it| rights.may(Action::ViewRoles, Some(it.0)));
    let mut rows: Vec<Row<'_>> =
        visible.map(|(role, totals)| (role, totals, quota(role))).collect();
    rows.sort_unstable_by(|a, b| a.0.split('/').cmp(b.0.split('/')));
    let others: &[Column<'_, Row<'_>>] = &[
        ("weight", |frame, it| {
            Cell::Scalar(Scalar(frame.state.weights.get(it.0).map_or(1000, |it| *it as i64)))
        }),
        ("share", |_, it| Cell::Scalar(it.1.share)),
        ("cpus", |_, it| Cell::Scalar(it.1.used.get(&Name::Cpus))),
        ("mem", |_, it| Cell::Scalar(it.1.used.get(&Name::Mem))),
        ("disk", |_, it| Cell::Scalar(it.1.used.get(&Name::Disk))),
        ("used", |_, it| text(&it.1.used.amounts().collect()).into()),
        ("reserved", |_, it| text(&it.1.reserved.amounts().collect()).into()),
        ("frameworks", |_, it| it.1.frameworks.len().into()),
        ("consumed", |_, it| it.2.map(|_| text(&it.1.consumed)).into()),
        ("guarantees", |_, it| it.2.map(|it| text(&it.guarantees)).into()),
        ("limits", |_, it| it.2.map(|it| text(&it.limits)).into()),
    ];
    page(frame, request, &mut rows.into_iter(), &[("role", |_, it| (&**it.0).into())], others)
}

#[cfg(test)]
mod tests {
    use statemachine::testing::World;

    use super::*;

    #[test]
    fn a_parent_has_the_share_of_its_descendants_but_not_their_frameworks() {
        let mut world = World::new();
        world.agent("cpus:4;mem:512;disk:100");
        let framework = world.framework(&["eng/web"]);
        world.launch(framework, "t", "cpus:1;disk:50");
        world.allocate();
        let roles = totals(&world.state);
        let figures: Vec<_> = roles.values().map(|it| (it.share, it.frameworks.len())).collect();
        assert_eq!(figures, [(percent(0.5), 0), (percent(0.5), 1)]);
    }
}
