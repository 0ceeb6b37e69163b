//! `mesolith network references`: finds the definitions that name a service of another project.

use std::collections::BTreeMap;

use scheduler_core::template::Template;
use serde::Serialize;

use crate::client::{Leader, ServiceError};
use crate::resolve::workload::{list_jobs, list_services};
use crate::table::Row;

/// A service or job whose definition names a service of another group.
#[derive(Debug, Serialize)]
pub(super) struct Reference {
    from: String,
    to: String,
    /// The segments of the target.
    networks: Vec<String>,
    /// Whether all of those are internal.
    internal: bool,
    /// Whether the policy allows the connection now.
    allowed: bool,
}

impl Row for Reference {
    const HEADINGS: &'static [&'static str] = &["FROM", "TO", "NETWORKS", "POLICY"];

    fn cells(&self) -> Vec<String> {
        let networks =
            if self.networks.is_empty() { "default".into() } else { self.networks.join(",") };
        let networks = format!("{networks}{}", if self.internal { " (internal)" } else { "" });
        vec![
            self.from.clone(),
            self.to.clone(),
            networks,
            if self.allowed { "allowed" } else { "REJECTED" }.into(),
        ]
    }
}

/// Reads the visible definitions that are on the cluster network.
async fn templates(leader: &Leader) -> anyhow::Result<BTreeMap<String, Template>> {
    let mut all = BTreeMap::new();
    let leader = &leader.caching();
    let (services, jobs) =
        tokio::try_join!(Box::pin(list_services(leader, "")), Box::pin(list_jobs(leader, "")))?;
    for service in services {
        match leader.call(routes::SERVICE.at(&service.id)).await {
            Err(error) if ServiceError::is_not_found(&error) => {}
            found => all.extend([(service.id, found?.template)]),
        }
    }
    for job in jobs {
        all.extend(
            super::job::find_if_any(leader, &job.name)
                .await?
                .map(|found| (job.name, found.template)),
        );
    }
    all.retain(|_, template| template.network.cluster().is_some());
    Ok(all)
}

/// Lists the references in variables, commands and health checks, each with the verdict of the masters.
pub(super) async fn list(leader: &Leader) -> anyhow::Result<Vec<Reference>> {
    let (templates, mut found) = (templates(leader).await?, Vec::new());
    let borrowed = templates.iter().map(|(id, template)| (id.as_str(), template)).collect();
    for (from, to) in scheduler_admission::references::find(&borrowed) {
        let Some(network) = templates[to].network.cluster() else { continue };
        let explained =
            leader.call(routes::EXPLAIN_CONNECTION.query("from", &from).query("to", &to)).await?;
        found.push(Reference {
            from: from.into(),
            to: to.into(),
            networks: network.segments.clone(),
            internal: network.internal,
            allowed: explained.steps.iter().any(|step| step.subject == "policy" && step.ok),
        });
    }
    Ok(found)
}
