//! A translated project with the content of its files and secrets, and the requests that deploy it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::process::ExitCode;

use anyhow::bail;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use compose::{Definition, Project, Secret, Source, Target, Workload};
use routes::Endpoint;
use routes::types::{
    DefineRelease, ErrorCode, InvalidField, Plan, ReleasePlan, SecretValue, Secrets, StartedRelease,
};
use serde_json::json;

use super::checkout;
use super::images::{self, Policy};
use super::logins::Pending;
use super::project::warn;
use super::seeds::{add_files, read_existing};
use crate::client::{Leader, ServiceError};
use crate::say::say;
use crate::verbs::definitions::files::Files;
use crate::verbs::service::{DeployFlags, Submission, WaitFlags};

const SECRET_BYTES_MAX: u64 = platform_state::secrets::VALUE_BYTES_MAX as u64;

pub(super) struct Stack {
    group: String,
    /// The services of the files that are not selected.
    shares_with: Vec<String>,
    /// The id of the service whose own command `run` starts.
    copy_of: Option<String>,
    /// Each comes after those that it needs.
    pub(super) workloads: Vec<Workload>,
    /// See [`Target::is_lenient`].
    pub(super) is_lenient: bool,
    files: Files,
    /// They include the new logins.
    secrets: Vec<(String, Vec<u8>)>,
    logins: Vec<Pending>,
    /// Whether its requests for a group or for jobs have the values of its secrets.
    pub(super) carries_secrets: bool,
    /// Further query parameters of the deployment.
    pub(super) parameters: Vec<(&'static str, String)>,
}

impl Stack {
    /// Translates a project, reads what it mounts, and provides its images. It prints all diagnostics.
    /// It first checks the checkout, because a build would already replace the image of another project with the same name.
    /// `leader` should be [caching](Leader::caching).
    pub(super) async fn prepare(
        leader: &Leader,
        project: &Project,
        mut target: Target,
        policy: Policy,
    ) -> anyhow::Result<Self> {
        let names = compose::Names::new(target.namespace.as_deref(), &project.name);
        let reads = async {
            // These fill the cache for `images::resolve`, which reports their errors.
            let (existing, is_lenient, ..) = tokio::join!(
                Box::pin(read_existing(leader, names.clone())),
                Box::pin(async { is_lenient(leader, project, &names.group()).await }),
                Box::pin(leader.call(routes::IMAGES)),
                Box::pin(leader.call(routes::SECRETS)),
            );
            Ok((existing, is_lenient))
        };
        // Masters that are too old also fail the other reads, but less clearly.
        let checks = async {
            tokio::try_join!(
                Box::pin(leader.check_supported()),
                Box::pin(checkout::check(leader, &names, project))
            )
        };
        let (_, (existing, is_lenient)) = tokio::try_join!(checks, reads)?;
        target.existing = existing?;
        let is_lenient = is_lenient?;
        target.is_lenient = is_lenient;
        let application = match project.translate(&target) {
            Ok(application) => application,
            Err(mut errors) if errors.len() == 1 => return Err(errors.remove(0).into()),
            Err(errors) => {
                for it in &errors {
                    say(&format!("error: {it}"));
                }
                bail!("it has {} errors", errors.len());
            }
        };
        warn(&application.warnings);
        application.notes.iter().for_each(|it| say(&it.to_string()));
        let (mut workloads, mut files) = (application.workloads, Files::default());
        workloads.iter_mut().try_for_each(|it| add_files(it, &target.existing, &mut files))?;
        let mut secrets: Vec<_> =
            application.secrets.into_iter().map(read_secret).collect::<anyhow::Result<_>>()?;
        let namespace = target.namespace.as_deref();
        let logins =
            Box::pin(images::resolve(leader, project, namespace, &mut workloads, policy)).await?;
        let new = logins.iter().filter(|login| login.is_new);
        secrets.extend(new.map(|login| (login.name.clone(), login.value.clone())));
        let others = project.service_names.iter().map(|name| names.service(name));
        let others = others.filter(|id| workloads.iter().all(|selected| selected.id != *id));
        let (group, shares_with) = (names.group(), others.collect());
        let copy = target.one_off.filter(|run| run.command.is_empty() && run.entrypoint.is_none());
        let copy_of = copy.map(|run| names.service(&run.service));
        Ok(Self {
            group,
            shares_with,
            copy_of,
            workloads,
            is_lenient,
            files,
            secrets,
            logins,
            carries_secrets: false,
            parameters: Vec::new(),
        })
    }

    pub(super) fn services(&self) -> Vec<&Workload> {
        self.workloads.iter().filter(|it| it.kind.is_service()).collect()
    }

    /// Returns a body with the definitions of some workloads under `key`.
    fn body(&self, key: &str, workloads: &[&Workload]) -> String {
        let mut body = json!({key: definitions(workloads)});
        if self.carries_secrets && !self.secrets.is_empty() {
            body["secrets"] = json!(self.secret_values());
        }
        body.to_string()
    }

    fn submission(&self, services: &[&Workload]) -> Submission {
        let change = routes::DEFINE_GROUP
            .at(&self.group)
            .query("origin", &"compose")
            .with_bytes(self.body("services", services).into());
        Submission::new(self.with_parameters(change))
    }

    fn with_parameters<R>(&self, change: Endpoint<(), R>) -> Endpoint<(), R> {
        let change =
            self.parameters.iter().fold(change, |change, (key, value)| change.query(key, value));
        self.shares_with.iter().fold(change, |change, id| change.query("sharesWith", id))
    }

    /// Returns the values of its secrets, for the request of a release.
    pub(super) fn secret_values(&self) -> BTreeMap<String, SecretValue> {
        let encode = |value| SecretValue(BASE64_STANDARD.encode(value));
        self.secrets.iter().map(|(name, value)| (name.clone(), encode(value))).collect()
    }

    /// Returns the request for a release of its workloads, whose other fields are those of `rest`.
    pub(super) fn release(&self, rest: &DefineRelease) -> Endpoint<(), StartedRelease> {
        let mut body = rest.clone();
        for workload in &self.workloads {
            match workload.definition.clone() {
                Definition::Service(service) => body.services.push(service),
                Definition::Job(job) => body.jobs.push(job),
            }
        }
        self.with_parameters(
            routes::START_RELEASE.at(&self.group).query("force", &true).with(&body),
        )
    }

    /// Validates a release, and returns what it would do.
    pub(super) async fn plan_release(
        &self,
        leader: &Leader,
        rest: &DefineRelease,
    ) -> anyhow::Result<ReleasePlan> {
        let planned = leader.call_as(self.release(rest).query("dryRun", &true).request).await;
        planned.map_err(|error| locate(error, &self.workloads.iter().collect::<Vec<_>>()))
    }

    /// Creates the secrets that do not exist for the time of a `check` that cannot carry their values. They stay if it passes.
    pub(super) async fn with_new_secrets<T>(
        &self,
        leader: &Leader,
        check: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        let mut absent: Vec<_> = self.secrets.iter().collect();
        if !absent.is_empty() {
            let Secrets { secrets } = leader.call(routes::SECRETS).await?;
            absent.retain(|(name, _)| secrets.iter().all(|it| it.name != *name));
        }
        store_secrets(leader, &absent).await?;
        let result = check.await;
        for (name, _) in absent.iter().filter(|_| result.is_err()) {
            if let Err(error) = leader.call(routes::REMOVE_SECRET.at(name)).await {
                say(&format!("warning: cannot remove the new secret {name}: {error:#}"));
            }
        }
        result
    }

    /// Validates the deployment of some services, and returns what it would do.
    pub(super) async fn plan(
        &self,
        leader: &Leader,
        services: &[&Workload],
    ) -> anyhow::Result<Plan> {
        // A member of a namespace may not send a change that names no service.
        if services.is_empty() {
            return Ok(Plan::default());
        }
        let plan = self.submission(services).check(leader, true).await;
        plan.map_err(|error| locate(error, services))
    }

    /// Prints the warnings of a dry run, each with the line of its service.
    pub(super) fn print_warnings(&self, plan: &Plan) {
        for service in &plan.services {
            let own = self.workloads.iter().find(|workload| workload.id == service.id);
            for warning in &service.warnings {
                let located = own.map(|own| own.place.report(warning).to_string());
                let text = located.unwrap_or_else(|| format!("{}: {warning}", service.id));
                say(&format!("warning: {text}"));
            }
        }
    }

    /// Validates all workloads before anything that exists is changed.
    pub(super) async fn validate(&self, leader: &Leader) -> anyhow::Result<()> {
        let (services, jobs): (Vec<&Workload>, Vec<&Workload>) =
            self.workloads.iter().partition(|it| it.kind.is_service());
        let check = async {
            self.print_warnings(&self.plan(leader, &services).await?);
            self.define_jobs(leader, &jobs, true).await
        };
        if self.carries_secrets {
            return Box::pin(check).await;
        }
        Box::pin(self.with_new_secrets(leader, check)).await
    }

    /// Deploys all services and waits. It supersedes a running deployment of the same services.
    pub(super) async fn deploy(
        &self,
        leader: &Leader,
        wait: WaitFlags,
    ) -> anyhow::Result<ExitCode> {
        let flags = DeployFlags { dry_run: false, force: true, wait };
        flags.deploy(leader, &[self.submission(&self.services())]).await
    }

    /// Stores what no request with definitions can carry: the files, and the logins that replace earlier ones. The masters
    /// delete the files that no definition comes to use.
    pub(super) async fn upload(&self, leader: &Leader) -> anyhow::Result<()> {
        self.files.upload(leader).await?;
        for login in self.logins.iter().filter(|login| !login.is_new) {
            login.store(leader).await?;
        }
        Ok(())
    }

    /// Leaves the new logins out of its further requests. One has created them, and no request may replace a login.
    pub(super) fn omit_logins(&mut self) {
        self.secrets.retain(|(name, _)| self.logins.iter().all(|login| login.name != *name));
    }

    /// Reports the new logins, once a request has stored them.
    pub(super) fn announce_logins(&self) {
        self.logins.iter().for_each(Pending::announce);
    }

    /// Uploads the files and stores the secrets that its requests lack. No service changes until it is deployed.
    pub(super) async fn store(&self, leader: &Leader) -> anyhow::Result<()> {
        self.upload(leader).await?;
        if self.carries_secrets {
            return Ok(());
        }
        store_secrets(leader, &self.secrets.iter().collect::<Vec<_>>()).await
    }

    /// Creates or replaces jobs, or only validates that.
    pub(super) async fn define_jobs(
        &self,
        leader: &Leader,
        jobs: &[&Workload],
        is_dry_run: bool,
    ) -> anyhow::Result<()> {
        if jobs.is_empty() {
            return Ok(());
        }
        let body = self.body("jobs", jobs);
        let mut change = routes::DEFINE_JOBS
            .query("dryRun", &is_dry_run)
            .query("origin", &"compose")
            .with_bytes(body.into());
        if let Some(id) = &self.copy_of {
            change = change.query("copyOf", id);
        }
        leader.call(change).await.map(drop).map_err(|error| locate(error, jobs))
    }
}

async fn store_secrets(leader: &Leader, secrets: &[&(String, Vec<u8>)]) -> anyhow::Result<()> {
    for (name, value) in secrets {
        leader
            .call(routes::SET_SECRET.at(name).query("deploy", &false).with_bytes(value.clone()))
            .await?;
    }
    Ok(())
}

/// Returns whether the files are those of the latest release, and that may have ignored restrictions.
async fn is_lenient(leader: &Leader, project: &Project, group: &str) -> anyhow::Result<bool> {
    match leader.call(routes::COMPOSE_SOURCE.at(group)).await {
        Ok(stored) => {
            Ok(!stored.strict
                && project.source.has_texts(stored.files.iter().map(|file| &file.text)))
        }
        // No source is stored, or its key is lost.
        Err(error)
            if ServiceError::is_not_found(&error)
                || ServiceError::has(&error, ErrorCode::Conflict) =>
        {
            Ok(false)
        }
        Err(error) => Err(error),
    }
}

pub(super) async fn delete_job(leader: &Leader, name: &str) -> anyhow::Result<()> {
    leader.call(routes::DELETE_JOB.at(name)).await.map(drop)
}

/// Deletes a job, unless another client has done so.
pub(super) async fn delete_job_if_any(leader: &Leader, name: &str) -> anyhow::Result<()> {
    match delete_job(leader, name).await {
        Err(error) if ServiceError::is_not_found(&error) => Ok(()),
        result => result,
    }
}

fn definitions<'a>(workloads: &[&'a Workload]) -> Vec<&'a Definition> {
    workloads.iter().map(|it| &it.definition).collect()
}

/// Replaces the positions in a request, which the master's error names, with places in the Compose file.
fn locate(error: anyhow::Error, workloads: &[&Workload]) -> anyhow::Error {
    ServiceError::reword(error, |InvalidField { path, errors }| {
        Some(Workload::locate(workloads.iter().copied(), path, &errors.join(", "))?.to_string())
    })
}

fn read_secret(Secret { name, source, place }: Secret) -> anyhow::Result<(String, Vec<u8>)> {
    let mut value = Vec::new();
    match source {
        Source::Content(text) => value = text.into_bytes(),
        Source::Path(path) => {
            let read = File::open(&path)
                .and_then(|it| it.take(SECRET_BYTES_MAX + 1).read_to_end(&mut value));
            read.map_err(|error| place.report(format!("cannot read {path}: {error}")))?;
        }
    }
    if value.len() as u64 > SECRET_BYTES_MAX {
        return Err(place
            .report(format!("the secret exceeds {} KiB", SECRET_BYTES_MAX >> 10))
            .into());
    }
    Ok((name, value))
}
