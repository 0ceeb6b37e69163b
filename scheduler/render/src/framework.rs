//! Renders the admitted tasks of a namespace's framework, as those of a service are rendered.

use std::collections::BTreeMap;

use platform_state::secrets::normalize;
use protocol::v1;
use scheduler_core::model::{Images, Spec};
use scheduler_core::template::{Container, MountSource};
use statemachine::agent::Agent;
use statemachine::framework::Tenant;
use task_launch::{Form, LaunchMessage};

use crate::container::{self, Shared};
use crate::environment::Variables;
use crate::launch::pinned;
use crate::{environment, task};

/// The admitted containers of one task, or of one task group.
#[derive(Clone, Copy, Debug)]
pub struct FrameworkLaunch<'a> {
    pub tenant: &'a Tenant,
    /// The framework's wire id.
    pub framework: &'a str,
    pub spec: &'a Spec,
    /// The ids of its pushed images.
    pub images: &'a Images,
    pub agent: &'a Agent,
    /// The user of the tasks that name none, if that is not the framework's.
    pub substitute_user: Option<&'a str>,
}

/// Returns the key of a namespace's framework on the cluster network.
pub fn framework_workload(tenant: &Tenant, framework: &str) -> String {
    format!("framework:/{}/{framework}", tenant.namespace)
}

impl FrameworkLaunch<'_> {
    /// Renders the task that a container of the template was translated from. It keeps only what grants nothing.
    pub fn task(&self, given: v1::TaskInfo, container: &Container) -> v1::TaskInfo {
        let v1::TaskInfo { name, task_id, agent_id, resources, .. } = given;
        let generated = environment::common(&self.agent.description.hostname, &task_id.value);
        let (rendered, message) = self.render(&pinned(container, self.images), generated);
        let mut task = v1::TaskInfo {
            name,
            task_id,
            agent_id,
            resources,
            // The agent acts on a framework's checks, and the built-in scheduler on a service's.
            health_check: given.health_check,
            check: given.check,
            labels: given.labels,
            discovery: given.discovery,
            max_completion_time: given.max_completion_time,
            ..rendered
        };
        message.attach(Form::Typed, &mut task, None);
        task
    }

    /// Renders the custom executor that a container was translated from. Every launch must render it alike, so its image is
    /// not pinned.
    pub fn custom_executor(
        &self,
        mut given: v1::ExecutorInfo,
        container: &Container,
    ) -> v1::ExecutorInfo {
        let (mut rendered, mut message) = self.render(container, Variables::new());
        let name =
            format!("{}{}", task_launch::executor::REQUESTER_PREFIX, given.executor_id.value);
        message.requester = Some((self.framework.to_owned(), name));
        message.attach(Form::Typed, &mut rendered, None);
        task_launch::executor::attach(rendered, &mut given);
        given
    }

    fn render(&self, container: &Container, generated: Variables) -> (v1::TaskInfo, LaunchMessage) {
        let group_volumes = BTreeMap::new();
        let (rendered, mut message) =
            task::render(&self.shared(&group_volumes), container, "", generated);
        let secrets = container.mounts.iter().filter_map(|mount| match &mount.source {
            MountSource::Secret(name) => Some((mount.path.clone(), normalize(name).to_owned())),
            _ => None,
        });
        message.secret_mounts = secrets.collect();
        (rendered, message)
    }

    /// Renders the default executor of a task group.
    pub fn executor(&self, given: v1::ExecutorInfo) -> v1::ExecutorInfo {
        let group_volumes = BTreeMap::new();
        let linux = self.spec.template.pod.as_ref().and_then(|pod| pod.linux.as_ref());
        v1::ExecutorInfo {
            r#type: Some(v1::executor_info::Type::Default as i32),
            container: container::of_executor(&self.shared(&group_volumes), linux),
            executor_id: given.executor_id,
            framework_id: given.framework_id,
            resources: given.resources,
            name: given.name,
            labels: given.labels,
            discovery: given.discovery,
            ..v1::ExecutorInfo::default()
        }
    }

    fn shared<'s>(
        &'s self,
        group_volumes: &'s BTreeMap<&'s str, &'s statemachine::resources::Resource>,
    ) -> Shared<'s> {
        Shared {
            template: &self.spec.template,
            spec: self.spec,
            is_typed: true,
            prefix: Some(&self.tenant.namespace),
            namespace_created: Some(self.tenant.created_at),
            author: None,
            substitute_user: self.substitute_user,
            ports: Vec::new(),
            workload: framework_workload(self.tenant, self.framework),
            agent: Some(self.agent),
            group_volumes,
            slot: 1,
            hostname: None,
        }
    }
}
