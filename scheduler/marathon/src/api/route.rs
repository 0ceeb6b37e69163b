//! Parses the path of a request.

use scheduler_core::model::{Path, Uuid};

use scheduler_admission::Error;
use scheduler_render::parse_instance;

/// A resource under `/v2`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Apps,
    /// `GROUP/*`, which shows each app as its own route does.
    AllApps(Path),
    AllTasks(Path),
    App(Path),
    Restart(Path),
    AppTasks(Path, Option<String>),
    AppVersions(Path, Option<String>),
    Tasks,
    KillTasks,
    Group(Path),
    Pods,
    PodStatuses,
    Pod(Path),
    PodStatus(Path),
    PodVersions(Path, Option<String>),
    PodInstances(Path, Option<String>),
    Deployments,
    Deployment(Uuid),
    Queue,
    Delay(Path),
}

impl Route {
    /// Parses a path, ignoring empty segments: marathon-python sends `/v2/apps//id`.
    pub(super) fn parse(path: &str) -> Result<Self, Error> {
        let segments: Vec<&str> = path.split('/').filter(|it| !it.is_empty()).collect();
        let owned = |text: &&str| Some((*text).to_owned());
        Ok(match &segments[..] {
            ["apps"] => Self::Apps,
            ["apps", group @ .., "*"] => Self::AllApps(id(group)?),
            ["apps", group @ .., "*", "tasks"] => Self::AllTasks(id(group)?),
            ["apps", app @ .., "restart"] => Self::Restart(id(app)?),
            ["apps", app @ .., "tasks"] => Self::AppTasks(id(app)?, None),
            ["apps", app @ .., "tasks", task]
                if task.contains(".instance-") || parse_instance(task).is_some() =>
            {
                Self::AppTasks(id(app)?, owned(task))
            }
            ["apps", app @ .., "versions"] => Self::AppVersions(id(app)?, None),
            ["apps", app @ .., "versions", version] if version.contains(':') => {
                Self::AppVersions(id(app)?, owned(version))
            }
            ["apps", app @ ..] => Self::App(id(app)?),
            ["tasks"] => Self::Tasks,
            ["tasks", "delete"] => Self::KillTasks,
            ["groups", group @ ..] => Self::Group(id(group)?),
            ["pods", rest @ ..] => Self::pod(&rest.join("/"))?,
            ["deployments"] => Self::Deployments,
            ["deployments", text] => Self::Deployment(deployment(text)?),
            ["queue"] => Self::Queue,
            ["queue", app @ .., "delay"] => Self::Delay(id(app)?),
            _ => return Err(unknown()),
        })
    }

    fn pod(rest: &str) -> Result<Self, Error> {
        let (name, suffix) = rest.split_once("::").unwrap_or((rest, ""));
        let pod = id(&[name])?;
        let (resource, item) = suffix
            .split_once('/')
            .map_or((suffix, None), |(resource, item)| (resource, Some(item.to_owned())));
        Ok(match (resource, pod.is_root()) {
            ("", true) => Self::Pods,
            ("status", true) => Self::PodStatuses,
            ("", false) => Self::Pod(pod),
            ("status", false) => Self::PodStatus(pod),
            ("versions", false) => Self::PodVersions(pod, item),
            ("instances", false) => Self::PodInstances(pod, item),
            _ => return Err(unknown()),
        })
    }
}

/// Returns the service or group that the path of a request names.
pub(crate) fn target(request: &scheduler_admission::Request) -> Option<Path> {
    match Route::parse(&request.path).ok()? {
        Route::App(id)
        | Route::Restart(id)
        | Route::AppTasks(id, _)
        | Route::Group(id)
        | Route::Pod(id) => Some(id),
        _ => None,
    }
}

fn id(segments: &[&str]) -> Result<Path, Error> {
    segments
        .join("/")
        .parse()
        .map_err(|error: scheduler_core::model::PathError| Error::invalid("/id", error.to_string()))
}

fn deployment(text: &str) -> Result<Uuid, Error> {
    Uuid::parse(text)
        .ok_or_else(|| Error::NotFound(format!("DeploymentPlan {text} does not exist")))
}

fn unknown() -> Error {
    Error::NotFound("URI not found".into())
}
