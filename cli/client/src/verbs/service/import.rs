//! `mesolith service import`: copies the definitions of a running Marathon.

use std::process::ExitCode;

use anyhow::ensure;
use clap::Args;
use serde_json::{Value, json};

use super::deploy::{DeployFlags, Submission};
use super::differences;
use super::submissions::{single, submissions};
use crate::client::{Leader, ServiceError};
use crate::exit;
use crate::say::{chain, say};
use crate::verbs::definitions::{Source, items, text};

const EXAMPLES: &str = "\
Marathon is not changed, so its instances keep running until you stop them there, or take them over
with `mesolith service adopt`. Stateful services are imported with 0 instances, because they would
start on empty volumes. Existing services are skipped unless --force is given. A definition that is
rejected is reported, the others are imported, and the exit code is 1. Each behaviour that will differ
from Marathon is printed, with the services that have it.

Examples:
  mesolith service import http://marathon:8080 --dry-run
  mesolith service import http://marathon:8080 --suspended";

/// Import all apps, pods and groups from a running Marathon
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Import {
    #[command(flatten)]
    source: Source,

    /// Import every service with 0 instances
    #[arg(long)]
    suspended: bool,

    #[command(flatten)]
    flags: DeployFlags,
}

/// The contents of Marathon's root group.
#[derive(Default)]
struct Inventory {
    services: Vec<Value>,
    /// The groups, without their members.
    groups: Vec<Value>,
}

impl Inventory {
    fn add(&mut self, group: &Value) {
        // Marathon lists the status of each pod, with its definition in `spec`. Mesolith lists the definition.
        let pods = items(&group["pods"]).iter().map(|it| it.get("spec").unwrap_or(it));
        self.services.extend(items(&group["apps"]).iter().chain(pods).cloned());
        let fields = ["id", "dependencies", "enforceRole"].map(|it| (it, group[it].clone()));
        self.groups.push(Value::from_iter(fields));
        for nested in items(&group["groups"]) {
            self.add(nested);
        }
    }
}

impl Import {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let mut inventory = Inventory::default();
        let root = self
            .source
            .get("/v2/groups?embed=group.groups&embed=group.apps&embed=group.pods&embed=mesolith")
            .await?;
        ensure!(root["apps"].is_array(), "the response is not a Marathon group");
        inventory.add(&root);
        let existing = leader.call(routes::SERVICES).await?;
        let (total, mut accepted, mut is_complete) = (inventory.services.len(), Vec::new(), true);
        for mut service in inventory.services {
            let id = text(&service["id"]).to_owned();
            let known = existing.services.iter().find(|it| it.id == id);
            if !self.flags.force && known.is_some() {
                say(&format!("skipping {id}: it exists already"));
                continue;
            }
            let mut volumes =
                items(&service["container"]["volumes"]).iter().chain(items(&service["volumes"]));
            let is_stateful =
                volumes.any(|it| !it["persistent"].is_null() || !it["external"].is_null());
            if is_stateful && !self.suspended && known.is_none() {
                say(&format!("{id} has volumes, and is imported with 0 instances"));
            }
            if is_stateful || self.suspended {
                let kept = known.filter(|_| !self.suspended).map(|it| it.desired);
                set_instances(&mut service, kept.unwrap_or(0));
            }
            let collection = if service.get("containers").is_some() { "pods" } else { "apps" };
            match single(collection, &service)?.check(leader, self.flags.force).await {
                Ok(_) => accepted.push(service),
                Err(error) if error.downcast_ref::<ServiceError>().is_some() => {
                    say(&format!("skipping {}", chain(&error)));
                    is_complete = false;
                }
                Err(error) => return Err(error),
            }
        }
        say(&format!("importing {} of {total} services", accepted.len()));
        let info = self.source.get("/v2/info").await.unwrap_or_else(|error| {
            say(&format!("warning: cannot compare Marathon's flags: {}", chain(&error)));
            Value::Null
        });
        for line in differences::of_import(&accepted, &inventory.groups, &info) {
            say(&line);
        }
        let group = |it: &Value| {
            let body = json!({"id": it["id"], "dependencies": it["dependencies"]});
            Submission::new(routes::MARATHON_ROOT.with(&body))
        };
        let dependent = inventory.groups.iter().filter(|it| !items(&it["dependencies"]).is_empty());
        let mut all: Vec<Submission> = dependent.map(group).collect();
        if !accepted.is_empty() {
            all.extend(submissions(accepted)?);
        }
        let code = self.flags.deploy(leader, &all).await?;
        Ok(if is_complete { code } else { exit::FAILED.into() })
    }
}

/// Sets the instance count in the definition of an app or pod.
fn set_instances(definition: &mut Value, count: usize) {
    let Some(fields) = definition.as_object_mut() else { return };
    if !fields.contains_key("containers") {
        fields.insert("instances".into(), count.into());
    } else if let Some(scaling) =
        fields.entry("scaling").or_insert_with(|| json!({})).as_object_mut()
    {
        scaling.insert("instances".into(), count.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pod_statuses_and_pod_definitions_are_imported_as_definitions() {
        let pod = |id: &str| json!({"id": id, "containers": [{"name": "server"}]});
        let status = json!({"id": "/a", "spec": pod("/a"), "status": "STABLE", "instances": []});
        let nested = json!({"id": "/prod", "pods": [pod("/prod/b")]});
        let mut inventory = Inventory::default();
        inventory.add(&json!({"id": "/", "pods": [status], "groups": [nested]}));
        assert_eq!(inventory.services, [pod("/a"), pod("/prod/b")]);
    }
}
