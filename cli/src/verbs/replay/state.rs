//! `mesolith replay state`: prints the cluster state at any point.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufWriter, Write};

use clap::Args;
use cli_client::table;
use history::resolve::replace_names;
use history::states::States;
use history::workloads::{self, ItemKind};
use protocol::v1::master::Response;
use protocol::v1::master::response::{GetState, Type};
use replay::{Fact, Facts, Field, Filter, Journal, Kind, Moment, PastError, Unknown};

use super::log::Page;
use super::place::Place;
use super::remote::{PAGE, Remote, moment};
use super::slot_index::SlotIndex;
use super::source::Source;
use super::workloads::{WorkloadFilters, Workloads};

const EXAMPLES: &str = "\
Examples:
  mesolith replay state DIR
  mesolith replay state DIR --at 2026-11-20T14:02:03Z --agent S0
  mesolith replay state DIR --at 1200 --service web
  mesolith replay state DIR --at 1200 --json | jq '.get_state.get_tasks.tasks[].task_id.value'";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct State {
    /// Index, UTC time such as 2026-11-20T14:02:03Z, or now
    #[arg(long, value_name = "INDEX|TIME", default_value = "now")]
    at: Moment,

    /// Only this framework, by id or name, and its tasks, executors and offers
    #[arg(long, value_name = "ID")]
    framework: Option<String>,

    /// Only this task, by id or name
    #[arg(long, value_name = "ID")]
    task: Option<String>,

    /// Only this agent, by id, id suffix such as S0, or hostname, and the items on it
    #[arg(long, value_name = "ID")]
    agent: Option<String>,

    /// Only this role and its descendants
    #[arg(long)]
    role: Option<String>,

    /// Only this offer; an id suffix such as O12 is enough
    #[arg(long, value_name = "ID")]
    offer: Option<String>,

    #[command(flatten)]
    workloads: WorkloadFilters,

    /// Include the completed tasks and frameworks that the master retained
    #[arg(long, short)]
    all: bool,

    /// Print a v1 `GET_STATE` response, which includes completed items, with the further keys `services` and `jobs`
    #[arg(long, conflicts_with = "all")]
    json: bool,

    #[command(flatten)]
    pub(super) source: Source,
}

/// The facts of each item, by kind.
type Rows = BTreeMap<Kind, Vec<Facts>>;

impl State {
    pub(super) fn print(&self, journal: &Journal) -> anyhow::Result<()> {
        let filter = self.filter();
        let mut past = self.past(journal, &filter)?;
        let mut index = None;
        if let Some(id) = self.possible_index() {
            let of_task = |id: &str| Filter::default().with(Field::Task, [id.to_owned()]);
            let lines =
                history::search(journal, 0..=Place::of(&past, journal).index, &of_task(id))?;
            index = SlotIndex::find(id, &lines.collect::<Result<Vec<_>, _>>()?);
            if let Some(index) = index.as_ref().filter(|_| filter == of_task(id)) {
                past = self.past(journal, &of_task(&index.slot))?;
            }
        }
        let workloads = Workloads(workloads::rows(&past, true));
        if self.json && self.is_unfiltered() {
            return print_json(master::get_state(&past.cluster), &workloads);
        }
        let (rows, place) = (replay::rows(&past.cluster), Place::of(&past, journal));
        self.output((rows, workloads), index.as_ref(), &past.cluster.cluster.id, &place, || {
            Ok(master::get_state(&past.cluster))
        })
    }

    pub(super) fn print_remote(&self, remote: &Remote) -> anyhow::Result<()> {
        #[derive(serde::Deserialize)]
        struct Row {
            kind: ItemKind,
            fields: Facts,
        }
        let listing = remote.listing::<Row>(None, self.at)?;
        let (mut rows, mut workloads) = (Rows::new(), Workloads::default());
        for row in listing.items {
            match row.kind {
                ItemKind::Cluster(kind) => rows.entry(kind).or_default().push(row.fields),
                ItemKind::Scheduler(kind) => workloads.0.entry(kind).or_default().push(row.fields),
            }
        }
        let mut index = None;
        if let Some(id) = self.possible_index() {
            let until = moment(Moment::Index(listing.after.index));
            let query =
                [(Field::Task.name(), id.to_owned()), ("to", until), ("limit", PAGE.to_string())];
            index = SlotIndex::find(id, &remote.get::<Page>("log", &query)?.items);
        }
        let at = [("at", listing.after.index.to_string())];
        self.output((rows, workloads), index.as_ref(), &listing.cluster_id, &listing.after, || {
            remote.get("get-state", &at)
        })
    }

    fn possible_index(&self) -> Option<&str> {
        self.task.as_deref().filter(|id| SlotIndex::is_possible(id))
    }

    fn output(
        &self,
        (mut rows, mut workloads): (Rows, Workloads),
        index: Option<&SlotIndex>,
        cluster: &str,
        place: &Place,
        get_state: impl FnOnce() -> anyhow::Result<GetState>,
    ) -> anyhow::Result<()> {
        if let (Some(index), Some(tasks)) = (index, rows.get_mut(&Kind::Task)) {
            for row in tasks {
                index.rewrite_row(row);
            }
        }
        let filter = replace_names(&self.filter(), |field, name| ids_named(&rows, field, name));
        if self.json && self.is_unfiltered() {
            return print_json(get_state()?, &workloads);
        }
        let selection = self.workloads.selection();
        let unknown = unknown(&filter, &rows, cluster, place.index)
            .or_else(|| workloads.unknown(&selection, &format!("at index {}", place.index)));
        if let Some(unknown) = unknown {
            return Err(unknown.into());
        }
        workloads.retain(&selection, &Filter::default());
        let tasks = workloads.tasks();
        let is_selected = |row: &Facts| {
            selection.is_empty() || Field::Task.named(row).any(|it| tasks.contains(it))
        };
        for rows in rows.values_mut() {
            rows.retain(|row| filter.takes_facts(row) && is_selected(row));
        }
        if selection.is_empty() {
            // One task is reconstructed without the scheduler's state, so a master's answer omits it too.
            workloads.0.retain(|_, _| self.task.is_none());
            workloads.retain(&selection, &filter);
        }
        if self.json {
            let mut state = get_state()?;
            if let Some(index) = index {
                index.rewrite_state(&mut state);
            }
            select(&mut state, &rows);
            return print_json(state, &workloads);
        }
        if !self.all && filter.is_empty() {
            // A task stays listed until its terminal update is acknowledged.
            let has_value = |row: &Facts, name| row.get(name).is_some_and(|it| !it.is_empty());
            let is_completed =
                |row: &Facts| has_value(row, "ended") && !has_value(row, "unacknowledged");
            for rows in rows.values_mut() {
                rows.retain(|row| !is_completed(row));
            }
        }
        Ok(write(&mut BufWriter::new(io::stdout()), cluster, place, rows, workloads)?)
    }

    fn is_unfiltered(&self) -> bool {
        self.filter().is_empty() && self.workloads.selection().is_empty()
    }

    /// Reconstructs a state that contains at least the filtered items.
    fn past(&self, journal: &Journal, filter: &Filter) -> Result<States, PastError> {
        let mut asked = filter.asked();
        let single = match (asked.next(), asked.next()) {
            _ if !self.workloads.selection().is_empty() => None,
            (Some((Field::Task, task)), None) => journal.past_of_task(task, self.at)?,
            (Some((Field::Offer, offer)), None) => match replay::offer_number(offer) {
                Some(id) => journal.past_of_offer(id, self.at)?,
                None => None,
            },
            _ => None,
        };
        let single =
            single.map(|it| States::new(it.index, it.state, scheduler_core::State::default()));
        single.map_or_else(|| States::at(journal, self.at), Ok)
    }

    fn filter(&self) -> Filter {
        let asked = [
            (Field::Framework, &self.framework),
            (Field::Task, &self.task),
            (Field::Agent, &self.agent),
            (Field::Role, &self.role),
            (Field::Offer, &self.offer),
        ];
        let with = |filter: Filter, (field, name): (_, &Option<String>)| {
            filter.with(field, name.iter().cloned())
        };
        asked.into_iter().fold(Filter::default(), with)
    }
}

/// Returns the ids of the items that have this name or hostname, or none if the name is itself an id.
fn ids_named(rows: &Rows, field: Field, name: &str) -> BTreeSet<String> {
    let (kind, key) = match field {
        Field::Framework => (Kind::Framework, "name"),
        Field::Task => (Kind::Task, "name"),
        Field::Agent => (Kind::Agent, "hostname"),
        _ => return BTreeSet::new(),
    };
    let items = || rows.get(&kind).into_iter().flatten();
    if items().flat_map(|row| field.named(row)).any(|id| field.is_asked(name, id)) {
        return BTreeSet::new();
    }
    let is_name =
        |it: &String| it == name || (kind == Kind::Agent && it.eq_ignore_ascii_case(name));
    let named = items().filter(|row| row.get(key).is_some_and(|it| it.texts().iter().any(is_name)));
    named.flat_map(|row| field.named(row)).map(str::to_owned).collect()
}

/// Returns the error for the first filter value that matches nothing.
fn unknown(filter: &Filter, rows: &Rows, cluster: &str, index: u64) -> Option<Unknown> {
    let is_known = |(field, name): &(Field, &str)| {
        let single = Filter::default().with(*field, [(*name).to_owned()]);
        rows.values().flatten().any(|row| single.takes_facts(row))
    };
    let asked = filter.asked().find(|asked| !is_known(asked))?;
    Some(Unknown::among(rows, cluster, asked, format!("at index {index}")))
}

fn print_json(state: GetState, workloads: &Workloads) -> anyhow::Result<()> {
    #[derive(serde::Serialize)]
    struct Output {
        #[serde(flatten)]
        response: Response,
        #[serde(flatten)]
        workloads: serde_json::Map<String, serde_json::Value>,
    }
    let r#type = Some(Type::GetState as i32);
    let response = Response { r#type, get_state: Some(state), ..Response::default() };
    Ok(table::print_object(&Output { response, workloads: workloads.to_json() })?)
}

/// Reduces a `GET_STATE` response to the items in `rows`. A framework also stays if one of its offers does.
fn select(state: &mut GetState, rows: &Rows) {
    let has = |kind: Kind, names: &[&str]| {
        let is_named = |row: &Facts| {
            row.0.iter().zip(names).all(|((_, fact), name)| fact.texts().iter().eq([*name]))
        };
        rows.get(&kind).is_some_and(|rows| rows.iter().any(is_named))
    };
    let id = |id: Option<&str>| id.unwrap_or_default().to_owned();
    if let Some(tasks) = &mut state.get_tasks {
        let lists = [&mut tasks.tasks, &mut tasks.unreachable_tasks, &mut tasks.completed_tasks];
        for tasks in lists {
            tasks.retain(|it| has(Kind::Task, &[&it.task_id.value, &it.framework_id.value]));
        }
    }
    if let Some(agents) = &mut state.get_agents {
        let agent_id = |info: &protocol::v1::AgentInfo| id(info.id.as_ref().map(|id| &*id.value));
        agents.agents.retain(|it| has(Kind::Agent, &[&agent_id(&it.agent_info)]));
        agents.recovered_agents.retain(|it| has(Kind::Agent, &[&agent_id(it)]));
    }
    if let Some(frameworks) = &mut state.get_frameworks {
        let lists = [&mut frameworks.frameworks, &mut frameworks.completed_frameworks];
        for frameworks in lists {
            frameworks.retain_mut(|it| {
                it.offers.retain(|offer| has(Kind::Offer, &[&offer.id.value]));
                let framework = id(it.framework_info.id.as_ref().map(|id| &*id.value));
                !it.offers.is_empty() || has(Kind::Framework, &[&framework])
            });
        }
    }
    if let Some(executors) = &mut state.get_executors {
        executors.executors.retain(|it| {
            let info = &it.executor_info;
            let framework = id(info.framework_id.as_ref().map(|id| &*id.value));
            has(Kind::Executor, &[&info.executor_id.value, &framework, &it.agent_id.value])
        });
    }
}

/// Writes the position, then one table per kind of item.
fn write(
    out: &mut impl Write,
    cluster: &str,
    place: &Place,
    rows: Rows,
    workloads: Workloads,
) -> io::Result<()> {
    writeln!(out, "cluster {cluster} after {place}")?;
    for (kind, rows) in rows.into_iter().filter(|(_, rows)| !rows.is_empty()) {
        write!(out, "\n{}\n{}", kind.plural(), listing(rows, cluster))?;
    }
    workloads.write(out, |rows| listing(rows, cluster))?;
    out.flush()
}

/// Formats items of one kind as a table, omitting empty columns.
pub(super) fn listing(rows: Vec<Facts>, cluster: &str) -> String {
    let rows: Vec<_> = rows.into_iter().map(|row| row.shortened(cluster)).collect();
    let text = |row: &Facts, name: &str| row.get(name).map_or_default(Fact::to_string);
    // All items of a kind have the same facts in the same order.
    let names = rows.iter().take(1).flat_map(|row| row.0.iter().map(|(name, _)| &**name));
    let has_value = |name: &&str| rows.iter().any(|row| !text(row, name).is_empty());
    let columns: Vec<&str> = names.filter(has_value).collect();
    let headings = columns.iter().map(|name| name.to_uppercase()).collect();
    let cells = |row| columns.iter().map(|name| table::or_dash(&text(row, name))).collect();
    let lines: Vec<_> = std::iter::once(headings).chain(rows.iter().map(cells)).collect();
    table::align(&lines)
}
