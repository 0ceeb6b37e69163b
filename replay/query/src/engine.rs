//! Dispatches a query to its endpoint.

use std::sync::Arc;

use history::states::{States, time_of};
use history::{Journal, Moment, Past, PastError};
use scheduler_core::model::Deployment;
use statemachine::{State, Time};

use crate::audit::{self, Listings};
use crate::frame::Frame;
use crate::incidents::{self, Live, Question, Replayed, Report};
use crate::request::{Error, Request, encode, invalid};
use crate::rollout::{self, Rollout};
use crate::store::{Source, Store};
use crate::tables::{agents, frameworks, roles, tasks};
use crate::timeline::{self, Timeline};
use crate::{AllocatorInputs, WhyError, members, offer_reasons, show_entry, unhealthy, why};

const PERIOD_DEFAULT_MS: u64 = 12 * 3_600_000;

/// Answers queries. The caller limits their concurrency.
#[derive(Debug)]
pub struct Engine {
    store: Arc<Store>,
    timeline: Arc<Timeline>,
    listings: Listings,
}

impl Engine {
    pub fn new(source: Box<dyn Source>) -> Self {
        Self {
            store: Arc::new(Store::new(source)),
            timeline: Arc::default(),
            listings: Listings::default(),
        }
    }

    /// Samples the timeline and releases old cache entries. Call it about once a second.
    pub fn tick(&self) {
        let newest = self.store.source.newest();
        self.timeline.record(&Past { index: newest.index, state: newest.cluster });
        self.store.expire();
        self.listings.expire();
    }

    /// Returns the JSON response. Only `why-not` and `incidents` use `inputs`.
    pub fn answer(&self, request: &Request, inputs: &AllocatorInputs<'_>) -> Result<String, Error> {
        request.authorize()?;
        let attempt = || match request.endpoint.as_str() {
            "why-not" => offer_reasons::answer(&self.store, request, inputs),
            "incidents" => {
                encode(&self.ask(request, (inputs.context.now, u64::MAX), incidents::incidents)?)
            }
            _ => self.dispatch(request),
        };
        self.reopening(attempt)
    }

    /// Returns the state at the request's `at`.
    pub fn state(&self, request: &Request) -> Result<State, Error> {
        request.authorize()?;
        Ok(self.frame(request)?.state.clone())
    }

    /// Returns both states at the request's `at`. The caller applies the view ACLs.
    pub fn states(&self, request: &Request) -> Result<States, Error> {
        let at = request.moment("at")?;
        let mut states = self.store.frame(at, u64::MAX)?.states();
        if let Moment::Time(time) = at {
            states.time = states.time.max(time);
        }
        Ok(states)
    }

    /// Replays a deployment and its rollback. The caller applies the view ACLs.
    pub fn rollout(&self, deployment: &Deployment) -> Result<Rollout, Error> {
        self.reopening(|| rollout::replay(&self.store, deployment))
    }

    /// Retries a failed read once, because segments may have been pruned since the journal was opened.
    fn reopening<T>(&self, attempt: impl Fn() -> Result<T, Error>) -> Result<T, Error> {
        match attempt() {
            Err(Error::Journal(_)) => {
                self.store.close_journal();
                attempt()
            }
            result => result,
        }
    }

    /// Lists the incidents that the client may view, in the `period` before `at` or from `since` on. [`Self::explain`] adds
    /// their timelines.
    pub fn list_incidents(
        &self,
        request: &Request,
        live: &Live<'_>,
    ) -> Result<(Report, Replayed), Error> {
        self.ask(request, (live.context.now, u64::MAX), |journal, newest, question| {
            incidents::list(journal, newest, question, live)
        })
    }

    /// Adds the causes and timelines to a report of the same request.
    pub fn explain(
        &self,
        request: &Request,
        live: &Live<'_>,
        listed: &(Report, Replayed),
    ) -> Result<Report, Error> {
        // The open journal suffices. Another would copy and index its tail again.
        self.ask(
            request,
            (Time(listed.0.until), listed.0.entries.1),
            |journal, newest, question| {
                incidents::explain(journal, newest, question, live, listed.clone())
            },
        )
    }

    /// Reads a journal that has the entry `last`, or the newest one if that is earlier.
    fn ask<T>(
        &self,
        request: &Request,
        (now, last): (Time, u64),
        read: impl Fn(&Journal, &States, &Question) -> Result<T, WhyError>,
    ) -> Result<T, Error> {
        request.authorize()?;
        let attempt = || -> Result<T, Error> {
            let newest = self.store.source.newest();
            let (journal, committed) = self.store.journal(Moment::Index(last.min(newest.index)))?;
            let committed = committed.min(newest.index);
            let until = match request.moment("at")? {
                Moment::Time(time) => time,
                Moment::Index(index) => time_of(&journal, index.min(committed))?,
                Moment::Now => time_of(&journal, committed)?.max(now),
            };
            let start =
                until.0.saturating_sub(request.parse("period")?.unwrap_or(PERIOD_DEFAULT_MS));
            let tenancy = members::tenancy(&self.store, request);
            let question = Question {
                since: Time(request.parse("since")?.unwrap_or(start)),
                limit: request.parse("limit")?.unwrap_or(incidents::LIMIT_DEFAULT),
                hides_definitions: request.viewer.hides_definitions && tenancy.is_none(),
                tenancy,
                ..Question::about(request.get("name").unwrap_or_default(), until)
            };
            Ok(read(&journal, &newest, &question)?)
        };
        self.reopening(attempt)
    }

    /// Locates the sandbox of the request's task, if the client may view the task.
    pub fn sandbox(&self, request: &Request) -> Result<tasks::Sandbox, Error> {
        tasks::sandbox(&self.frame(request)?.visible_to(&request.viewer), request)
    }

    fn frame(&self, request: &Request) -> Result<Arc<Frame>, Error> {
        self.store.frame(request.moment("at")?, request.parse("min_index")?.unwrap_or(0))
    }

    fn story(&self, request: &Request) -> Result<String, Error> {
        let (task, framework) = (request.required("task_id")?, request.get("framework_id"));
        let launched = request.parse::<u64>("launched")?.map(|it| Moment::Time(Time(it)));
        let at = match launched.unwrap_or(request.moment("at")?) {
            Moment::Time(time) if time >= self.store.source.newest().cluster.cluster.now => {
                Moment::Now
            }
            at @ (Moment::Index(_) | Moment::Time(_) | Moment::Now) => at,
        };
        let (journal, _) = self.store.journal(Moment::Now)?;
        let story = match why(&journal, task, framework, at) {
            // The launch was pruned, but the oldest retained state still has the task.
            Err(WhyError::Past(PastError::Outside { extent, .. })) if launched.is_some() => {
                why(&journal, task, framework, Moment::Index(extent.first))
            }
            story => story,
        };
        match members::tenancy(&self.store, request) {
            Some(tenancy) => encode(&members::story(&tenancy, task, story.map_err(Error::from))?),
            None => encode(&story?),
        }
    }

    fn dispatch(&self, request: &Request) -> Result<String, Error> {
        let render = match request.endpoint.as_str() {
            "summary" => timeline::summary,
            "frameworks" => frameworks::list,
            "offers" => frameworks::offers,
            "tasks" => tasks::list,
            "task" => tasks::detail,
            "agents" => agents::list,
            "reservations" => agents::reservations,
            "maintenance" => agents::maintenance,
            "roles" => roles::list,
            "unhealthy-agents" => return encode(&unhealthy::list(&*self.frame(request)?)),
            "timeline" => return self.timeline.answer(&self.store, request),
            "state" => return self.listings.state(&self.store, request),
            "diff" => return self.listings.diff(&self.store, request),
            "log" => return audit::log(&self.store, request),
            "resolve" => return crate::resolve::answer(&self.store, request),
            "entry" => {
                let index = request
                    .required("index")?
                    .parse::<u64>()
                    .map_err(|it| invalid("index", &it))?;
                let (journal, committed) = self.store.journal(Moment::Index(index))?;
                let mut entry = show_entry(&journal, index, !request.viewer.hides_definitions)?;
                entry.shown.committed = index <= committed;
                entry.shown.mask_configuration();
                return encode(&entry);
            }
            "why" => return self.story(request),
            other => return Err(Error::NotFound(format!("unknown endpoint '{other}'"))),
        };
        self.frame(request)?.respond(request, render)
    }
}
