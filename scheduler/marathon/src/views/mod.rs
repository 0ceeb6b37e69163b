//! Renders the scheduler's state as Marathon's JSON, and as the JSON of Mesolith's own routes.
//!
//! marathon-python fails on any field that it does not know, so Marathon's routes add none.

pub(crate) mod apps;
pub(crate) mod changes;
pub(crate) mod deployments;
pub(crate) mod evictions;
pub(crate) mod groups;
pub(crate) mod pods;
pub(crate) mod services;
pub(crate) mod tasks;

use std::sync::Arc;

use protocol::access::{Action, Rights};
use scheduler_core::model::{Deployment, Kind, Path, Service, Spec};
use scheduler_core::{State, View};
use statemachine::framework::Framework;

use crate::error::Error;
pub(crate) use crate::json::list;

/// The master flags that affect the API.
#[derive(Clone, Debug)]
pub struct Options {
    /// The role of a service that names none.
    pub default_role: String,
}

impl Default for Options {
    fn default() -> Self {
        Self { default_role: "*".into() }
    }
}

/// The states that a request sees, and its principal's permissions.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    pub state: &'a State,
    pub view: View<'a>,
    pub permissions: &'a Rights,
    pub options: &'a Options,
}

impl<'a> Context<'a> {
    /// Returns the scheduler's framework, once it has subscribed.
    pub(crate) fn framework(&self) -> Option<&'a Arc<Framework>> {
        self.view.cluster.frameworks.get(&self.state.framework?)
    }

    /// Returns the user of tasks that name none.
    pub fn default_user(&self) -> &'a str {
        let framework = self.framework();
        let unregistered = if self.view.settings.root_submissions { "" } else { "nobody" };
        protocol::access::runs_as(None, framework.map_or(unregistered, |it| &it.description.user))
    }

    /// Returns the users that a definition's tasks run as.
    pub(crate) fn users<'s>(&self, spec: &'s Spec) -> impl Iterator<Item = &'s str> + use<'s, 'a>
    where
        'a: 's,
    {
        let default = self.default_user();
        spec.tasks.iter().map(move |task| task.user.as_deref().unwrap_or(default))
    }

    /// Returns whether the ACLs let the principal view a definition and its tasks.
    pub fn may_view(&self, spec: &Spec) -> bool {
        self.permissions.may(Action::ViewFrameworks, Some(self.default_user()))
            && self.users(spec).all(|user| self.permissions.may(Action::ViewTasks, Some(user)))
    }

    pub(crate) fn may_view_deployment(&self, deployment: &Deployment) -> bool {
        deployment.actions().all(|action| match self.state.services.get(&action.service) {
            Some(service) => self.may_view(&service.current.spec),
            None => self.permissions.may_all(Action::ViewTasks),
        })
    }

    /// Iterates over the visible services of one kind below a group.
    pub(crate) fn services(
        self,
        group: &Path,
        kind: Kind,
    ) -> impl Iterator<Item = &'a Arc<Service>> + use<'a> {
        let services = self.state.services_in(group);
        services.filter(move |it| it.current.spec.kind == kind && self.may_view(&it.current.spec))
    }

    /// Finds a visible app or pod.
    pub(crate) fn service(&self, id: &Path, kind: Kind) -> Result<&'a Arc<Service>, Error> {
        let service = self
            .state
            .service(id)
            .filter(|it| it.current.spec.kind == kind && self.may_view(&it.current.spec));
        let noun = if kind == Kind::App { "App" } else { "Pod" };
        service.ok_or_else(|| Error::NotFound(format!("{noun} '{id}' does not exist")))
    }
}
