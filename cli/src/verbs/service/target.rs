//! Finds the service that a command names.

use std::str::FromStr;

use scheduler_api::types::{FieldChange, Service, ServiceSummary};

use crate::client::{Leader, ServiceError};

/// An absolute service id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ServiceId(pub(super) String);

impl FromStr for ServiceId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim_matches('/');
        if text.is_empty() || text.split('/').any(|it| matches!(it, "." | "..")) {
            return Err("expected a service id such as web or /prod/web");
        }
        Ok(Self(format!("/{text}")))
    }
}

/// What an id names.
#[derive(Debug)]
pub(super) enum Target {
    Service(Box<Service>),
    /// The services below a group.
    Group(Vec<ServiceSummary>),
}

impl ServiceId {
    /// Reads the service's details, or fails with the names that are similar.
    pub(super) async fn find(&self, leader: &Leader) -> anyhow::Result<Service> {
        match self.resolve(leader).await? {
            Target::Service(service) => Ok(*service),
            Target::Group(members) => {
                let example = members.first().map_or("", |it| &it.id);
                anyhow::bail!("{} is a group; name one of its services, such as {example}", self.0)
            }
        }
    }

    /// Like [`Self::find`], but also accepts a group that has services.
    pub(super) async fn resolve(&self, leader: &Leader) -> anyhow::Result<Target> {
        match leader.call(routes::SERVICE.at(&self.0)).await {
            Err(error) if ServiceError::is_not_found(&error) => {}
            found => return found.map(|service| Target::Service(Box::new(service))),
        }
        let all = leader.call(routes::SERVICES).await?;
        let prefix = format!("{}/", self.0);
        let members: Vec<_> =
            all.services.iter().filter(|it| it.id.starts_with(&prefix)).cloned().collect();
        if !members.is_empty() {
            return Ok(Target::Group(members));
        }
        let near = replay::near(&self.0, all.services.iter().map(|it| it.id.as_str()));
        Err(crate::verbs::why::unknown(leader, "service", &self.0, near).await.into())
    }
}

/// Formats one difference between two versions.
pub(super) fn change(change: &FieldChange) -> String {
    format!("{}: {} -> {}", change.path, change.from, change.to)
}
