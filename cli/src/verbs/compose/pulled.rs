//! Resolves tags on an agent, and keeps the digests as a project's counterpart of Docker's local tags.
//!
//! A pull is a job that prints the digest of its image. The job then stays defined, with that digest in its image's name.

use std::io::{Read, Seek};
use std::time::Duration;

use agent_shim::tools::DIGEST;
use anyhow::{Context, anyhow, ensure};
use compose::{AWAITS_CLIENT, Names, Workload};
use scheduler_api::template::Image;
use serde_json::json;
use uuid::Uuid;

use super::attach;
use crate::client::{Leader, ServiceError};
use crate::say::say;
use crate::verbs::job;
use crate::verbs::task_console::{Console, Ends};

/// The part of the jobs' names after the project. The name of no project or service on the cluster has an underscore.
pub(super) const RECORDS: &str = "pulled_images";
/// The limit for finding an agent and downloading one image.
const PULL_TIMEOUT: Duration = Duration::from_secs(1800);

/// The images that a project has pulled.
pub(super) struct Pulled<'a> {
    leader: &'a Leader,
    prefix: String,
    /// The name of each job and of its image, oldest first.
    records: Vec<(String, String)>,
}

impl<'a> Pulled<'a> {
    pub(super) async fn read(leader: &'a Leader, names: &Names) -> anyhow::Result<Self> {
        let prefix =
            format!("{}.{RECORDS}.", names.group().trim_start_matches('/').replace('/', "."));
        let mut jobs = Vec::new();
        for it in
            leader.call(routes::JOBS).await?.jobs.iter().filter(|it| it.name.starts_with(&prefix))
        {
            jobs.extend(job::find_if_any(leader, &it.name).await?);
        }
        jobs.sort_by(|one, other| one.defined_at.cmp(&other.defined_at));
        let records = jobs.iter().filter_map(|it| {
            Some((
                it.summary.name.clone(),
                it.template.containers.first()?.image.as_ref()?.name.clone(),
            ))
        });
        Ok(Self { leader, prefix, records: records.collect() })
    }

    /// Returns a name with the digest of its latest pull.
    fn find(&self, name: &str) -> Option<&str> {
        let mut all = self.records.iter().map(|(_, image)| image.as_str());
        all.rfind(|it| it.split_once('@').is_some_and(|(tag, _)| tag == name))
    }

    /// Pulls an image on one agent, and records its digest.
    pub(super) async fn pull(&mut self, image: &Image, is_quiet: bool) -> anyhow::Result<()> {
        let (name, id) = (&image.name, format!("{}{:.8}", self.prefix, Uuid::new_v4().to_string()));
        let report = |text: &str| {
            if !is_quiet {
                say(text);
            }
        };
        report(&format!("pulling {name}"));
        let digest = Box::pin(self.resolve(&id, image)).await;
        let exact =
            digest.as_ref().ok().filter(|it| !it.is_empty()).map(|it| format!("{name}@{it}"));
        if let Some(exact) = exact.filter(|it| self.find(name) != Some(it.as_str())) {
            self.define(&id, &Image { name: exact.clone(), ..Image::default() }).await?;
            self.remove(Some(name.as_str())).await?;
            report(&format!("pulled {exact}"));
            self.records.push((id, exact));
            return Ok(());
        }
        self.delete(&id).await?;
        match digest {
            Ok(digest) if digest.is_empty() => {
                say(&format!("warning: {name} has no digest, so `up` cannot follow its tag"));
            }
            Ok(_) => report(&format!("{name} is up to date")),
            // An agent of release 0.3.0 looks for the tool in the image.
            Err(error) if error.to_string().contains(DIGEST) => {
                say(&format!(
                    "warning: `up` cannot follow the tag of {name} until the agents are upgraded"
                ));
            }
            Err(error) => return Err(error.context(format!("cannot pull {name}"))),
        }
        Ok(())
    }

    async fn resolve(&self, id: &str, image: &Image) -> anyhow::Result<String> {
        self.define(id, image).await?;
        let (mut file, mut digest) = (tempfile::tempfile()?, String::new());
        let ends = Ends { output: file.try_clone()?, ..Ends::standard()? };
        let console = Console {
            has_input: false,
            is_terminal: false,
            is_attached: false,
            handles_signals: false,
        };
        let code =
            tokio::time::timeout(PULL_TIMEOUT, attach::run(self.leader, id, console, ends)).await;
        let code =
            code.map_err(|_| anyhow!("it took more than {} s", PULL_TIMEOUT.as_secs()))??;
        ensure!(code == 0, "its job exited with {code}");
        file.rewind()?;
        file.read_to_string(&mut digest).context("cannot read the digest")?;
        Ok(digest)
    }

    async fn define(&self, id: &str, image: &Image) -> anyhow::Result<()> {
        let parameters = [("entrypoint", DIGEST), ("label", AWAITS_CLIENT)]
            .map(|(key, value)| json!({"key": key, "value": value}));
        let image = json!({
            "name": image.name, "pullSecret": image.pull_secret, "runtime": "docker", "forcePull": true, "parameters": parameters,
        });
        let container = json!({"image": image, "command": {"entrypoint": []}, "resources": {"cpus": 0.01, "mem": 32}});
        let body =
            json!({"jobs": [{"name": id, "template": {"containers": [container]}}]}).to_string();
        self.leader.call(routes::DEFINE_JOBS.with_bytes(body.into())).await.map(drop)
    }

    async fn delete(&self, id: &str) -> anyhow::Result<()> {
        match self.leader.call(routes::DELETE_JOB.at(id)).await {
            Err(error) if !ServiceError::is_not_found(&error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Deletes the records of one image, or of all.
    pub(super) async fn remove(&self, name: Option<&str>) -> anyhow::Result<()> {
        for (id, image) in &self.records {
            if name.is_none() || image.split('@').next() == name {
                self.delete(id).await?;
            }
        }
        Ok(())
    }

    /// Gives a workload's image the pulled digest, unless the service already runs that under the plain tag.
    pub(super) async fn apply(&self, workload: &mut Workload) -> anyhow::Result<()> {
        let (id, kind) = (workload.id.clone(), workload.kind);
        let Some(image) = &mut workload.container_mut().image else { return Ok(()) };
        let Some(exact) = self.find(&image.name) else { return Ok(()) };
        let keeps_tag = if kind.is_service() {
            match self.leader.call(routes::SERVICE.at(&id)).await {
                Err(error) if ServiceError::is_not_found(&error) => false,
                found => {
                    let service = found?;
                    service.summary.image.as_ref() == Some(&image.name)
                        && service
                            .versions
                            .first()
                            .is_some_and(|version| version.images.iter().any(|it| it == exact))
                }
            }
        } else {
            // Each of its runs resolves the tag.
            image.force_pull
        };
        if !keeps_tag {
            exact.clone_into(&mut image.name);
        }
        Ok(())
    }
}
