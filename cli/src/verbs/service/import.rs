//! `mesolith service import`: copies the definitions of a running Marathon.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;
use http::Method;
use serde_json::{Value, json};

use super::deploy::{DeployFlags, Submission};
use super::documents::{single, submissions};
use super::target::{items, set_instances, text};
use crate::client::{Address, Leader, OtherCluster, ServiceError};
use crate::exit;
use crate::say::{chain, say};

const EXAMPLES: &str = "\
Marathon is not changed, so its instances keep running until you stop them there. Stateful services
are imported with 0 instances, because they would start on empty volumes. Existing services are
skipped unless --force is given. A definition that is rejected is reported, the others are imported,
and the exit code is 1.

Examples:
  mesolith service import http://marathon:8080 --dry-run
  mesolith service import http://marathon:8080 --suspended";

/// Import all apps, pods and groups from a running Marathon
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Import {
    /// Marathon's URL, such as `http://marathon:8080`
    #[arg(value_name = "URL")]
    url: http::Uri,

    /// JSON file with the credential for Marathon: {"principal":"ops","secret":"…"}
    #[arg(long, value_name = "PATH")]
    from_credential: Option<PathBuf>,

    /// PEM file with the CA certificates that verify an https URL
    #[arg(long, value_name = "PATH")]
    from_ca_file: Option<PathBuf>,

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
    /// The groups that have dependencies, without their members.
    groups: Vec<Value>,
}

impl Inventory {
    fn add(&mut self, group: &Value) {
        self.services.extend(items(&group["apps"]).iter().chain(items(&group["pods"])).cloned());
        if !items(&group["dependencies"]).is_empty() {
            self.groups.push(json!({"id": group["id"], "dependencies": group["dependencies"]}));
        }
        items(&group["groups"]).iter().for_each(|it| self.add(it));
    }
}

impl Import {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let mut inventory = Inventory::default();
        inventory.add(&self.read_root_group().await?);
        let existing = leader.read_services("mesolith/services").await?;
        let (total, mut accepted, mut is_complete) = (inventory.services.len(), Vec::new(), true);
        for mut service in inventory.services {
            let id = text(&service["id"]).to_owned();
            if !self.flags.force && items(&existing["services"]).iter().any(|it| it["id"] == id) {
                say(&format!("skipping {id}: it exists already"));
                continue;
            }
            let mut volumes =
                items(&service["container"]["volumes"]).iter().chain(items(&service["volumes"]));
            let is_stateful =
                volumes.any(|it| !it["persistent"].is_null() || !it["external"].is_null());
            if is_stateful && !self.suspended {
                say(&format!("{id} has volumes, and is imported with 0 instances"));
            }
            if is_stateful || self.suspended {
                set_instances(&mut service, 0.into());
            }
            let collection = if service.get("containers").is_some() { "pods" } else { "apps" };
            match single(collection, service.clone())?.check(leader, self.flags.force).await {
                Ok(_) => accepted.push(service),
                Err(error) if error.downcast_ref::<ServiceError>().is_some() => {
                    say(&format!("skipping {}", chain(&error)));
                    is_complete = false;
                }
                Err(error) => return Err(error),
            }
        }
        say(&format!("importing {} of {total} services", accepted.len()));
        let group = |it: Value| Submission::new(Method::PUT, "groups".into(), it);
        let mut all: Vec<Submission> = inventory.groups.into_iter().map(group).collect();
        if !accepted.is_empty() {
            all.extend(submissions(accepted)?);
        }
        let code = self.flags.deploy(leader, &all).await?;
        Ok(if is_complete { code } else { exit::FAILED.into() })
    }

    async fn read_root_group(&self) -> anyhow::Result<Value> {
        let is_tls = self.url.scheme_str() == Some("https");
        ensure!(
            is_tls == self.from_ca_file.is_some(),
            "an https URL and --from-ca-file require each other"
        );
        let host = self.url.host().context("the URL has no host")?;
        let address: Address =
            format!("{host}:{}", self.url.port_u16().unwrap_or(if is_tls { 443 } else { 80 }))
                .parse()?;
        let prefix = self.url.path().trim_end_matches('/');
        let path = format!(
            "{prefix}/v2/groups?embed=group.groups&embed=group.apps&embed=group.pods&embed=mesolith"
        );
        let other = OtherCluster::load(
            self.from_ca_file.as_deref(),
            None,
            self.from_credential.as_deref(),
        )?;
        let (_, root) = other
            .scope(Leader::among(&[address]).get_json::<Value>(&path))
            .await
            .with_context(|| format!("cannot read {}", self.url))?;
        ensure!(root["apps"].is_array(), "{} did not return a Marathon group", self.url);
        Ok(root)
    }
}
