//! What a release adds to the path of a change: its secrets, and the plan that its submission is bound to.

use routes::types::{ComposePlan, Composed, ReleasePlan, StartedRelease, TranslatedProject};
use scheduler_admission::json::timestamp;
use scheduler_admission::{Command, Context, Error, Request, Response, Translation, secrets};
use scheduler_core::model::operations::{Effect, Plan};
use scheduler_core::services::{self, Proposal};
use scheduler_core::{Event, State, releases};
use statemachine::Tag;

use super::{basis, condition, parts};
use crate::views::plans;

/// Starts the version of a plan, which distinguishes it from that of a service, job or secret.
const PREFIX: &str = "plan-";
/// The parameters that a dry run and its submission need not have in common.
const INCIDENTAL: [&str; 2] = ["dryRun", "force"];

/// Returns the state with the secrets and files of a request, if it has any.
pub(super) fn stage(context: Context<'_>, request: &Request) -> Result<Option<State>, Error> {
    let contents = secrets::contents_of(context, request)?;
    if contents.commands.is_empty() {
        return Ok(None);
    }
    secrets::check_logins(context, &contents)?;
    Ok(Some(services::stage(context.state, &contents)?.0))
}

/// Returns the secrets of a request whose command does not store them itself, as a release does.
pub(super) fn contents(
    context: Context<'_>,
    request: &Request,
    command: &Command,
) -> Result<Option<services::Contents>, Error> {
    if matches!(command, Command::Services(services::Command::StartRelease(_))) {
        return Ok(None);
    }
    Ok(Some(secrets::contents_of(context, request)?).filter(|own| !own.commands.is_empty()))
}

/// Replaces the positions in an error with places in the Compose file, if the master has translated one.
pub(super) fn locate(request: &Request, mut error: Error) -> Error {
    if let (Some(translation), Error::Invalid(fields) | Error::Refused { fields, .. }) =
        (request.translation(), &mut error)
    {
        for field in fields {
            if let Some(place) = (translation.locate)(&field.path) {
                field.path = place;
            }
        }
    }
    error
}

/// The request for a release or a rollback, and the plans that its client has confirmed.
pub(super) struct Contract {
    request: Tag,
    confirmed: Vec<String>,
}

/// An admitted release or rollback.
#[derive(Clone, Copy)]
pub(super) struct Admitted<'a> {
    /// Its state has the contents of the release.
    pub(super) context: Context<'a>,
    /// The state without them.
    pub(super) stored: &'a State,
    pub(super) request: &'a Request,
    pub(super) command: &'a Command,
    /// Those of its parts.
    pub(super) events: &'a [Event],
}

impl Contract {
    /// Takes the conditions about a plan out of a request. Its body must no longer have any secret.
    pub(super) fn take(request: &mut Request) -> Self {
        let is_plan = |(name, value): &mut (String, String)| {
            name == condition::PARAMETER && value.starts_with(PREFIX)
        };
        let confirmed = request.query.extract_if(.., is_plan).map(|(_, value)| value).collect();
        let query: Vec<_> =
            request.query.iter().filter(|(name, _)| !INCIDENTAL.contains(&name.as_str())).collect();
        Self { request: Tag::of(&(request.segments(), query, &request.body)), confirmed }
    }

    /// Rejects a release that would not do what its client has confirmed.
    pub(super) fn check(&self, admitted: Admitted<'_>) -> Result<(), Error> {
        if self.confirmed.is_empty() {
            return Ok(());
        }
        let version = self.version(admitted);
        if self.confirmed.iter().all(|confirmed| *confirmed == version) {
            return Ok(());
        }
        Err(Error::Changed(
            "the project was changed after the plan was made; review it again".into(),
        ))
    }

    /// Identifies a plan by its request, by the versions that it replaces or uses, and by what it does to them.
    fn version(&self, admitted: Admitted<'_>) -> String {
        let Admitted { context, stored, request, command, events } = admitted;
        let replaced: Vec<_> = parts::of(command, request)
            .iter()
            .flat_map(|(part, _)| condition::versions(context, part, events))
            .collect();
        // A new value gets its version only when it is stored.
        let secrets = basis::specs(command).into_iter().flat_map(|spec| &spec.secrets);
        let secrets: Vec<_> = secrets
            .map(|(name, version)| {
                (name, stored.platform.secrets.value(name, *version).map(|_| version))
            })
            .collect();
        let releases = admitted.proposal().map(|own| {
            let latest = stored.projects.get(&own.project).and_then(|history| history.latest());
            (own.kind, &own.request.data, latest.map(|release| release.number))
        });
        // The others follow from the definitions, or pass by themselves.
        let plan = admitted.plan().unwrap_or_default();
        let disruptive: Vec<&Effect> = plan.disruptive().collect();
        format!("{PREFIX}{}", Tag::of(&(&self.request, replaced, secrets, releases, disruptive)))
    }

    /// Responds to a dry run.
    pub(super) fn plan(&self, admitted: Admitted<'_>) -> Response {
        let (context, proposal) = (admitted.context, admitted.proposal());
        let (of_jobs, of_services): (Vec<_>, Vec<_>) =
            admitted.events.iter().cloned().partition(|event| event.job().is_some());
        let mut plan = plans::of_services(context, &of_services, Vec::new());
        if let Some(own) = admitted.plan() {
            plan.effects = plans::effects(&own.effects);
        }
        let plan = ReleasePlan {
            plan,
            jobs: proposal
                .map_or_default(|own| plans::of_jobs(context, &own.request.jobs, &of_jobs, true)),
            restores: proposal.and_then(|own| own.kind.restores()),
            snapshot_at: proposal.and_then(|own| Some(timestamp(own.request.data.as_ref()?.at))),
            version: self.version(admitted),
        };
        match admitted.request.translation() {
            Some(translation) => {
                Response::json(200, &ComposePlan { project: project(translation), plan })
            }
            None => Response::json(200, &plan),
        }
    }
}

impl<'a> Admitted<'a> {
    /// Returns the release. The rollback of a project without releases is a plain deployment.
    fn proposal(self) -> Option<&'a Proposal> {
        match self.command {
            Command::Services(services::Command::StartRelease(proposal)) => Some(proposal),
            _ => None,
        }
    }

    fn plan(self) -> Option<Plan> {
        Some(releases::plan(self.stored, self.context.view, self.proposal()?, self.events))
    }

    /// Returns the response to a Compose file that the master has translated, in case that no service changes.
    pub(super) fn composed(self) -> Option<Composed> {
        let (translation, proposal) = self.request.translation().zip(self.proposal())?;
        let history = self.stored.projects.get(&proposal.project);
        let latest = history.and_then(|own| own.all().rev().find_map(|release| release.deployment));
        let deployment = latest.and_then(|id| self.stored.deployment(id));
        Some(Composed {
            project: project(translation),
            started: StartedRelease {
                deployment_id: deployment.map(|own| own.id.to_string()),
                version: deployment.map(|own| timestamp(own.version)),
                ..StartedRelease::default()
            },
            jobs: plans::of_jobs(self.context, &proposal.request.jobs, self.events, true),
        })
    }
}

fn project(Translation { group, secrets, warnings, .. }: &Translation) -> TranslatedProject {
    TranslatedProject { group: group.clone(), secrets: secrets.clone(), warnings: warnings.clone() }
}
