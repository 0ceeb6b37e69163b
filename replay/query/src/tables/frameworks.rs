//! The framework and offer tables.

use history::resolve::framework_workload;
use serde_json::Value;
use statemachine::framework::Framework;
use statemachine::offer::Offer;
use statemachine::resources::{Name, Quantities, Scalar};
use statemachine::{Connection, Role, State, Time};

use super::{Cell, Column, page};
use crate::frame::Frame;
use crate::request::{Error, Request};

/// Returns registered frameworks, then completed ones with their removal time.
pub(super) fn all(state: &State) -> impl Iterator<Item = (&Framework, Option<Time>)> {
    let completed = state.completed_frameworks.iter().map(|it| (&*it.framework, Some(it.ended_at)));
    state.frameworks.values().map(|it| (&**it, None)).chain(completed)
}

pub(super) fn connection(connection: Connection) -> &'static str {
    match connection {
        Connection::Connected(_) => "ACTIVE",
        Connection::Awaited { .. } => "RECOVERED",
        Connection::Disconnected { .. } => "DISCONNECTED",
    }
}

/// Converts a share to percent.
pub(super) fn percent(share: f64) -> Scalar {
    Scalar::from_f64(100.0 * share)
}

fn roles<'a>(roles: impl Iterator<Item = &'a Role>) -> Cell<'static> {
    roles.map(|it| &**it).collect::<Vec<_>>().join(", ").into()
}

pub(crate) fn list(frame: &Frame, request: &Request) -> Result<Value, Error> {
    let (shares, none) = (frame.state.shares(), Quantities::default());
    let mut rows = all(&frame.state).map(|(it, ended)| {
        let used = shares.frameworks.get(&it.id).unwrap_or(&none);
        (it, ended, (used, percent(shares.of_framework(it.id))))
    });
    page(
        frame,
        request,
        &mut rows,
        &[
            ("framework_id", |frame, (it, ..)| frame.framework_id(it.id)),
            ("name", |frame, (it, ..)| frame.framework_name(it.id)),
            ("state", |_, (it, ended, _)| {
                ended.map_or(connection(it.connection), |_| "COMPLETED").into()
            }),
            ("roles", |_, (it, ..)| roles(it.description.roles.iter())),
            ("user", |_, (it, ..)| (&*it.description.user).into()),
            ("principal", |_, (it, ..)| it.description.principal.as_deref().into()),
        ],
        &[
            ("webui_url", |frame, (it, ..)| {
                frame
                    .framework_info(it.id)
                    .and_then(|it| it.webui_url.as_deref())
                    .map_or(Cell::Null, Cell::masked)
            }),
            ("workload", |_, (it, ..)| framework_workload(it).into()),
            ("builtin", |frame, (it, ..)| {
                usize::from(frame.scheduler.framework == Some(it.id)).into()
            }),
            ("suppressed", |_, (it, ..)| roles(it.suppressed.iter())),
            ("tasks", |frame, (it, ..)| frame.state.tasks_of(it.id).count().into()),
            ("offers", |_, (it, ..)| it.offers.len().into()),
            ("cpus", |_, (.., (used, _))| Cell::Scalar(used.get(&Name::Cpus))),
            ("mem", |_, (.., (used, _))| Cell::Scalar(used.get(&Name::Mem))),
            ("share", |_, (.., (_, share))| Cell::Scalar(share)),
            ("registered", |_, (it, ..)| it.registered_at.into()),
            ("removed", |_, (_, ended, _)| ended.into()),
        ],
    )
}

pub(crate) fn offers(frame: &Frame, request: &Request) -> Result<Value, Error> {
    let searched: &[Column<'_, &Offer>] = &[
        ("offer_id", |frame, it| frame.state.offer_text(it.id).into()),
        ("framework_name", |frame, it| frame.framework_name(it.framework)),
        ("hostname", |frame, it| frame.hostname(it.agent)),
        ("role", |_, it| (&*it.role).into()),
    ];
    let others: &[Column<'_, &Offer>] = &[
        ("framework_id", |frame, it| frame.framework_id(it.framework)),
        ("agent_id", |frame, it| frame.agent_id(it.agent)),
        ("cpus", |_, it| Cell::sum(&it.resources, &Name::Cpus)),
        ("mem", |_, it| Cell::sum(&it.resources, &Name::Mem)),
        ("resources", |_, it| it.resources.to_string().into()),
        ("expires", |_, it| it.until.into()),
    ];
    let visible =
        frame.state.offers.values().filter(|it| frame.state.frameworks.contains_key(&it.framework));
    page(frame, request, &mut visible.map(|it| &**it), searched, others)
}
