//! `/roles`: weight, quota and resources of each role, including its descendants.

use std::collections::BTreeMap;

use serde::Serialize;
use statemachine::resources::{Name, Quantities, Scalar};
use statemachine::{Role, State};

use super::list;
use crate::auth::Permissions;
use crate::views::roles::RoleView;

/// Scalar resources by name: clients read these as numbers.
type Numbers = BTreeMap<String, f64>;

#[derive(Serialize)]
struct Roles<R: Serialize> {
    roles: R,
}

#[derive(Serialize)]
struct Row {
    name: String,
    weight: f64,
    quota: Quota,
    resources: Numbers,
    allocated: Numbers,
    offered: Numbers,
    reserved: Numbers,
    frameworks: Vec<String>,
}

#[derive(Serialize)]
struct Quota {
    role: String,
    guarantee: Numbers,
    limit: Numbers,
    consumed: Numbers,
}

/// Renders `/roles`.
pub(crate) fn roles(state: &State, permissions: &Permissions) -> impl Serialize + use<> {
    let rows = crate::views::roles::roles(state, permissions);
    let rows: Vec<_> = rows.iter().map(|(name, view)| row(state, name, view)).collect();
    Roles { roles: list(rows) }
}

fn row(state: &State, name: &Role, view: &RoleView) -> Row {
    let quota = state.quotas.get(name).cloned().unwrap_or_default();
    let small = |held: &Quantities| numbers(held.amounts());
    let mut resources = view.allocated.clone();
    resources.add_all(&view.offered);
    let wire_id = |id| state.frameworks.get(id).map(|framework| framework.wire_id.to_string());
    Row {
        name: name.to_string(),
        weight: view.weight,
        quota: Quota {
            role: name.to_string(),
            guarantee: numbers(quota.guarantees),
            limit: numbers(quota.limits),
            consumed: small(&view.consumed),
        },
        resources: small(&resources),
        allocated: small(&view.allocated),
        offered: small(&view.offered),
        reserved: small(&view.reserved),
        frameworks: view.frameworks.iter().filter_map(wire_id).collect(),
    }
}

fn numbers(amounts: impl IntoIterator<Item = (Name, Scalar)>) -> Numbers {
    amounts.into_iter().map(|(name, amount)| (name.to_string(), amount.to_f64())).collect()
}
