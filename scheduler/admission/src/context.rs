//! The states that a request sees, and what its principal may view.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::namespaces::{prefix_of, prefix_of_job};
use protocol::access::{Action, Rights};
use protocol::v1;
use scheduler_core::model::{
    Deployment, Instance, Job, JobSpec, Kind, Path, Service, Spec, VERSIONS_MAX, Version,
};
use scheduler_core::services::{Condition, condition};
use scheduler_core::volumes::Listed;
use scheduler_core::{State, View};
use statemachine::framework::Framework;
use statemachine::{AgentId, Principal, TaskState};

use crate::error::Error;
use crate::json::parse_timestamp;
use crate::permissions;

/// The master flags that affect the APIs.
#[derive(Clone, Debug)]
pub struct Options {
    /// The role of a service or job that names none.
    pub default_role: String,
    /// The value of `--cluster-network`.
    pub network: NetworkMode,
    /// The ports of the masters and of the cluster network, which no service may publish.
    pub reserved_ports: Vec<u16>,
}

/// When the masters turn the cluster network on, unless the cluster is managed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NetworkMode {
    /// Only on an administrator's request.
    #[default]
    Off,
    /// Once a definition names it.
    OnDemand,
    /// At once.
    On,
}

impl Default for Options {
    fn default() -> Self {
        Self { default_role: "*".into(), network: NetworkMode::Off, reserved_ports: Vec::new() }
    }
}

/// The states that a request sees, and its principal's permissions.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    pub state: &'a State,
    pub view: View<'a>,
    pub permissions: &'a Rights,
    pub options: &'a Options,
    /// Describes the failing requests of each service that the ingress has flagged. Only the leader knows them.
    pub failing_requests: Option<&'a BTreeMap<String, String>>,
    /// The progress that agents report, by the number of a transfer or the key of a backup. Only the leader knows it.
    pub progress: Option<&'a BTreeMap<String, String>>,
}

/// The numbers of instances that are not withdrawn.
#[derive(Clone, Copy, Debug, Default, serde::Serialize)]
pub struct Counts {
    pub staged: usize,
    pub running: usize,
    pub healthy: usize,
    pub unhealthy: usize,
}

/// Returns the name of a task state, such as `TASK_RUNNING`.
pub fn state_name(state: TaskState) -> &'static str {
    v1::TaskState::try_from(state as i32).map_or("TASK_UNKNOWN", |it| it.as_str_name())
}

impl<'a> Context<'a> {
    /// Returns the scheduler's framework, once it has subscribed.
    pub fn framework(&self) -> Option<&'a Arc<Framework>> {
        self.view.cluster.frameworks.get(&self.state.framework?)
    }

    /// Returns the user of tasks that name none.
    pub fn default_user(&self) -> &'a str {
        let own = self.framework().map_or("", |it| &it.description.user);
        protocol::access::runs_as(
            None,
            self.view.substitute_user(self.state.framework).unwrap_or(own),
        )
    }

    /// Returns the users that a definition's tasks run as.
    pub(crate) fn users<'s>(&self, spec: &'s Spec) -> impl Iterator<Item = &'s str> + use<'s, 'a>
    where
        'a: 's,
    {
        let default = self.default_user();
        spec.tasks.iter().map(move |task| task.user.as_deref().unwrap_or(default))
    }

    /// Returns whether the ACLs let the principal view a definition and its tasks. This ignores memberships.
    pub fn may_view(&self, spec: &Spec) -> bool {
        self.permissions.may(Action::ViewFrameworks, Some(self.default_user()))
            && self.users(spec).all(|user| self.permissions.may(Action::ViewTasks, Some(user)))
    }

    /// Returns whether the principal may view a version of a service.
    pub fn may_view_at(&self, id: &Path, spec: &Spec) -> bool {
        self.is_member_at(id) || self.may_view(spec)
    }

    /// Returns whether the principal gets a version of a service with [masked](Spec::masked) values, as the viewers of a
    /// namespace do. The ACLs that allow viewing a definition cover its values.
    pub fn masks(&self, id: &Path, spec: &Spec) -> bool {
        self.is_only_viewer(prefix_of(id.as_str()), spec)
    }

    fn is_only_viewer(&self, namespace: &str, spec: &Spec) -> bool {
        self.permissions.is_member_of(namespace)
            && !self.permissions.is_operator_of(namespace)
            && !self.may_view(spec)
    }

    /// Returns a version of a service as the principal may read it.
    pub fn shown<'s>(&self, id: &Path, spec: &'s Spec) -> Cow<'s, Spec> {
        if self.masks(id, spec) { Cow::Owned(spec.masked()) } else { Cow::Borrowed(spec) }
    }

    /// Returns whether the principal may view a job only as a viewer of its namespace.
    pub fn masks_job(&self, name: &str, spec: &JobSpec) -> bool {
        prefix_of_job(name).is_some_and(|namespace| self.is_only_viewer(namespace, &spec.task))
    }

    /// Like [`Self::shown`], for a job.
    pub fn shown_job<'s>(&self, name: &str, spec: &'s JobSpec) -> Cow<'s, JobSpec> {
        if self.masks_job(name, spec) { Cow::Owned(spec.masked()) } else { Cow::Borrowed(spec) }
    }

    /// Returns whether the principal may view a service.
    pub fn may_view_service(&self, service: &Service) -> bool {
        self.may_view_at(&service.id, &service.current.spec)
    }

    /// Returns whether the principal may view a job.
    pub fn may_view_job(&self, job: &Job) -> bool {
        prefix_of_job(&job.name).is_some_and(|it| self.permissions.is_member_of(it))
            || self.may_view(&job.spec.task)
    }

    /// Returns whether the principal may view the records of a project, which is like viewing a job without a user.
    pub fn may_view_project(&self, group: &str) -> bool {
        let allows = |action| self.permissions.may(action, Some(self.default_user()));
        self.permissions.is_member_of(prefix_of(group))
            || allows(Action::ViewFrameworks) && allows(Action::ViewTasks)
    }

    fn is_member_at(&self, id: &Path) -> bool {
        self.permissions.is_member_of(prefix_of(id.as_str()))
    }

    /// Rejects a principal that can change nothing at a path, whether or not anything exists there.
    pub fn authorize_path(&self, id: &Path) -> Result<(), Error> {
        self.authorize_prefix(prefix_of(id.as_str()))
    }

    /// Like [`Self::authorize_path`], for the name of a job.
    pub(crate) fn authorize_job(&self, name: &str) -> Result<(), Error> {
        self.authorize_prefix(prefix_of_job(name).unwrap_or_default())
    }

    fn authorize_prefix(&self, prefix: &str) -> Result<(), Error> {
        if self.permissions.is_operator_of(prefix) || permissions::has_roles(self.permissions) {
            return Ok(());
        }
        Err(Error::Forbidden(permissions::denial(self.permissions)))
    }

    /// Returns the principal that ACLs see as the creator of an owner's volumes. An adopted framework has its own.
    pub(crate) fn creator<'s>(&self, owner: Option<&'s Principal>) -> &'s str
    where
        'a: 's,
    {
        let own = self.framework().and_then(|it| it.description.principal.as_deref());
        own.or(owner.map(|it| &**it)).unwrap_or_default()
    }

    /// Returns whether the principal may view a volume. Without a definition, that takes the permission to view all
    /// tasks or to destroy it.
    pub fn may_view_volume(&self, volume: &Listed) -> bool {
        if self.is_member_at(&volume.service) {
            return true;
        }
        if let Some(service) =
            self.state.services.get(&volume.service).filter(|_| !volume.is_retained)
        {
            return self.may_view(&service.current.spec);
        }
        let creator = self.creator(volume.owner.as_ref());
        self.permissions.may_all(Action::ViewTasks)
            || self.permissions.may(Action::DestroyVolumes, Some(creator))
    }

    /// Returns whether the principal may view the reservations of a role.
    pub fn may_view_role(&self, role: &str) -> bool {
        self.permissions.may(Action::ViewRoles, Some(role))
    }

    /// Returns whether the principal may view the tasks whose definition, and therefore whose user, is unknown.
    pub fn may_view_strays(&self) -> bool {
        self.permissions.may(Action::ViewFrameworks, Some(self.default_user()))
            && self.permissions.may_all(Action::ViewTasks)
    }

    /// Returns whether the principal may view every service of a deployment.
    pub fn may_view_deployment(&self, deployment: &Deployment) -> bool {
        // A deployment before a service's first version belongs to an earlier service with that id.
        let is_own = |service: &&Arc<Service>| {
            service.versions.len() >= VERSIONS_MAX
                || service.versions.get_min().is_some_and(|(first, _)| *first <= deployment.version)
        };
        let author = deployment.author.as_deref();
        let sees_deleted =
            || self.may_view_all() || author.is_some() && author == self.permissions.principal();
        // A namespace takes over the existing services, but not the deployments of those that were removed before.
        let is_of_team = |id: &Path| {
            let created_at = self.state.platform.namespaces.created_at(prefix_of(id.as_str()));
            let first = self.state.services.get(id).and_then(|it| it.versions.get_min());
            self.is_member_at(id)
                && (deployment.outcome.as_ref().is_none_or(|(at, _)| Some(*at) >= created_at)
                    || first.is_some_and(|(at, _)| *at <= deployment.version))
        };
        deployment.actions().filter(|it| !is_of_team(&it.service)).all(|action| {
            let service = self.state.services.get(&action.service).filter(is_own);
            service.map_or_else(sees_deleted, |it| self.may_view(&it.current.spec))
        })
    }

    /// Returns whether the principal may view the tasks of every user.
    pub fn may_view_all(&self) -> bool {
        self.permissions.may_all(Action::ViewTasks)
    }

    /// Returns whether a group exists, and the principal may view a service in it. Memberships alone do not show an empty
    /// group of others.
    pub fn may_view_group(&self, id: &Path) -> bool {
        let mut services = self.state.services_in(id).peekable();
        let sees_empty = match self.state.platform.namespaces.namespace_of(id.as_str()) {
            Some(_) => self.is_member_at(id) || self.may_view_all(),
            None => self.permissions.may_any(Action::ViewTasks),
        };
        self.state.groups.contains_key(id)
            && (sees_empty && services.peek().is_none()
                || services.any(|it| self.may_view_service(it)))
    }

    /// Iterates over the visible services of one kind below a group.
    pub fn services(
        self,
        group: &Path,
        kind: Kind,
    ) -> impl Iterator<Item = &'a Arc<Service>> + use<'a> {
        let services = self.state.services_in(group);
        services.filter(move |it| it.current.spec.kind == kind && self.may_view_service(it))
    }

    /// Finds a visible app or pod.
    pub fn service(&self, id: &Path, kind: Kind) -> Result<&'a Arc<Service>, Error> {
        let service = self.any_service(id).ok().filter(|it| it.current.spec.kind == kind);
        let noun = if kind == Kind::App { "App" } else { "Pod" };
        service.ok_or_else(|| Error::NotFound(format!("{noun} '{id}' does not exist")))
    }

    /// Finds a visible service of either kind.
    pub fn any_service(&self, id: &Path) -> Result<&'a Arc<Service>, Error> {
        let service = self.state.service(id).filter(|it| self.may_view_service(it));
        service.ok_or_else(|| Error::NotFound(format!("Service '{id}' does not exist")))
    }

    /// Finds a visible version by its timestamp.
    pub fn version<'s>(&self, service: &'s Service, text: &str) -> Result<&'s Arc<Version>, Error> {
        let found = parse_timestamp(text).and_then(|at| service.versions.get(&at));
        found.filter(|it| self.may_view_at(&service.id, &it.spec)).ok_or_else(|| {
            Error::NotFound(format!("'{}' does not exist in version {text}", service.id))
        })
    }

    /// Iterates over the visible jobs.
    pub fn jobs(self) -> impl Iterator<Item = &'a Arc<Job>> {
        self.state.jobs.values().filter(move |it| !it.is_removed && self.may_view_job(it))
    }

    /// Finds a visible job.
    pub fn job(&self, name: &str) -> Result<&'a Arc<Job>, Error> {
        let job = self.state.job(name).filter(|it| self.may_view_job(it));
        job.ok_or_else(|| Error::NotFound(format!("Job '{name}' does not exist")))
    }

    /// Returns the hostname of an agent, or an empty text if the agent is unknown.
    pub fn hostname(&self, agent: AgentId) -> &'a str {
        self.view.cluster.agents.get(&agent).map_or("", |it| &it.description.hostname)
    }

    /// Counts the instances that are not withdrawn.
    pub fn counts<'i>(&self, instances: impl Iterator<Item = &'i Instance>) -> Counts {
        let mut counts = Counts::default();
        for instance in instances.filter(|it| it.stopping.is_none()) {
            match condition(self.state, self.view.cluster, instance) {
                Condition::Staging | Condition::Starting => counts.staged += 1,
                Condition::Running => counts.running += 1,
                Condition::Stopped | Condition::Unreachable(_) | Condition::Terminating => continue,
            }
            if instance.tasks.iter().any(|it| it.health_failures() > 0) {
                counts.unhealthy += 1;
            } else if instance.tasks.iter().any(|it| it.health.is_some()) {
                counts.healthy += 1;
            }
        }
        counts
    }
}
