//! The path of every change.
//!
//! [`prepare`] parses, translates, bounds and authorizes a request on the committed state, outside the leader loop.
//! [`Prepared::decide`] runs inside it. It only checks that what the preparation read is still current, and then
//! decides the command. If it is not, the request is prepared again, so concurrent partial updates cannot lose each
//! other.

mod basis;
mod condition;
mod oversize;
mod parts;
mod release;
mod reply;

use std::sync::Arc;

use routes::types::JobChanges;
use scheduler_admission::{
    Attachment, Body, Command, Context, Error, HeldPorts, Intent, Reader, Request, Response,
    authorize, authorize_any_change, data, secrets,
};
use scheduler_core::model::{Receipt, Reply};
use scheduler_core::services::{self, Rejection};
use scheduler_core::{Event, State, View, jobs};
use serde_json::json;

use self::basis::Basis;
use self::release::{Admitted, Contract};
use self::reply::Success;
use crate::dispatch::Api;
use crate::handlers::adoption;
use crate::views::{operations, plans};

/// A request that is not a GET, before its body is parsed.
#[derive(Clone, Debug)]
pub struct Call<'a> {
    pub api: Api,
    /// Without its body.
    pub request: Request,
    pub body: &'a [u8],
    /// Identifies the request across retries.
    pub key: Option<Arc<str>>,
}

/// The leader's working state. Decisions commit together, before the response is sent.
pub trait Transaction {
    /// Returns the states, including the results of earlier decisions.
    fn states(&self) -> (&State, View<'_>);
    /// Decides a command about services.
    fn decide(&mut self, command: &services::Command) -> Result<Reply, Rejection>;
    /// Decides a command about jobs.
    fn decide_jobs(&mut self, command: &jobs::Command) -> Result<(), Rejection>;
    /// Records the result of the decision.
    fn remember(&mut self, receipt: Receipt);
}

/// A valid and authorized change.
pub struct Prepared {
    api: Api,
    /// Without its body.
    request: Request,
    command: Command,
    /// The secrets that are stored with it. A release has them in its command.
    contents: Option<services::Contents>,
    success: Success,
    /// The key, and the stored form of `success`.
    receipt: Option<(Arc<str>, Box<str>)>,
    basis: Basis,
    ports: Box<dyn AsRef<[u16]> + Send + Sync>,
    bytes: usize,
}

/// The result of the leader loop's part.
#[derive(Debug)]
pub struct Decided {
    /// It holds its service ports until the commit, and is freed outside the leader loop.
    prepared: Prepared,
    /// `None` if the request must be prepared again.
    outcome: Option<Result<(Reply, State), Error>>,
}

impl std::fmt::Debug for Prepared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Prepared").field("request", &self.request).finish_non_exhaustive()
    }
}

/// Prepares a change. Returns the response instead if the leader loop has nothing to do: for an error, a dry run, and
/// the retry of a request that is committed.
pub fn prepare(
    context: Context<'_>,
    call: Call<'_>,
    ports: &HeldPorts,
) -> Result<Box<Prepared>, Response> {
    let (api, mut request) = call.api.resolve(call.request);
    authorize_any_change(context).map_err(|it| api.error(it))?;
    if let Some(receipt) = call.key.as_ref().and_then(|it| context.state.receipts.get(it)) {
        return Err(Success::decode(&receipt.response).respond(context, &request, receipt.reply));
    }
    check_spelling(&request).map_err(|it| api.error(it))?;
    request.body = Request::parse_body(call.body).map_err(|it| api.error(it))?;
    let staged = release::stage(context, &request).map_err(|it| api.error(it))?;
    let admitted = Context { state: staged.as_ref().unwrap_or(context.state), ..context };
    prepare_staged(admitted, context.state, (api, request), call.key, ports)
}

/// Continues [`prepare`] in a context that has the contents of a release, which the state `stored` lacks.
fn prepare_staged(
    context: Context<'_>,
    stored: &State,
    (api, mut request): (Api, Request),
    key: Option<Arc<str>>,
    ports: &HeldPorts,
) -> Result<Box<Prepared>, Response> {
    let mut reader = Reader::new(context, ports);
    let intent = api.translate(&mut reader, &request);
    let is_conditional = condition::is_conditional(&request);
    let is_release = intent.as_ref().is_ok_and(|it| it.body == Body::Release);
    let contract = is_release.then(|| Contract::take(&mut request));
    let bytes = reader.bytes() + request.attachment.as_ref().map_or(0, Attachment::bytes);
    let request = Request { body: json!(null), ..request };
    let checked = reader.finish().and_then(|(ignored, ports)| {
        let Intent { mut command, status, body } = intent?;
        if request.flag("forceUnsatisfiable", false)? {
            oversize::unlock(context, &mut command);
        }
        let events = check_parts(context, stored, &request, &command)?;
        let is_dry_run = request.flag("dryRun", false)?;
        Ok((command, Success::new(status, body), events, ignored, ports, is_dry_run))
    });
    let (command, mut success, events, ignored_fields, ports, is_dry_run) =
        checked.map_err(|it| api.error(release::locate(&request, it)))?;
    if let Some(contract) = contract {
        let admitted =
            Admitted { context, stored, request: &request, command: &command, events: &events };
        contract.check(admitted).map_err(|it| api.error(it))?;
        if is_dry_run {
            return Err(contract.plan(admitted));
        }
        success.composed = admitted.composed().map(Box::new);
    }
    match &command {
        Command::Jobs(jobs::Command::Change { defined, .. })
            if is_dry_run || success.body == Body::Jobs =>
        {
            let jobs = plans::of_jobs(context, defined, &events, is_dry_run);
            let effects =
                if is_dry_run { plans::effects_on_jobs(context, &events) } else { Vec::new() };
            success =
                Success::new(200, Body::Json(json!(JobChanges { jobs, ignored_fields, effects })));
        }
        Command::Services(services::Command::StartOperation(submission)) => {
            // The leader loop checks it again. This spares it the requests that are rejected anyway.
            let admitted =
                scheduler_core::operations::admit(context.state, context.view, submission);
            let plan = admitted.map_err(|rejection| api.error(rejection.into()))?.plan;
            if is_dry_run {
                return Err(Response::json(200, &operations::plan(context, &plan)));
            }
        }
        Command::Services(command)
            if is_dry_run && !matches!(command, services::Command::Adopt(_)) =>
        {
            return Err(Response::json(200, &plans::of_services(context, &events, ignored_fields)));
        }
        Command::Jobs(command) => success.unsatisfiable = oversize::of_run(context, command),
        Command::Services(_) => {}
    }
    if is_dry_run {
        return Err(success.respond(context, &request, next_run(context.state, &command)));
    }
    let contents = release::contents(context, &request, &command).map_err(|it| api.error(it))?;
    let basis = Basis::of(stored, &command, &events, is_conditional || contents.is_some());
    let receipt = key.map(|it| (it, success.encode()));
    Ok(Box::new(Prepared {
        api,
        request,
        command,
        contents,
        success,
        receipt,
        basis,
        ports: Box::new(ports),
        bytes,
    }))
}

/// Checks each part of a command, and a release as a whole. The state `stored` lacks the contents of that release.
fn check_parts(
    context: Context<'_>,
    stored: &State,
    request: &Request,
    command: &Command,
) -> Result<Vec<Event>, Error> {
    let mut events = Vec::new();
    for (part, request) in parts::of(command, request) {
        events.extend(check(context, &request, &part)?);
    }
    if let Command::Services(services::Command::StartRelease(proposal)) = command {
        let author = context.permissions.principal().map(Into::into);
        scheduler_core::releases::decide(
            stored,
            context.view,
            0,
            proposal,
            author.as_ref(),
            scheduler_core::model::Timeline::default(),
        )?;
    }
    Ok(events)
}

/// Admits a command, and checks the conditions of its request and what it does to data.
fn check(context: Context<'_>, request: &Request, command: &Command) -> Result<Vec<Event>, Error> {
    // A client may upload files and images after its dry run, unless the master has translated its file.
    let may_upload = request.flag("dryRun", false)? && request.translation().is_none();
    let events = admit(context, command, may_upload);
    // A client must learn of another's change before it overrides that deployment's lock.
    if matches!(events, Ok(_) | Err(Error::Locked(_))) {
        condition::check(context, request, command, events.as_deref().unwrap_or_default())?;
    }
    // The scheduler rejects some of these changes too, but without their place and their remedy.
    if let Command::Services(services::Command::Change(change)) = command
        && matches!(events, Ok(_) | Err(Error::Invalid(_)))
    {
        scheduler_admission::slots::check(context, change)?;
    }
    let events = events?;
    data::check_writers(context.state, request, command)?;
    if let Command::Services(services::Command::Change(change)) = command {
        scheduler_admission::autoscale::check_manual_count(context.state, change)?;
        scheduler_admission::sharing::check(context, change)?;
    }
    data::check_new_volumes(context, command)?;
    Ok(events)
}

/// Authorizes a command, and returns the events that it would cause.
fn admit(context: Context<'_>, command: &Command, may_upload: bool) -> Result<Vec<Event>, Error> {
    if let Command::Services(services::Command::Platform(platform_state::Command::Secrets(it))) =
        command
    {
        secrets::authorize(context.permissions, it)?;
        return decide(context, command);
    }
    let events = authorize(context, command, || decide(context, command))?;
    secrets::check_references(context, command, may_upload)?;
    scheduler_admission::images::check_references(context, command, may_upload)?;
    Ok(events)
}

/// Unknown parameters are ignored, which would turn a misspelled dry run or condition into a plain change.
fn check_spelling(request: &Request) -> Result<(), Error> {
    for (known, purpose) in [("dryRun", "a dry run"), (condition::PARAMETER, "a condition")] {
        let is_misspelled =
            |name: &str| name != known && name.replace(['_', '-'], "").eq_ignore_ascii_case(known);
        if request.query.iter().any(|(name, _)| is_misspelled(name)) {
            return Err(Error::BadRequest(format!("The parameter of {purpose} is '{known}'")));
        }
    }
    Ok(())
}

/// Returns the response to a request that other changes kept outdating.
pub fn conflicted(api: Api) -> Response {
    api.error(Error::Conflict(
        "Other requests keep changing the same services or jobs; retry".into(),
    ))
}

fn decide(context: Context<'_>, command: &Command) -> Result<Vec<Event>, Error> {
    let (state, now) = (context.state, context.view.now);
    Ok(match command {
        Command::Services(command) => services::decide(state, now, 0, command)?.events,
        Command::Jobs(command) => jobs::decide(state, context.view, command)?,
    })
}

/// Returns the run that a command would create.
fn next_run(state: &State, command: &Command) -> Reply {
    let Command::Jobs(command) = command else { return Reply::Done };
    let next = |job: &str| Reply::Run(state.jobs.get(job).map_or(0, |it| it.totals.runs) + 1);
    command.started_job().map_or(Reply::Done, |it| next(it))
}

impl Prepared {
    /// Returns the size of its definitions.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Decides the change, unless the state that it was prepared on is outdated.
    pub fn decide(mut self, transaction: &mut dyn Transaction) -> Decided {
        let (state, _) = transaction.states();
        let is_current = self.basis.holds(state)
            && (*self.ports).as_ref().iter().all(|it| !state.service_ports.contains_key(it))
            && self.receipt.as_ref().is_none_or(|(key, _)| state.receipts.get(key).is_none());
        let outcome = is_current.then(|| {
            let reply = self.execute(transaction)?;
            let is_unchanged =
                matches!(reply, Reply::Release { is_new: false, deployment: None, .. });
            if let Some((key, response)) = self.receipt.take().filter(|_| !is_unchanged) {
                transaction.remember(Receipt { key, reply, response });
            }
            // Only that response reads the state, and a copy makes the next changes of the original dearer.
            let is_read = matches!(self.success.body, Body::Service(_));
            Ok((reply, if is_read { transaction.states().0.clone() } else { State::default() }))
        });
        Decided { prepared: self, outcome }
    }

    fn execute(&self, transaction: &mut dyn Transaction) -> Result<Reply, Error> {
        let (state, view) = transaction.states();
        // The basis lacks the other services of a group.
        for (part, request) in parts::of(&self.command, &self.request) {
            data::check_writers(state, &request, &part)?;
        }
        if let Some(contents) = &self.contents {
            // A rejection must not follow the first decision.
            let (staged, _) = services::stage(state, contents)?;
            match &self.command {
                Command::Services(own) => drop(services::decide(&staged, view.now, 0, own)?),
                Command::Jobs(own) => drop(jobs::decide(&staged, view, own)?),
            }
            transaction.decide(&services::Command::StoreContents(contents.clone()))?;
        }
        let (state, view) = transaction.states();
        match &self.command {
            // Tasks may have ended since the preparation.
            Command::Services(services::Command::Adopt(earlier)) => {
                let framework = view.cluster.frameworks.get(&earlier.framework);
                let framework =
                    framework.ok_or_else(|| Rejection::NotFound("the framework".into()))?;
                let adoption = adoption::of((state, view), framework, false)?;
                Ok(transaction.decide(&services::Command::Adopt(adoption))?)
            }
            Command::Services(command) => Ok(transaction.decide(command)?),
            Command::Jobs(command) => {
                let reply = next_run(state, &self.command);
                transaction.decide_jobs(command)?;
                Ok(reply)
            }
        }
    }
}

impl Decided {
    /// Returns whether the request must be prepared again.
    pub fn is_outdated(&self) -> bool {
        self.outcome.is_none()
    }

    /// Renders the response, after the commit.
    pub fn respond(self, context: Context<'_>) -> Response {
        let Prepared { api, request, success, .. } = self.prepared;
        match self.outcome {
            Some(Ok((reply, state))) => {
                success.respond(Context { state: &state, ..context }, &request, reply)
            }
            Some(Err(error)) => api.error(error),
            None => conflicted(api),
        }
    }
}
