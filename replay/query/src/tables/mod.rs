//! Filters, searches, sorts and pages a table. Only the rows of the requested page are rendered.

pub(crate) mod agents;
pub(crate) mod frameworks;
pub(crate) mod roles;
mod search;
mod selection;
pub(crate) mod tasks;

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use protocol::redact::uri_passwords;
use protocol::v1::FrameworkInfo;
use serde_json::Value;
use statemachine::resources::{Name, Resources, Scalar};
use statemachine::{AgentId, FrameworkId, State, Time};

pub(crate) use self::search::{SearchText, contains};
use self::selection::Selection;
use crate::frame::Frame;
use crate::request::{Error, Request, invalid};

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cell<'a> {
    Null,
    Integer(u64),
    Scalar(Scalar),
    Text(Cow<'a, str>),
}

impl<'a> From<&'a str> for Cell<'a> {
    fn from(text: &'a str) -> Self {
        Self::Text(text.into())
    }
}

impl From<String> for Cell<'_> {
    fn from(text: String) -> Self {
        Self::Text(text.into())
    }
}

impl From<Time> for Cell<'_> {
    fn from(time: Time) -> Self {
        Self::Integer(time.0)
    }
}

impl From<usize> for Cell<'_> {
    fn from(count: usize) -> Self {
        Self::Integer(count as u64)
    }
}

impl<T: Into<Self>> From<Option<T>> for Cell<'_> {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

impl Cell<'_> {
    /// Masks URI passwords, which a search or filter could otherwise guess.
    fn masked(text: &str) -> Self {
        uri_passwords(text).into_owned().into()
    }

    fn sum(resources: &Resources, name: &Name) -> Self {
        Self::Scalar(statemachine::resources::Quantities::of(resources).get(name))
    }

    fn text(&self) -> &str {
        if let Self::Text(text) = self { text } else { "" }
    }

    fn into_json(self) -> Value {
        match self {
            Self::Null => Value::Null,
            Self::Integer(number) => number.into(),
            Self::Scalar(scalar) => scalar.to_f64().into(),
            Self::Text(text) => text.into(),
        }
    }
}

pub(crate) type Column<'a, T> = (&'static str, fn(&'a Frame, T) -> Cell<'a>);

/// The API id and the name of each agent and framework.
#[derive(Debug)]
pub(crate) struct Labels {
    agents: HashMap<AgentId, (String, Arc<str>), foldhash::fast::FixedState>,
    frameworks: BTreeMap<FrameworkId, (Arc<str>, FrameworkInfo)>,
}

impl Labels {
    pub(crate) fn of(state: &State) -> Self {
        let agents = state.agents.iter().map(|(id, it)| (id, &it.description.hostname));
        let agents = agents.chain(state.gone_agents.iter().map(|(id, it)| (id, &it.hostname)));
        Self {
            agents: agents.map(|(id, name)| (*id, (state.agent_text(*id), name.clone()))).collect(),
            frameworks: frameworks::all(state)
                .map(|(it, _)| (it.id, (it.wire_id.clone(), decode(&it.description.payload))))
                .collect(),
        }
    }
}

impl Frame {
    /// Maps the agent and framework ids among `words` to host names and framework names.
    pub(crate) fn names<'a>(&self, words: impl Iterator<Item = &'a str>) -> Value {
        let name = |word: &str| match self.state.framework_ids.get(word) {
            Some(id) => Some(Cell::masked(self.framework_name(*id).text())),
            None => Some(self.hostname(self.state.parse_agent(word)?)),
        };
        words.filter_map(|word| Some((word, name(word)?.into_json()))).collect()
    }

    fn agent_id(&self, id: AgentId) -> Cell<'_> {
        self.labels()
            .agents
            .get(&id)
            .map_or_else(|| self.state.agent_text(id).into(), |it| it.0.as_str().into())
    }

    fn hostname(&self, id: AgentId) -> Cell<'_> {
        self.labels().agents.get(&id).map(|it| &*it.1).into()
    }

    fn framework_id(&self, id: FrameworkId) -> Cell<'_> {
        self.labels().frameworks.get(&id).map(|it| &*it.0).into()
    }

    fn framework_info(&self, id: FrameworkId) -> Option<&FrameworkInfo> {
        self.labels().frameworks.get(&id).map(|it| &it.1)
    }

    fn framework_name(&self, id: FrameworkId) -> Cell<'_> {
        self.framework_info(id).map(|it| &*it.name).into()
    }
}

fn decode<M: prost::Message + Default>(payload: &[u8]) -> M {
    M::decode(payload).unwrap_or_default()
}

fn render<'a, T: Copy>(frame: &'a Frame, row: T, columns: &[Column<'a, T>]) -> Value {
    columns.iter().map(|(name, cell)| (*name, cell(frame, row).into_json())).collect()
}

/// Renders one page. `search` covers the `searched` columns; filters and `sort` cover the `others` too.
pub(crate) fn page<'a, T: Copy>(
    frame: &'a Frame,
    request: &Request,
    rows: &mut dyn Iterator<Item = T>,
    searched: &[Column<'a, T>],
    others: &[Column<'a, T>],
) -> Result<Value, Error> {
    let words = search::words(request);
    let mut found = rows.filter(|row| {
        words
            .iter()
            .all(|word| searched.iter().any(|(_, cell)| contains(cell(frame, *row).text(), word)))
    });
    filtered_page(frame, request, &mut found, &[searched, others].concat())
}

/// Filters, sorts and renders rows that have already been searched.
fn filtered_page<'a, T: Copy>(
    frame: &'a Frame,
    request: &Request,
    rows: &mut dyn Iterator<Item = T>,
    columns: &[Column<'a, T>],
) -> Result<Value, Error> {
    let sort = request.get("sort").map(|sort| {
        let column = columns.iter().find(|it| it.0 == sort.strip_prefix('-').unwrap_or(sort));
        column.ok_or_else(|| invalid("sort", &format!("unknown column '{sort}'")))
    });
    let sort = sort.transpose()?;
    let filters: Vec<_> =
        columns.iter().filter_map(|(name, cell)| Some((cell, request.get(name)?))).collect();
    let is_descending = request.get("sort").is_some_and(|it| it.starts_with('-'));
    let mut selection = Selection::new(request.window(usize::MAX)?, is_descending);
    let mut matching = Vec::new();
    for row in rows {
        if filters.iter().all(|(cell, value)| cell(frame, row).text() == *value) {
            selection.push(sort.map_or(Cell::Null, |(_, cell)| cell(frame, row)));
            matching.push(row);
        }
    }
    let items: Value =
        selection.into_page().map(|position| render(frame, matching[position], columns)).collect();
    Ok([("total", matching.len().into()), ("items", items)].into_iter().collect())
}
