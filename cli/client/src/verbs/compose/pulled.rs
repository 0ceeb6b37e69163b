//! Resolves tags on an agent, and keeps the digests as a project's counterpart of Docker's local tags.
//!
//! A pull is a job that prints the digest of its image. The digest then becomes a [record](super::records) of the project.

use std::io::{Read, Seek};
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use compose::{AWAITS_CLIENT, Names, Workload};
use scheduler_core::template::Image;
use serde_json::json;
use uuid::Uuid;

use super::attach;
use super::records::{IMAGES, Records, job_prefix};
use super::stack::delete_job_if_any;
use crate::client::{Leader, ServiceError};
use crate::say::say;
use crate::verbs::task_console::{Console, Ends};

/// The limit for finding an agent and downloading one image.
const PULL_TIMEOUT: Duration = Duration::from_mins(30);

/// The images that a project has pulled.
pub(super) struct Pulled<'a> {
    leader: &'a Leader,
    records: Records<'a>,
}

impl<'a> Pulled<'a> {
    pub(super) async fn read(leader: &'a Leader, names: &Names) -> anyhow::Result<Self> {
        Ok(Self { leader, records: Records::read(leader, names).await? })
    }

    /// Pulls an image on one agent, and records its digest.
    pub(super) async fn pull(&mut self, image: &Image, is_quiet: bool) -> anyhow::Result<()> {
        let name = &image.name;
        let prefix = job_prefix(&self.records.group, IMAGES);
        let id = format!("{prefix}{:.8}", Uuid::new_v4().to_string());
        let report = |text: &str| {
            if !is_quiet {
                say(text);
            }
        };
        report(&format!("pulling {name}"));
        let digest = Box::pin(self.resolve(&id, image)).await;
        delete_job_if_any(self.leader, &id).await?;
        match digest {
            Ok(digest) if digest.is_empty() => {
                say(&format!("warning: {name} has no digest, so `up` cannot follow its tag"));
            }
            Ok(digest) if self.records.current.images.get(name) != Some(&digest) => {
                self.records.set_image(name, Some(digest.clone())).await?;
                report(&format!("pulled {name}@{digest}"));
            }
            Ok(_) => report(&format!("{name} is up to date")),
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

    /// Defines the job of a pull, with a container of the minimum size.
    async fn define(&self, id: &str, image: &Image) -> anyhow::Result<()> {
        let container = json!({
            "image": {
                "name": image.name,
                "runtime": "docker",
                "pullSecret": image.pull_secret,
                "forcePull": true,
                "parameters": [{"key": "label", "value": AWAITS_CLIENT}],
            },
            "resources": {"cpus": 0.01, "mem": 32},
            "printsDigest": true,
        });
        let body = json!({"jobs": [{"name": id, "template": {"containers": [container]}}]});
        self.leader.call(routes::DEFINE_JOBS.with_bytes(body.to_string().into())).await.map(drop)
    }

    /// Gives a workload's image the pulled digest, unless the service already runs that under the plain tag.
    pub(super) async fn apply(&self, workload: &mut Workload) -> anyhow::Result<()> {
        let (id, kind) = (workload.id.clone(), workload.kind);
        let Some(image) = &mut workload.container_mut().image else { return Ok(()) };
        let Some(digest) = self.records.current.images.get(&image.name) else { return Ok(()) };
        let exact = format!("{}@{digest}", image.name);
        let keeps_tag = if kind.is_service() {
            match self.leader.call(routes::SERVICE.at(&id)).await {
                Err(error) if ServiceError::is_not_found(&error) => false,
                found => {
                    let service = found?;
                    service.summary.image.as_ref() == Some(&image.name)
                        && service
                            .versions
                            .first()
                            .is_some_and(|version| version.images.contains(&exact))
                }
            }
        } else {
            // Each of its runs resolves the tag.
            image.force_pull
        };
        if !keeps_tag {
            image.name = exact;
        }
        Ok(())
    }
}
