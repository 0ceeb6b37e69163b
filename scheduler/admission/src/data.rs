//! Rejects the changes that would give a group volume a second writer, or start it empty beside its data.

use std::collections::{BTreeMap, BTreeSet};

use scheduler_core::model::{JobSpec, Path, Service, Spec};
use scheduler_core::template::Container;
use scheduler_core::volumes::{VolumeState, list};
use scheduler_core::{State, jobs, services};

use crate::context::Context;
use crate::error::Error;
use crate::http::Request;
use crate::intent::Command;

/// The parameter that names a service outside the request, whose volumes the request's services may write to.
const SHARES_WITH: &str = "sharesWith";
/// The parameter that names the service whose program a job runs.
const COPY_OF: &str = "copyOf";

/// A service or job of a request.
struct Defined<'a> {
    /// The path of its errors.
    path: String,
    spec: &'a Spec,
    earlier: Option<&'a Spec>,
    /// Whether it is a job without a schedule.
    is_one_off: bool,
}

/// Lists the definitions that mount group volumes. A group's rollback only restores what was admitted before.
fn defined<'a>(state: &'a State, command: &'a Command) -> Vec<Defined<'a>> {
    let job = |path, name: &str, spec: &'a JobSpec| Defined {
        path,
        spec: &spec.task,
        earlier: state.job(name).map(|job| &*job.spec.task),
        is_one_off: spec.timetable.is_none(),
    };
    let service = |(index, service): (usize, &'a services::Definition)| Defined {
        path: format!("/services({index})/template"),
        spec: &service.spec,
        earlier: state.service(&service.id).map(|known| &*known.current.spec),
        is_one_off: false,
    };
    let mut all: Vec<_> = match command {
        Command::Services(services::Command::Change(change)) if change.undoes.is_none() => {
            change.services.iter().enumerate().map(service).collect()
        }
        Command::Jobs(jobs::Command::Change { defined, .. }) => (0..)
            .zip(defined)
            .map(|(index, (name, spec))| job(format!("/jobs({index})/template"), name, spec))
            .collect(),
        Command::Jobs(jobs::Command::Submit { job: name, spec, .. }) => {
            vec![job("/template".into(), name, spec)]
        }
        Command::Services(_) | Command::Jobs(_) => Vec::new(),
    };
    all.retain(|own| own.spec.template.has_group_volumes() && own.earlier != Some(own.spec));
    all
}

/// Rejects a new writer beside an exclusive service that the request does not name. After a rename, two databases would
/// have the same files open.
pub fn check_writers(state: &State, request: &Request, command: &Command) -> Result<(), Error> {
    let mut named: BTreeSet<&str> = request.parameters(SHARES_WITH).collect();
    if let Command::Services(services::Command::Change(change)) = command {
        let ids = change.services.iter().map(|service| &service.id).chain(&change.deleted);
        named.extend(ids.map(Path::as_str));
    }
    let mut writers = BTreeMap::<&str, Vec<_>>::new();
    for Defined { path, spec, earlier, is_one_off } in defined(state, command) {
        let is_copy = |service: &Service| {
            let original = &service.current.spec.template.containers;
            !service.current.runs_nothing()
                && (request.parameters(COPY_OF).any(|id| id == service.id.as_str())
                    || spec
                        .template
                        .containers
                        .iter()
                        .map(program)
                        .eq(original.iter().map(program)))
        };
        for volume in spec.template.written_volumes() {
            let mut written = earlier.iter().flat_map(|spec| spec.template.written_volumes());
            let is_new_writer = volume.exclusive && written.all(|old| old.name != volume.name);
            let others = writers.entry(&volume.group).or_insert_with(|| {
                let group = volume.group.parse::<Path>().into_iter();
                let members = group.flat_map(|group| state.services_in(&group));
                members
                    .filter(|other| !named.contains(other.id.as_str()) && !is_done(other))
                    .collect()
            });
            let Some(other) = others.iter().find(|other| {
                (is_new_writer || is_one_off && is_copy(other))
                    && other.current.spec.template.is_exclusive_on(volume)
            }) else {
                continue;
            };
            let remedy = if is_one_off {
                "name a command other than its own"
            } else {
                "remove it, as `compose up --remove-orphans` does, or mark the new mount as `shared`"
            };
            let cause =
                format!("{} still writes to the volume '{}'; {remedy}", other.id, volume.name);
            return Err(Error::invalid(path, cause));
        }
    }
    Ok(())
}

/// Returns whether the only instance of a service has exited with 0, and stays stopped.
fn is_done(service: &Service) -> bool {
    let fingerprint = service.current.spec.fingerprint;
    service.rollout.is_none()
        && service
            .exits
            .as_ref()
            .is_some_and(|exits| exits.fingerprint == fingerprint && exits.succeeded > 0)
}

/// Returns what decides the program that a container runs.
fn program(container: &Container) -> impl PartialEq {
    let image = container.image.as_ref().map(|image| &image.name);
    (image, container.options().process.entrypoint, &container.command, &container.environment)
}

/// Rejects a new group volume with the name of a volume that a service of the group has.
pub fn check_new_volumes(context: Context<'_>, command: &Command) -> Result<(), Error> {
    let defined = defined(context.state, command);
    if defined.is_empty() {
        return Ok(());
    }
    let mut existing = list(context.state, context.view.cluster);
    existing.retain(|volume| volume.state != VolumeState::Destroying);
    for Defined { path, spec, .. } in defined {
        for new in spec.template.group_volumes() {
            let mut namesakes = existing.iter().filter(|old| *old.name == new.name);
            let exists =
                namesakes.clone().any(|old| old.is_group && old.service.as_str() == new.group);
            let replaced = namesakes.find(|old| {
                !old.is_group
                    && old.service.parent().is_some_and(|group| group.as_str() == new.group)
                    && context.may_view_volume(old)
            });
            if let Some(old) = replaced.filter(|_| !exists) {
                let cause = format!(
                    "the volume '{}' would start empty, because its data is in a volume of {}; export \
                     and wipe that first, or choose another name",
                    new.name, old.service
                );
                return Err(Error::invalid(path, cause));
            }
        }
    }
    Ok(())
}
