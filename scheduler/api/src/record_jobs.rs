//! Shows the records of projects to the CLI of release 0.4.0, which keeps them as jobs that never run.
//!
//! Without them, its `up` would undo a later CLI's pull, or start a service on a host that lacks its files. What that CLI
//! writes is a real job, which takes precedence until a later CLI replaces it.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use platform_state::projects::Record;
use routes::types::{Job, JobChanges, JobSummary, Jobs};
use scheduler_admission::{Body, Context, Intent, Request, Response};
use scheduler_core::template::{Container, Image, Template, Variable};
use serde_json::json;

use crate::handlers::projects;
use crate::released::is_older_cli;
use crate::views::jobs::summary;

/// A record in the form of a job.
struct RecordJob<'a> {
    name: String,
    container: Container,
    project: &'a str,
    deletion: Record,
}

impl RecordJob<'_> {
    fn summary(&self) -> JobSummary {
        JobSummary {
            name: self.name.clone(),
            state: "idle".into(),
            status: "fresh".into(),
            ..JobSummary::default()
        }
    }
}

/// Lists the visible records of all projects, or of those to which the job `only` can belong.
fn list<'a>(context: Context<'a>, only: Option<&str>) -> Vec<RecordJob<'a>> {
    let mut jobs = Vec::new();
    for (project, records) in context.state.platform.projects.projects.iter() {
        let prefix = project.trim_start_matches('/').replace('/', ".");
        if only.is_some_and(|name| !name.starts_with(&prefix)) || !context.may_view_project(project)
        {
            continue;
        }
        for (name, digest) in &records.images {
            let image = Image { name: format!("{name}@{digest}"), ..Image::default() };
            let id = BuildHasherDefault::<DefaultHasher>::default().hash_one(name);
            jobs.push(RecordJob {
                name: format!("{prefix}.pulled_images.{id:016x}"),
                container: Container { image: Some(Box::new(image)), ..Container::default() },
                project,
                deletion: Record::Image { name: name.clone(), digest: None },
            });
        }
        for (service, home) in &records.homes {
            let mut container = Container::default();
            for (variable, items) in [("PATHS", &home.paths), ("HOSTS", &home.hosts)] {
                container.environment.insert(variable.into(), Variable::Text(items.join(":")));
            }
            let deletion = Record::Home { service: service.clone(), home: None };
            jobs.push(RecordJob {
                name: format!("{prefix}.host_paths.{service}"),
                container,
                project,
                deletion,
            });
        }
    }
    jobs.retain(|job| context.state.job(&job.name).is_none());
    jobs
}

fn find<'a>(context: Context<'a>, request: &Request) -> Option<RecordJob<'a>> {
    let ["jobs", name] = request.segments()[..] else { return None };
    list(context, Some(name)).into_iter().find(|job| job.name == name)
}

/// Responds to that CLI's GET of all jobs, or of a record.
pub(crate) fn read(context: Context<'_>, request: &Request) -> Option<Response> {
    is_older_cli(request).then_some(())?;
    if request.segments() == ["jobs"] {
        let mut jobs: Vec<_> = context.jobs().map(|job| summary(job)).collect();
        jobs.extend(list(context, None).iter().map(RecordJob::summary));
        return Some(Response::json(200, &Jobs { jobs }));
    }
    let record = find(context, request)?;
    let summary = record.summary();
    let template = Template { containers: vec![record.container], ..Template::default() };
    Some(Response::json(200, &Job { summary, template, ..Job::default() }))
}

/// Translates that CLI's DELETE of a record.
pub(crate) fn deletion(context: Context<'_>, request: &Request) -> Option<Intent> {
    (request.method == "DELETE" && is_older_cli(request)).then_some(())?;
    let record = find(context, request)?;
    let intent = projects::intent(record.project, vec![record.deletion]);
    Some(Intent { status: 200, body: Body::Json(json!(JobChanges::default())), ..intent })
}
