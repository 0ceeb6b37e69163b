//! The namespace of the definition that is being read, and the role and names that follow from it.

use std::sync::Arc;

use platform_state::namespaces::Name;
use scheduler_core::model::{Path, Spec};
use statemachine::Role;

use super::Reader;
use crate::error::Error;

/// The minimum length of a DNS label that was cut off. It loses its trailing hyphens, and must not become a short name that
/// a service outside the namespace could want.
const CUT_LABEL_BYTES_MIN: usize = 60;

/// The namespace of a definition.
#[derive(Debug)]
pub(super) struct Home {
    pub(super) namespace: Name,
    /// The id of the service, or the name of the job.
    pub(super) workload: String,
    /// The definition that it replaces.
    pub(super) current: Option<Arc<Spec>>,
    /// The role of the service's volumes. It can be from before the namespace, and cannot change.
    volumes: Option<Role>,
}

impl Home {
    /// Describes a definition that replaces no other.
    pub(super) fn new(namespace: Name, workload: String) -> Self {
        Self { namespace, workload, current: None, volumes: None }
    }

    /// Returns the only role that the definition can have.
    pub(super) fn role(&self, is_stateful: bool) -> &str {
        self.volumes.as_deref().filter(|_| is_stateful).unwrap_or(&self.namespace)
    }
}

impl Reader<'_> {
    /// Starts to read a service. Returns the cause if its id conflicts with a namespace.
    pub(super) fn enter_service(&mut self, id: &Path) -> Result<(), String> {
        let state = self.context.state;
        let (namespaces, existing) = (&state.platform.namespaces, state.services.get(id));
        let namespace = namespaces.namespace_of(id.as_str());
        self.home = namespace.map(|namespace| {
            let needs = existing.map(|it| &it.current.spec.needs).filter(|it| it.is_stateful());
            let retained = || state.retained.values().find(|it| it.is_for(id)).map(|it| &it.role);
            let volumes = needs.map(|it| &it.role).or_else(retained).cloned();
            let current = state.service(id).map(|service| service.current.spec.clone());
            Home { namespace: namespace.clone(), workload: id.to_string(), current, volumes }
        });
        let label = id.dns_label();
        // A label that is cut off can end like the name of any namespace, or of none.
        let is_cut = namespace.is_some() && label.len() + 1 != id.as_str().len();
        let owner = namespaces.namespace_of_label(&label).or(namespace.filter(|_| is_cut));
        if existing.is_some() {
            Ok(())
        } else if namespace.is_some() && id.segments().count() == 1 {
            Err(format!("is a namespace; use an id such as {id}/web"))
        } else if is_cut && label.len() < CUT_LABEL_BYTES_MIN {
            Err(format!(
                "its DNS name would be cut off to '{label}'; use fewer hyphens, or a shorter id"
            ))
        } else if owner != namespace {
            Err(format!("its DNS name '{label}' belongs to another namespace; choose another id"))
        } else {
            Ok(())
        }
    }

    /// Starts to read a job.
    pub(super) fn enter_job(&mut self, name: &str) {
        let namespace = self.context.state.platform.namespaces.namespace_of_job(name);
        let current = self.context.state.job(name).map(|job| job.spec.task.clone());
        self.home = namespace.map(|it| Home {
            namespace: it.clone(),
            workload: name.into(),
            current,
            volumes: None,
        });
    }

    /// Retains a denial, which replaces all other errors of the request: those could describe a hidden object.
    pub(super) fn require(&mut self, authorized: Result<(), Error>) -> Option<()> {
        authorized.map_err(|denial| self.denial = Some(denial)).ok()
    }

    /// Returns why a role is not that of the definition's namespace.
    pub(super) fn check_home_role(&self, role: &str, is_stateful: bool) -> Option<String> {
        if let Some(home) = &self.home {
            let own = home.role(is_stateful);
            return (role != own)
                .then(|| format!("must be '{own}' in this namespace, or be omitted"));
        }
        let owner = self.context.state.platform.namespaces.namespace_of(role)?;
        Some(format!("role '{role}' belongs to the namespace '{owner}'"))
    }
}
