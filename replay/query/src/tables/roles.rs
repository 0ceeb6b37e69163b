//! The role tree. A role's figures include its descendants.

use std::collections::BTreeMap;

use protocol::access::Action;
use serde_json::Value;
use statemachine::Role;
use statemachine::quota::{Amounts, Quota};
use statemachine::resources::{Name, Quantities, Scalar};

use super::frameworks::share;
use super::{Cell, Column, page};
use crate::frame::Frame;
use crate::request::{Error, Request};

#[derive(Default)]
struct Totals {
    allocated: Quantities,
    reserved: Quantities,
    frameworks: usize,
}

type Row<'a> = (&'a Role, &'a Totals, Option<&'a Quota>);

fn text(amounts: &Amounts) -> String {
    amounts.iter().map(|(name, amount)| format!("{name}:{amount}")).collect::<Vec<_>>().join(";")
}

pub(crate) fn list(frame: &Frame, request: &Request) -> Result<Value, Error> {
    let (state, rights) = (&frame.state, &request.viewer.rights);
    let mut roles = BTreeMap::<Role, Totals>::new();
    let mut update = |role: &Role, change: &dyn Fn(&mut Totals)| {
        role.ancestors().chain([role.clone()]).for_each(|it| change(roles.entry(it).or_default()));
    };
    for (role, held) in state.book.held.by_role().filter(|it| !it.1.quantities.is_empty()) {
        update(role, &|it| it.allocated.add_all(&held.quantities));
    }
    // View filtering relabels the offers of hidden roles as `*`, which does not hold them.
    for offer in state
        .offers
        .values()
        .filter(|it| state.book.held.of(&(it.framework, it.role.clone())).is_some())
    {
        update(&offer.role, &|it| it.allocated.remove_all(&Quantities::of(&offer.resources)));
    }
    for (role, reserved) in &state.book.reserved {
        update(role, &|it| it.reserved.add_all(reserved));
    }
    for role in state.frameworks.values().flat_map(|it| it.description.roles.iter()) {
        update(role, &|it| it.frameworks += 1);
    }
    for role in state.weights.keys().chain(state.quotas.keys()) {
        update(role, &|_| ());
    }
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
        ("share", |frame, it| share(frame, &it.1.allocated)),
        ("cpus", |_, it| Cell::Scalar(it.1.allocated.get(&Name::Cpus))),
        ("mem", |_, it| Cell::Scalar(it.1.allocated.get(&Name::Mem))),
        ("reserved", |_, it| text(&it.1.reserved.amounts().collect()).into()),
        ("frameworks", |_, it| it.1.frameworks.into()),
        ("guarantees", |_, it| it.2.map(|it| text(&it.guarantees)).into()),
        ("limits", |_, it| it.2.map(|it| text(&it.limits)).into()),
    ];
    page(frame, request, &mut rows.into_iter(), &[("role", |_, it| (&**it.0).into())], others)
}
