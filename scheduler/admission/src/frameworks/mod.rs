//! Admits the tasks and operations of a namespace's framework.
//!
//! A task is translated to a template, passes the rules of a member's service, and is rendered again. The translation
//! names every field of Mesos's messages, and refuses those that a template cannot express.

mod container;
mod fields;
mod resources;
mod task;

use std::sync::{Arc, LazyLock};

use platform_state::images::Reference;
use platform_state::namespaces::principal_of;
use protocol::access::{Acls, Rights};
use protocol::v1::{self, offer::operation::LaunchGroup};
use scheduler_core::model::{Images, Spec};
use scheduler_core::template::Template;
use scheduler_core::volumes::transfers::is_held;
use scheduler_render::FrameworkLaunch;
use statemachine::agent::Agent;
use statemachine::framework::{Framework, Tenant};

use self::fields::{Fields, Kind, locate};
pub use self::resources::{check_conversion, claim};
use crate::context::Context;
use crate::error::{Error, FieldError};
use crate::reader::{HeldPorts, Reader, Source};
use crate::{access, images, secrets};

/// The maximum number of refused fields in the message of one `TASK_ERROR`.
const REPORTED_MAX: usize = 10;

static NOTHING: LazyLock<Arc<Acls>> =
    LazyLock::new(|| Arc::new(r#"{"permissive":false}"#.parse().expect("these ACLs are valid")));

/// The launches of one framework on one agent.
#[derive(Clone, Copy, Debug)]
pub struct Admission<'a> {
    /// Its permissions do not count. Even an administrator's framework has those of an operator of the namespace.
    pub context: Context<'a>,
    pub framework: &'a Framework,
    pub tenant: &'a Tenant,
    /// `None` if the offers are no longer valid.
    pub agent: Option<&'a Agent>,
}

impl Admission<'_> {
    /// Returns the confined form of a valid task, or the refused fields with their causes and remedies.
    pub fn task(&self, mut task: v1::TaskInfo) -> Result<v1::TaskInfo, String> {
        let of_executor = task.executor.iter().flat_map(|it| &it.resources);
        self.check_volumes(task.resources.iter().chain(of_executor))?;
        let Some(executor) = task.executor.take() else {
            let translate = |fields: &mut Fields| task::template(self.context, &task, fields);
            let (spec, images, agent) = self.admit(translate, Kind::Task)?;
            return Ok(self.launch(&spec, &images, agent).task(task, &spec.template.containers[0]));
        };
        let translate =
            |fields: &mut Fields| task::of_executor(self.context, &executor, &task, fields);
        let (spec, images, agent) = self.admit(translate, Kind::Executor)?;
        let launch = self.launch(&spec, &images, agent);
        // The agent only passes the task on to its executor.
        Ok(v1::TaskInfo {
            executor: Some(launch.custom_executor(executor, &spec.template.containers[0])),
            ..task
        })
    }

    /// Like [`Self::task`], for a task group, which becomes a pod.
    pub fn group(&self, group: LaunchGroup) -> Result<LaunchGroup, String> {
        let of_tasks = group.task_group.tasks.iter().flat_map(|it| &it.resources);
        self.check_volumes(of_tasks.chain(&group.executor.resources))?;
        let translate = |fields: &mut Fields| task::pod(self.context, &group, fields);
        let (spec, images, agent) = self.admit(translate, Kind::Group)?;
        let launch = self.launch(&spec, &images, agent);
        let tasks = group.task_group.tasks.into_iter().zip(&spec.template.containers);
        let tasks = tasks.map(|(task, container)| launch.task(task, container)).collect();
        let task_group = v1::TaskGroupInfo { tasks };
        Ok(LaunchGroup { executor: launch.executor(group.executor), task_group })
    }

    /// Refuses a volume that a restore waits for, because a scheduler that replaces its task would delay that forever.
    fn check_volumes<'r>(
        &self,
        resources: impl Iterator<Item = &'r v1::Resource>,
    ) -> Result<(), String> {
        let mut ids = resources.filter_map(|it| Some(&*it.disk.as_ref()?.persistence.as_ref()?.id));
        let (state, role) = (self.context.state, &*self.tenant.namespace);
        let held = self.agent.and_then(|agent| ids.find(|id| is_held(state, agent, (role, id))));
        held.map_or(Ok(()), |id| {
            Err(format!(
                "resources: the volume '{id}' is being restored; launch the task again later"
            ))
        })
    }

    fn launch<'s>(
        &'s self,
        spec: &'s Spec,
        images: &'s Images,
        agent: &'s Agent,
    ) -> FrameworkLaunch<'s> {
        FrameworkLaunch {
            tenant: self.tenant,
            framework: &self.framework.wire_id,
            spec,
            images,
            agent,
            substitute_user: self.context.view.substitute_user(Some(self.framework.id)),
        }
    }

    fn admit(
        &self,
        translate: impl FnOnce(&mut Fields) -> Template,
        kind: Kind,
    ) -> Result<(Spec, Images, &Agent), String> {
        let agent = self.agent.ok_or("The offer is no longer valid")?;
        let namespace = &self.tenant.namespace;
        let platform = &self.context.state.platform;
        if !platform.namespaces.is_current(self.tenant) {
            return Err(format!("The namespace '{namespace}' was removed"));
        }
        let mut fields = Fields::default();
        let template = translate(&mut fields);
        let permissions = Rights::new(Some(NOTHING.clone()), Some(principal_of(namespace).into()))
            .with_namespaces([(namespace.clone(), true)]);
        let context = Context { permissions: &permissions, ..self.context };
        let source = Source { document: Vec::new(), locate: &|path| locate(path, kind) };
        let read = Reader::new(context, &HeldPorts::default()).task(namespace, template, source);
        let checked = read.and_then(|spec| {
            access::check_root(context, &spec)?;
            secrets::check_secrets(context, &spec, None, false)?;
            images::check(context, &spec, std::iter::empty(), false)?;
            Ok(spec)
        });
        let spec = match (checked, fields.refused) {
            (Ok(spec), refused) if refused.is_empty() && spec.is_confined => spec,
            (checked, refused) => return Err(describe(refused, checked.err())),
        };
        if let Some(cause) = scheduler_core::placement::denial_on(agent, &spec) {
            return Err(format!("agent_id: {cause}"));
        }
        if spec.template.network.cluster().is_some() && platform.network.settings.is_none() {
            let remedy = "ask an administrator to run `mesolith network configure`";
            return Err(format!("container: the cluster network is off; {remedy}"));
        }
        let names = spec.template.containers.iter().filter_map(|it| Some(&it.image.as_ref()?.name));
        let resolved = names.filter_map(|name| {
            let reference = Reference::of_image(name).filter(|pushed| pushed.id.is_none())?;
            Some((name.as_str().into(), platform.images.resolve(reference)?.0.clone()))
        });
        let images = Images(resolved.collect());
        Ok((spec, images, agent))
    }
}

fn describe(mut refused: Vec<FieldError>, error: Option<Error>) -> String {
    match error {
        Some(Error::Invalid(fields) | Error::Refused { fields, .. }) => refused.extend(fields),
        Some(other) => return other.body()["message"].as_str().unwrap_or_default().to_owned(),
        None => {}
    }
    let lines = refused.iter().take(REPORTED_MAX).map(|FieldError { path, message }| {
        format!("{:.256}: {message:.1024}", path.trim_start_matches('/'))
    });
    lines.collect::<Vec<_>>().join("\n")
}
