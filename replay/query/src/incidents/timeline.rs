//! Gives each problem its timeline: what was wrong around it as it began, and what had changed before. It blames none of these.
//!
//! A change appears because of the object that it is about, whatever its kind.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use event_log::incidents::{Incident, Report};
use history::notes::{Category, Note, Object, Recorded};
use history::topics::{Topic, path_of};
use journal::Subject;
use platform_state::conditions::Code;
use platform_state::webhooks::Severity;
use scheduler_core::Event;
use scheduler_core::model::{Path, Service};
use statemachine::{AgentId, Time};

use super::conditions;
use super::dependencies::Graph;
use super::describe::Draft;
use super::folding::{QUIET_MS, TOGETHER_MS, by_object, members};
use super::merge::Merger;
use super::search::{Found, Search};
use super::trace::{attribute, last_change, trace};

/// How far a timeline reaches back.
const WINDOW_MS: u64 = 15 * 60_000;
/// Allows for the difference between the clocks of the masters and the agents.
const SKEW_MS: u64 = 2000;
/// The number of a report's first items that get a timeline.
const TIMELINES_MAX: usize = 20;
/// The number of changes before and during a problem, of the problems that precede them, and of all problems.
const CHANGES_MAX: usize = 10;
const LATER_CHANGES_MAX: usize = 5;
const LEADING_PROBLEMS: usize = 2;
const PROBLEMS_MAX: usize = 6;
/// The number of the latest entries that are read of each topic, and in one report.
const TOPIC_ENTRIES_MAX: usize = 50;
const ENTRIES_MAX: usize = 2000;
/// The facts that limit an event of the cluster to some objects.
const SUBJECT_FACTS: [&str; 12] = [
    "quotas",
    "weights",
    "role",
    "roles",
    "hostname",
    "hostnames",
    "machines",
    "framework_id",
    "task_id",
    "group",
    "webhook",
    "member",
];

/// The objects whose problems and changes a timeline lists.
struct Surroundings {
    /// The workload's dependencies, deepest first, and then the workload itself.
    needed: Vec<String>,
    /// The paths of those, of their other clients, and of the groups and namespaces above them.
    paths: BTreeSet<String>,
    hosts: BTreeSet<String>,
    /// The agents of those hosts.
    agents: Vec<AgentId>,
}

struct Reader<'r, 's> {
    search: &'r mut Search<'s>,
    report: &'r Report,
    has_values: bool,
    budget: usize,
}

pub(super) fn add(
    search: &mut Search<'_>,
    (report, graph): (&Report, &Graph),
    items: &mut [Incident],
    has_values: bool,
) -> Found<()> {
    let is_failure = |it: &&mut Incident| it.code().is_some_and(|code| !code.is_risk());
    let items = items.iter_mut().filter(is_failure).take(TIMELINES_MAX);
    let items: Vec<_> = items.map(|item| (Surroundings::of(search, graph, item), item)).collect();
    let mut reader = Reader { search, report, has_values, budget: ENTRIES_MAX };
    let subjects: BTreeSet<_> =
        items.iter().flat_map(|(around, _)| around.change_topics()).collect();
    reader.search.look_up(subjects)?;
    for (mut around, item) in items {
        let mut problems = reader.problems(item, &mut around)?;
        let later = problems.split_off(LEADING_PROBLEMS.min(problems.len()));
        let (before, during) =
            (reader.changes(item.onset(), &around)?, reader.changes_during(item, &around)?);
        item.timeline = [problems, before, during, later].concat();
        link_kill(reader.search, item);
    }
    Ok(())
}

fn service<'a>(search: &Search<'a>, name: &str) -> Option<&'a Service> {
    let id = name.parse::<Path>().ok().filter(|_| name.starts_with('/'))?;
    search.newest.scheduler.services.get(&id).map(AsRef::as_ref)
}

impl Surroundings {
    fn of(search: &Search<'_>, graph: &Graph, item: &Incident) -> Self {
        let mut needed: Vec<String> = item.clues.dependencies.iter().rev().cloned().collect();
        needed.extend(matches!(&*item.object, "service" | "job").then(|| item.name.clone()));
        let others = graph.clients(&needed).into_iter().chain(item.clues.claimant.clone());
        // A certificate belongs to the service that routes its name.
        let routing = search.newest.scheduler.services.values().filter(|service| {
            item.object == "certificate"
                && scheduler_core::ingress::routes(service)
                    .iter()
                    .any(|route| route.host == item.name)
        });
        let mut paths = BTreeSet::new();
        for name in needed.iter().cloned().chain(others).chain(routing.map(|it| it.id.to_string()))
        {
            let path = path_of(&name);
            paths.extend(path.match_indices('/').skip(1).map(|(end, _)| path[..end].to_owned()));
            paths.insert(path);
        }
        let instances = needed
            .iter()
            .filter_map(|name| service(search, name))
            .flat_map(|it| it.instances.values());
        let agents =
            instances.filter_map(|instance| search.newest.cluster.agents.get(&instance.agent));
        let own = members(item).filter(|it| it.object == "host" || it.task_id.is_some());
        let hosts = agents
            .map(|it| it.description.hostname.to_string())
            .chain(own.filter_map(|it| it.host.clone()));
        let hosts = hosts.collect();
        let mut around = Self { needed, paths, hosts: BTreeSet::new(), agents: Vec::new() };
        around.add_hosts(search, hosts);
        around
    }

    fn add_hosts(&mut self, search: &Search<'_>, mut hosts: BTreeSet<String>) {
        hosts.retain(|it| !self.hosts.contains(it));
        if !hosts.is_empty() {
            let agents = search.newest.cluster.agents.values();
            let named = agents.filter(|it| hosts.contains(&*it.description.hostname));
            self.agents.extend(named.map(|it| it.id));
            self.hosts.append(&mut hosts);
        }
    }

    fn host_topics(&self) -> Vec<Subject> {
        self.agents.iter().map(|it| Topic::Host(*it).into()).collect()
    }

    fn change_topics(&self) -> Vec<Subject> {
        let categories = [Category::Change, Category::Access, Category::Start];
        let below = self.paths.iter().flat_map(|path| categories.map(|it| Topic::Below(path, it)));
        below
            .chain([Topic::Below("", Category::Change)])
            .map(Subject::from)
            .chain(self.host_topics())
            .collect()
    }
}

impl Reader<'_, '_> {
    /// Returns the entries of a period.
    fn range(&self, onset: u64, after_ms: u64) -> Found<RangeInclusive<u64>> {
        let journal = self.search.journal;
        let last = journal.first_since(Time(onset + after_ms + 1))?.saturating_sub(1);
        Ok(journal.first_since(Time(onset.saturating_sub(WINDOW_MS)))?
            ..=last.min(self.report.entries.1))
    }

    /// Lists the latest entries about some subjects, newest first.
    fn entries(&mut self, subjects: Vec<Subject>, range: &RangeInclusive<u64>) -> Found<Vec<u64>> {
        self.search.look_up(subjects.iter().copied())?;
        let mut found = BTreeSet::new();
        for subject in subjects {
            found.extend(self.search.before(subject, *range.end(), TOPIC_ENTRIES_MAX)?);
        }
        Ok(found.into_iter().rev().take_while(|index| range.contains(index)).collect())
    }

    /// Takes one entry from the report's limit.
    fn may_read(&mut self) -> bool {
        self.budget = self.budget.saturating_sub(1);
        self.budget > 0
    }

    /// Lists the problems of the hosts and dependencies that were present as an item began, with one line for each object.
    fn problems(&mut self, item: &Incident, around: &mut Surroundings) -> Found<Vec<Incident>> {
        let (onset, report) = (item.onset(), self.report);
        let is_present = |other: &Incident| {
            let is_lasting = |code: Code| code.severity == Severity::Critical;
            other.code().is_some_and(|code| {
                !code.is_risk() && (is_lasting(code) || other.onset() + WINDOW_MS >= onset)
            }) && other.first <= onset + TOGETHER_MS
                && other.last + QUIET_MS >= onset
        };
        let is_needed = |it: &&Incident| around.needed.contains(&it.name);
        let listed = report.incidents.iter().filter(|it| it.name != item.name);
        let mut found: Vec<Incident> =
            listed.chain(&report.related).filter(is_needed).cloned().collect();
        let unlisted =
            around.needed.iter().filter(|name| report.host.is_some() || !report.covers(name));
        let paths: Vec<String> =
            unlisted.filter(|name| **name != item.name).map(|name| path_of(name)).collect();
        let subjects =
            paths.iter().map(|path| Topic::Below(path, Category::Failure).into()).collect();
        found.extend(self.failures(
            subjects,
            onset,
            |object| matches!(object, Object::Workload(name) if paths.contains(&path_of(name))),
        )?);
        found.retain(is_present);
        let hosts = found.iter().filter(|it| it.task_id.is_some()).filter_map(|it| it.host.clone());
        around.add_hosts(self.search, hosts.collect());
        found.extend(
            self.failures(around.host_topics(), onset, |it| matches!(it, Object::Host(_)))?,
        );
        let state = &self.search.newest.scheduler.platform.conditions;
        for condition in state.open.values().chain(state.ended.iter()) {
            let problem = &condition.problem;
            let is_near = match &*problem.kind {
                "host" => problem
                    .peers
                    .iter()
                    .chain([&problem.object])
                    .any(|it| around.hosts.contains(&**it)),
                "master" => item.object == "cluster",
                _ => {
                    around.needed.iter().any(|name| **name == *problem.object)
                        && self.search.may_view(&problem.object, condition.start)
                }
            };
            if is_near && *problem.object != *item.name && condition.start.0 <= report.until {
                found.push(conditions::describe(self.search, condition, report.until));
            }
        }
        found.retain(|it| is_present(it) && (it.object != "host" || it.name != item.name));
        let mut problems = by_object(found);
        problems.sort_by_key(|it| {
            (around.needed.iter().position(|name| *name == it.name), Reverse(it.onset()))
        });
        problems.dedup_by(|next, first| next.name == first.name);
        problems.truncate(PROBLEMS_MAX);
        for problem in &mut problems {
            // The condition of an object can have the cause that its task's failure lacks.
            problem.concurrent.retain(|other| problem.cause.is_none() && other.cause.is_some());
            problem.concurrent.truncate(1);
        }
        Ok(problems)
    }

    /// Reads and merges the failures of some objects around a moment.
    fn failures(
        &mut self,
        subjects: Vec<Subject>,
        onset: u64,
        selects: impl Fn(&Object) -> bool,
    ) -> Found<Vec<Incident>> {
        let (mut merger, range) = (Merger::default(), self.range(onset, TOGETHER_MS)?);
        for index in self.entries(subjects, &range)?.into_iter().rev() {
            if !self.may_read() {
                break;
            }
            let entry = self.search.entry(index)?;
            for note in entry.reported_notes().iter().filter(|it| it.category == Category::Failure)
            {
                let is_hidden = matches!(&note.object, Object::Workload(name) if !self.search.may_view(name, entry.batch.at));
                if selects(&note.object) && !is_hidden {
                    merger.add(Draft::of(self.search, &entry, note)?);
                }
            }
        }
        let mut found = Vec::new();
        for draft in merger.finish().0 {
            if draft.incident.is_any(&[Code::LOST, Code::EVACUATED]) {
                found.push(trace(self.search, draft, false)?);
            } else {
                let host = draft.agent.map(|id| self.search.hostname(id)).transpose()?;
                found.push(Incident { host, ..draft.incident });
            }
        }
        Ok(found)
    }

    /// Reads the changes of some entries, until it has enough.
    fn read_changes(&mut self, entries: Vec<u64>, around: &Surroundings) -> Found<Vec<Incident>> {
        let mut found = Vec::new();
        for index in entries {
            if found.len() >= CHANGES_MAX || !self.may_read() {
                break;
            }
            let entry = self.search.entry(index)?;
            let is_change =
                |it: &&Note<'_>| !matches!(it.category, Category::Failure | Category::Refusal);
            for note in entry.reported_notes().iter().filter(is_change) {
                if self.concerns(note, entry.batch.at, around)? {
                    let draft = Draft::of(self.search, &entry, note)?;
                    let mut change =
                        Incident { is_action: true, ..trace(self.search, draft, self.has_values)? };
                    // Its facts can name other teams.
                    if self.search.tenancy.is_some() && !matches!(note.object, Object::Workload(_))
                    {
                        change.evidence.clear();
                    }
                    found.push(change);
                }
            }
        }
        Ok(found)
    }

    /// Lists the first changes while a problem lasted, oldest first. One can be the cause of its later part.
    fn changes_during(&mut self, item: &Incident, around: &Surroundings) -> Found<Vec<Incident>> {
        let (onset, end) = (item.onset(), members(item).map(|it| it.last).max().unwrap_or(0));
        let first = self.range(onset, SKEW_MS)?.end() + 1;
        let last = *self.range(onset, end.saturating_sub(onset).min(WINDOW_MS))?.end();
        let mut entries = self.entries(around.change_topics(), &(first..=last))?;
        entries.reverse();
        let found = self.read_changes(entries, around)?.into_iter().take(LATER_CHANGES_MAX);
        Ok(found.map(|change| Incident { is_later: true, ..change }).collect())
    }

    /// Lists the latest changes before a moment, newest first. A stop counts for as long as its service stays stopped.
    fn changes(&mut self, onset: u64, around: &Surroundings) -> Found<Vec<Incident>> {
        let range = self.range(onset, SKEW_MS)?;
        let entries = self.entries(around.change_topics(), &range)?;
        let mut found = self.read_changes(entries, around)?;
        found.extend(self.scheduled_runs(onset, around));
        found.sort_by_key(|change| Reverse(change.first));
        found.dedup_by(|one, other| {
            (&one.name, &one.summary, &one.evidence)
                == (&other.name, &other.summary, &other.evidence)
        });
        found.truncate(CHANGES_MAX);
        for name in &around.needed {
            let is_stopped = service(self.search, name).is_none_or(|it| it.current.runs_nothing());
            if name.starts_with('/')
                && is_stopped
                && found.iter().all(|change| change.name != *name)
            {
                let latest = last_change(self.search, name, *range.end(), |_, _| true)?;
                found.extend(latest.filter(|(_, event)| halts(event)).map(|(change, _)| change));
            }
        }
        Ok(found)
    }

    /// Returns whether a change is about one of the surrounding objects, or about the whole cluster.
    fn concerns(&mut self, note: &Note<'_>, at: Time, around: &Surroundings) -> Found<bool> {
        Ok(match (&note.object, note.event) {
            // The changes that a release makes are notes of their own.
            (
                _,
                Recorded::Scheduler(
                    Event::ReleaseRequested { .. }
                    | Event::ReleaseSourceStored { .. }
                    | Event::Platform(platform_state::Event::People(_)),
                    _,
                ),
            ) => false,
            (Object::Workload(name), _) => {
                around.paths.contains(&path_of(name)) && self.search.may_view(name, at)
            }
            (Object::Host(agent), _) => around.hosts.contains(&self.search.hostname(*agent)?),
            (Object::Cluster, event) => {
                let (_, facts) = history::services::describe(event, &self.search.names);
                let is_named = |text: &String| {
                    let name = text.split(' ').next().unwrap_or_default();
                    let path = format!("/{}", name.trim_start_matches('/'));
                    around.hosts.contains(text)
                        || around.paths.contains(&path) && self.search.may_view(&path, at)
                };
                let is_general =
                    || facts.0.iter().all(|(name, _)| !SUBJECT_FACTS.contains(&&**name));
                facts.0.iter().flat_map(|(_, fact)| fact.texts()).any(is_named)
                    || self.search.tenancy.is_none() && is_general()
            }
        })
    }

    /// Lists the latest run that a schedule has started of each surrounding job. No client has requested those.
    fn scheduled_runs(&self, onset: u64, around: &Surroundings) -> Vec<Incident> {
        let jobs = &self.search.newest.scheduler.jobs;
        let names = around.paths.iter().map(|path| path.trim_start_matches('/').replace('/', "."));
        let others = names
            .filter(|name| around.needed.last() != Some(name))
            .filter_map(|name| jobs.get(&*name));
        let latest = others.filter_map(|job| {
            let runs = job.active.values().chain(job.history.iter());
            let scheduled = runs.filter(|run| run.cause != scheduler_core::model::RunCause::Manual);
            let starts = scheduled.filter_map(|run| Some((run.started_at?, run.number)));
            let (at, number) = starts
                .filter(|(at, _)| (at.0..=at.0 + WINDOW_MS).contains(&(onset + SKEW_MS)))
                .max()?;
            let (kind, summary) = ("started".into(), format!("started its run {number}"));
            let run = Incident {
                kind,
                summary,
                is_action: true,
                ..Incident::of_workload(&job.name, at.0)
            };
            self.search.may_view(&job.name, at).then_some(run)
        });
        latest.collect()
    }
}

fn halts(event: &Event) -> bool {
    use scheduler_core::model::Scale::Count;
    match event {
        Event::ServiceDefined { spec, scale, .. } => {
            *scale == Count(0) || spec.as_ref().is_some_and(|it| it.lifecycle.stopped)
        }
        _ => matches!(event, Event::ServiceDeleted { .. }),
    }
}

/// Names the client that has killed the very task with which a run failed.
fn link_kill(search: &Search<'_>, item: &mut Incident) {
    let Some(job) =
        search.newest.scheduler.jobs.get(&*item.name).filter(|_| item.is_any(&[Code::JOB_FAILED]))
    else {
        return;
    };
    let runs = job
        .history
        .iter()
        .filter(|run| run.outcome.is_some_and(|(at, _)| at.0.abs_diff(item.first) <= TOGETHER_MS));
    let failed = runs.flat_map(|run| run.results.iter()).filter(|attempt| {
        attempt
            .end
            .as_ref()
            .is_some_and(|end| end.verdict == scheduler_core::model::Verdict::Failed)
    });
    let tasks: Vec<String> = failed.map(|attempt| attempt.task.to_string()).collect();
    let is_kill = |fact: &Incident| {
        fact.kind == "killed" && fact.task_id.as_ref().is_some_and(|it| tasks.contains(it))
    };
    if let Some(position) = item.timeline.iter().position(is_kill) {
        let kill = item.timeline.remove(position);
        attribute(item, "", &kill);
    }
}
