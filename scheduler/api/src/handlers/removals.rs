//! The route that removes a project, or some of its services. It authorizes every step before the first one.

use platform_state::images::namespace_of;
use platform_state::projects;
use routes::types::{RemovalScope, RemoveProject, RemovedImages, RemovedVolumes};
use scheduler_admission::{
    Command, Context, Error, Intent, Reader, Request, authorize, authorize_destruction, images,
    secrets,
};
use scheduler_core::model::operations::{Removal, Work};
use scheduler_core::model::{Job, Service};
use scheduler_core::operations::removal::{Images, Scope, Selection, Visibility, Volumes, select};
use scheduler_core::services;
use scheduler_core::volumes::Listed;

use super::projects::{authorize_owner, group};
use super::{Route, operations};

pub(super) fn routes() -> Vec<Route> {
    vec![Route::change(routes::REMOVE_PROJECT, remove)]
}

struct Viewer<'a>(Context<'a>);

impl Visibility for Viewer<'_> {
    fn service(&self, service: &Service) -> bool {
        self.0.may_view_service(service)
    }

    fn job(&self, job: &Job) -> bool {
        self.0.may_view_job(job)
    }

    fn volume(&self, volume: &Listed) -> bool {
        self.0.may_view_volume(volume)
    }

    fn image(&self, repository: &str) -> bool {
        images::may_view(self.0.permissions, namespace_of(repository))
    }
}

fn remove(
    reader: &mut Reader<'_>,
    request: &Request,
    id: &str,
    body: RemoveProject,
) -> Result<Intent, Error> {
    let (context, project) = (reader.context, group(id)?);
    context.authorize_path(&project)?;
    super::projects::checkout(context, request, &project)?;
    if body.scope == RemovalScope::Everything {
        authorize_owner(context, &project)?;
    }
    let (removal, destroyed) =
        select((context.state, context.view), &project, &selection(body)?, &Viewer(context))?;
    authorize_steps(context, &removal)?;
    destroyed.iter().try_for_each(|volume| authorize_destruction(context, volume))?;
    Ok(operations::submit(request, Work::Removal(Box::new(removal))))
}

fn selection(body: RemoveProject) -> Result<Selection, Error> {
    let RemoveProject { services, declared, name, .. } = body;
    let scope = match body.scope {
        RemovalScope::StoppedServices => Scope::StoppedServices,
        RemovalScope::Services => Scope::Services,
        RemovalScope::Workloads => Scope::Workloads,
        RemovalScope::Everything if services.is_empty() => Scope::Project,
        RemovalScope::Everything => {
            return Err(Error::invalid("/services", "must be empty if everything is removed"));
        }
    };
    let includes_named = body.images == Some(RemovedImages::All);
    let images = match (body.images, &declared, name) {
        (None, ..) => Images::None,
        (Some(_), Some(declared), _) => {
            let named = declared.named_builds.iter().filter(|_| includes_named);
            Images::Listed(declared.builds.iter().chain(named).cloned().collect())
        }
        (Some(_), None, Some(name)) => Images::OfProject { name, includes_named },
        (Some(_), None, None) => {
            return Err(Error::invalid("/images", "needs 'declared' or 'name'"));
        }
    };
    let (workloads, named) = declared
        .map(|own| (own.services.into_iter().collect(), own.volumes.into_iter().collect()))
        .unzip();
    Ok(Selection {
        names: services.into_iter().collect(),
        scope,
        declared: workloads.filter(|_| !body.remove_orphans),
        volumes: match body.volumes {
            None => Volumes::None,
            Some(RemovedVolumes::Anonymous) => Volumes::Anonymous,
            Some(RemovedVolumes::Own) => Volumes::Own(named),
        },
        images,
        digests: includes_named,
        stop_timeout: body.timeout,
    })
}

/// Requires what the routes of the single steps require.
fn authorize_steps(context: Context<'_>, removal: &Removal) -> Result<(), Error> {
    let (state, deletions) = (context.state, &removal.deletions);
    if let Some(command) = removal.service_deletion(state) {
        let events = || Ok(services::decide(state, context.view.now, 0, &command)?.events);
        authorize(context, &Command::Services(command.clone()), events)?;
    }
    let records = (!deletions.digests.is_empty()).then(|| {
        let project = removal.project.as_str().into();
        let change = projects::Command::ChangeProject { project, records: Vec::new() };
        Command::Services(services::Command::Platform(change.into()))
    });
    for command in removal.job_deletion(state).map(Command::Jobs).into_iter().chain(records) {
        authorize(context, &command, || Ok(Vec::new()))?;
    }
    for (repository, _) in &deletions.images {
        images::check_use(context.permissions, namespace_of(repository))
            .map_err(Error::Forbidden)?;
    }
    deletions.secrets.iter().try_for_each(|name| secrets::check_use(context.permissions, name))
}
