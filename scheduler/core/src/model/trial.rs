//! What agents have observed of a service since its latest complete deployment.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use statemachine::{TaskId, Time};

/// The evidence by which an update is judged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Trial {
    /// The routes to which the previous version has last responded without a server error, by their addresses.
    pub served: OrdSet<String>,
    /// How the new tasks respond.
    pub responses: OrdMap<TaskId, Responses>,
    /// The new tasks that run on the service's data, each with whether it was last seen to have changed nothing.
    pub data_users: OrdMap<TaskId, bool>,
    /// The routes of its project that must respond before it finishes, each with its errors since the old instances stopped.
    #[serde(skip_serializing_if = "OrdMap::is_empty")]
    pub required: OrdMap<String, Option<ServerErrors>>,
}

/// The latest responses of a new task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Responses {
    /// Has each route to which it has responded, by its address.
    pub routes: OrdMap<String, Option<ServerErrors>>,
    /// Set while it fails the requests of visitors, and the previous version does not.
    pub visitors: Option<ServerErrors>,
}

/// Consecutive failed requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerErrors {
    pub since: Time,
    /// Describes the latest.
    pub cause: Arc<str>,
}

/// One change of a [`Trial`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Evidence {
    /// The previous version has responded to a request for a route.
    Baseline { route: String, is_served: bool },
    /// A new task has responded to a request for a route.
    Response { task: TaskId, route: String, error: Option<Arc<str>> },
    /// A new task has begun or ceased to fail the requests of visitors that the previous version serves.
    Visitors { task: TaskId, error: Option<Arc<str>> },
    /// A new task runs on the service's data.
    DataUsed { task: TaskId, is_unchanged: bool },
    /// A new task has terminated, and has left the data unchanged.
    DataSpared { task: TaskId },
    /// A route of the project must respond before the update finishes, and has last had this error.
    Route { route: String, error: Option<Arc<str>> },
}

impl Trial {
    /// Returns the oldest errors of a task that the previous version does not have.
    pub fn errors_of(&self, task: &TaskId) -> Option<&ServerErrors> {
        self.errors_among(task, |_| true)
    }

    /// Like [`Self::errors_of`], for some routes and the visitors.
    pub(crate) fn errors_among(
        &self,
        task: &TaskId,
        counts: impl Fn(&String) -> bool,
    ) -> Option<&ServerErrors> {
        let own = self.responses.get(task)?;
        let routes =
            own.routes.iter().filter(|(route, _)| self.served.contains(*route) && counts(route));
        let routes = routes.filter_map(|(_, errors)| errors.as_ref());
        routes.chain(&own.visitors).min_by_key(|errors| errors.since)
    }

    /// Returns `None` unless a task has responded to a request for a route, and otherwise the cause of its error.
    #[expect(clippy::option_option, reason = "it mirrors the map")]
    pub(crate) fn response_of(&self, task: &TaskId, route: &str) -> Option<Option<&Arc<str>>> {
        let errors = self.responses.get(task)?.routes.get(route)?;
        Some(errors.as_ref().map(|errors| &errors.cause))
    }

    pub(crate) fn add(&mut self, at: Time, evidence: &Evidence) {
        let continued = |earlier: Option<ServerErrors>, error: &Option<Arc<str>>| {
            let since = earlier.map_or(at, |earlier| earlier.since);
            error.clone().map(|cause| ServerErrors { since, cause })
        };
        match evidence {
            Evidence::Baseline { route, is_served: false } => drop(self.served.remove(route)),
            Evidence::Baseline { route, is_served: true } => {
                self.served.insert(route.clone());
                // Until now the previous version may have had the same errors, as when a shared dependency was down.
                self.edit_responses(|own| {
                    if let Some(Some(errors)) = own.routes.get_mut(route) {
                        errors.since = at;
                    }
                });
            }
            Evidence::Response { task, route, error } => {
                let routes = &mut self.responses.entry(task.clone()).or_default().routes;
                let errors = continued(routes.remove(route).flatten(), error);
                routes.insert(route.clone(), errors);
            }
            Evidence::Visitors { task, error } => {
                let own = self.responses.entry(task.clone()).or_default();
                own.visitors = continued(own.visitors.take(), error);
            }
            Evidence::DataUsed { task, is_unchanged } => {
                self.data_users.insert(task.clone(), *is_unchanged);
            }
            Evidence::DataSpared { task } => drop(self.data_users.remove(task)),
            Evidence::Route { route, error } => {
                let errors = continued(self.required.remove(route).flatten(), error);
                self.required.insert(route.clone(), errors);
            }
        }
    }

    /// Forgets the responses to visitors, the errors of required routes, and all responses of the tasks that no longer exist.
    pub(crate) fn restart(&mut self, exists: impl Fn(&TaskId) -> bool) {
        let all = std::mem::take(&mut self.responses);
        self.responses = all.into_iter().filter(|(task, _)| exists(task)).collect();
        self.edit_responses(|own| own.visitors = None);
        self.required =
            self.required.keys().map(|route| (route.clone(), None::<ServerErrors>)).collect();
    }

    fn edit_responses(&mut self, edit: impl Fn(&mut Responses)) {
        for task in self.responses.clone().keys() {
            self.responses.get_mut(task).into_iter().for_each(&edit);
        }
    }
}
