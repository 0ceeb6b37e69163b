//! Translates a project to the definitions of the typed API. It reports every key that it does not honor: a harmless
//! one with a warning, and one that restricts or protects with an error.

mod application;
mod autoscale;
mod context;
mod deploy;
mod existing;
mod extension;
mod failover;
mod host_paths;
mod identity;
mod image;
mod image_check;
mod index;
mod lifecycle;
mod listed;
mod local_paths;
mod members;
mod mounts;
mod names;
mod network;
mod process;
mod renames;
mod resources;
mod route;
mod slots;
mod traefik;
mod uploads;
mod volumes;
mod volumes_from;
mod workload;

use std::collections::BTreeMap;

use scheduler_admission::definition::{JobDefinition, ServiceDefinition};
use scheduler_admission::launchable;
use scheduler_core::template::{COPY_OF_LABEL, Container};

pub use self::application::{Application, Kind, OneOff, Secret, Source, Target, Upload};
use self::context::{Context, Draft};
pub use self::existing::{Existing, Home};
pub use self::image::{Build, Pulling};
pub use self::names::{Names, volume_name};
pub use self::workload::{Definition, Workload};
use crate::load::{Bundle, Project, count_references};
use crate::node::{Diagnostic, Node};

/// Translates some keys of a service, and removes them from the draft.
type Part = for<'a> fn(&mut Context<'a>, &mut Draft<'a>);

/// A later part may depend on what an earlier one has set.
const PARTS: [Part; 13] = [
    image::translate,
    process::command,
    process::settings,
    mounts::volumes,
    mounts::files,
    network::translate,
    resources::translate,
    deploy::translate,
    lifecycle::translate,
    extension::translate,
    host_paths::anchor,
    image_check::translate,
    traefik::check_selection,
];

impl Project {
    /// Returns the source to store with a release that was translated [leniently](Target::is_lenient) or not.
    pub fn release_source(&self, is_lenient: bool) -> Bundle {
        Bundle { is_strict: !is_lenient, ..self.source.clone() }
    }

    /// Translates the selected services and their dependencies. It reads only the files that routes name.
    pub fn translate(&self, target: &Target) -> Result<Application, Vec<Diagnostic>> {
        let mut model = self.model.clone();
        let mut growth = self.growth();
        volumes_from::expand(&mut model, &mut growth).map_err(|error| vec![error])?;
        count_references(&model, &mut growth).map_err(|error| vec![error])?;
        slots::normalize(&mut model);
        if let Some(run) = &target.one_off {
            add_one_off(&mut model, run);
        }
        for (name, count) in &target.scales {
            let services = model.entry("services");
            let place = services.place.clone();
            let missing = || vec![place.report(format!("there is no service '{name}' to scale"))];
            *services.get_mut(name).ok_or_else(missing)?.entry("scale") = place.plain(count);
        }
        let mut context = Context::new(self, &model, target);
        context.binds = identity::resolve_binds(&context);
        context.unmounted = renames::unmounted(&context);
        let all = context.services.keys().map(|it| (*it).to_owned());
        let roots = match &target.one_off {
            Some(run) => vec![run.name.clone()],
            None if target.services.is_empty() => all.collect(),
            None => target.services.clone(),
        };
        let (mut workloads, mut ids) = (Vec::new(), BTreeMap::new());
        let is_meant =
            |name: &&str| !target.skips_dependencies || roots.iter().any(|it| it == name);
        for name in context.in_order(&roots).into_iter().filter(is_meant) {
            if target.client.as_ref().is_some_and(|client| client.strong_count() == 0) {
                return Err(vec![Diagnostic::general("the client has disconnected")]);
            }
            let node = context.services[name];
            if let Some(other) = ids.insert(context.names.service(name), name) {
                context
                    .error(node, format!("'{other}' has the same name on the cluster; rename one"));
            }
            let workload = workload(&mut context, name, node);
            // Each Traefik service has a file with the routes of the whole project.
            for upload in &workload.uploads {
                if let Source::Content(text) = &upload.source {
                    growth.add(text.len(), &upload.place).map_err(|error| vec![error])?;
                }
            }
            workloads.push(workload);
        }
        context.finish(workloads)
    }
}

/// Adds the copy of a service that `run` starts.
fn add_one_off(model: &mut Node, run: &OneOff) {
    let Some(mut copy) = model.entry("services").get(&run.service).cloned() else { return };
    let place = copy.place.clone();
    let dropped =
        ["ports", "healthcheck", "scale", "restart", "container_name", "tty", "stdin_open"];
    copy.make_map().retain(|key, _| !dropped.contains(&key.as_str()));
    if let Some(deploy) = copy.get_mut("deploy") {
        deploy.make_map().retain(|key, _| key == "resources" || key == "placement");
    }
    let extension = copy.entry(context::EXTENSION).make_map();
    extension.retain(|key, _| key == "bandwidth" || key == "constraints" || key == "priority");
    for (key, is_set) in [("stdin_open", run.has_input), ("tty", run.has_terminal)] {
        copy.make_map().extend(is_set.then(|| (key.to_owned(), place.plain(true))));
    }
    let list = |all: &[String]| place.list(all.iter().map(|it| place.text(it)));
    if let Some(entrypoint) = &run.entrypoint {
        *copy.entry("entrypoint") = list(std::slice::from_ref(entrypoint));
    }
    if run.entrypoint.is_some() || !run.command.is_empty() {
        *copy.entry("command") = list(&run.command);
    }
    for (key, value) in [("user", &run.user), ("working_dir", &run.working_directory)] {
        copy.make_map().extend(value.as_ref().map(|it| (key.to_owned(), place.text(it))));
    }
    for (name, value) in &run.environment {
        *copy.entry("environment").entry(name) = place.text(value);
    }
    *model.entry("services").entry(&run.name) = copy;
}

fn workload<'a>(context: &mut Context<'a>, name: &'a str, node: &'a Node) -> Workload {
    let mut draft = Draft::new(name, node, context.kind(name));
    let reserved = [name, &context.project.name].into_iter().find(|it| names::is_reserved(it));
    if let Some(reserved) = reserved.filter(|_| draft.kind.is_service()) {
        let id = context.names.service(name);
        context.notes.push(node.error(format!("its id is {id}, because '{reserved}' is reserved")));
    }
    for part in PARTS {
        part(context, &mut draft);
    }
    if context.target.one_off.as_ref().is_some_and(|it| it.name == name && it.has_input) {
        context.set(
            &mut draft,
            node,
            container_model::Flag::Metadata,
            container_model::AWAITS_CLIENT,
        );
    }
    if let Some(run) = context.target.one_off.as_ref().filter(|run| run.name == name) {
        draft.container.labels.insert(COPY_OF_LABEL.into(), names::label(&run.service));
    }
    for (key, it) in std::mem::take(&mut draft.keys) {
        process::report_remaining(context, key, it);
    }
    let Draft {
        kind,
        mut service,
        job,
        container,
        image,
        uploads,
        seeds,
        origins,
        forbids_pull,
        ..
    } = draft;
    service.template.containers.push(Container { image: Some(Box::new(image)), ..container });
    let id = if kind.is_service() { context.names.service(name) } else { context.names.job(name) };
    let definition = if kind.is_service() {
        Definition::Service(ServiceDefinition { id: id.clone(), ..service })
    } else {
        let ServiceDefinition { template, placement, instances: count, .. } = service;
        Definition::Job(JobDefinition { name: id.clone(), template, placement, count, ..job })
    };
    let (name, place) = (name.into(), node.place.clone());
    let workload =
        Workload { name, id, place, kind, definition, uploads, seeds, origins, forbids_pull };
    // The master checks this too, but only after the images are built.
    launchable::check(workload.template(), kind.is_service(), &mut |field, cause| {
        context.errors.push(workload.report(field, cause));
    });
    if let Definition::Service(service) = &workload.definition {
        let mut error =
            |field: &str, cause: &str| context.errors.push(workload.report(field, cause));
        scheduler_admission::autoscale::check(service, &mut error);
        scheduler_admission::failover::check(service, &mut error);
    }
    workload
}
