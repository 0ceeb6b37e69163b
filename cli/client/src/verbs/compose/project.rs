//! The flags that select a project, and what of it exists on the cluster.

use std::collections::BTreeSet;

use anyhow::{Context, ensure};
use clap::Args;
use compose::{Diagnostic, Names, Options, Project};
use routes::types::{JobSummary, ServiceState, ServiceSummary};

use crate::client::Leader;
use crate::resolve::workload::{list_jobs, list_services};
use crate::say::say;

#[derive(Debug, Args)]
pub(super) struct ProjectFlags {
    /// Compose file, or - for stdin; repeatable, and later files override earlier ones [default: `$COMPOSE_FILE`, or
    /// compose.yaml]
    #[arg(long = "file", short = 'f', value_name = "FILE")]
    files: Vec<String>,

    /// Name of the project [default: `$COMPOSE_PROJECT_NAME`, the file's name key, or the directory's name]
    #[arg(long, short = 'p', value_name = "NAME")]
    project_name: Option<String>,

    /// Directory that relative paths start from [default: that of the first file]
    #[arg(long, value_name = "DIR")]
    project_directory: Option<String>,

    /// File with the variables to interpolate; repeatable [default: .env]
    #[arg(long = "env-file", value_name = "FILE")]
    env_files: Vec<String>,

    /// Also enable the services with this profile; repeatable [default: `$COMPOSE_PROFILES`]
    #[arg(long = "profile", value_name = "NAME")]
    profiles: Vec<String>,

    /// Put the project into this namespace, as the group /NAMESPACE/PROJECT
    #[arg(long, global = true, env = "MESOLITH_NAMESPACE", value_name = "NAME")]
    pub(super) namespace: Option<String>,
}

/// The services and jobs of a project on the cluster.
#[derive(Debug)]
pub(super) struct Deployed {
    pub(super) names: Names,
    pub(super) services: Vec<ServiceSummary>,
    pub(super) jobs: Vec<JobSummary>,
    /// The services that the files name, or `None` without a file.
    declared: Option<BTreeSet<String>>,
}

pub(super) fn warn(warnings: &[Diagnostic]) {
    for it in warnings {
        say(&format!("warning: {it}"));
    }
}

impl ProjectFlags {
    /// Returns the value of `-p`, unless it is empty.
    pub(super) fn given_name(&self) -> Option<&str> {
        self.project_name.as_deref().filter(|name| !name.is_empty())
    }

    pub(super) fn options(&self, services: &[String]) -> anyhow::Result<Options> {
        let directory = std::env::current_dir().context("cannot read the working directory")?;
        let variables = std::env::vars_os();
        Ok(Options {
            current_directory: directory
                .to_str()
                .context("the working directory's name is not UTF-8")?
                .into(),
            environment: variables
                .filter_map(|(name, it)| Some((name.into_string().ok()?, it.into_string().ok()?)))
                .collect(),
            files: self.files.clone(),
            name: self.project_name.clone(),
            project_directory: self.project_directory.clone(),
            env_files: self.env_files.clone(),
            profiles: self.profiles.clone(),
            services: services.to_vec(),
            omits_others: false,
            additions: Vec::new(),
        })
    }

    /// Loads the project with the profiles of these services, and prints its warnings.
    pub(super) fn load(&self, services: &[String]) -> anyhow::Result<Project> {
        let project = Project::load(&self.options(services)?)?;
        warn(&project.warnings);
        Ok(project)
    }

    /// Returns the project's names on the cluster, and the services in its files. With `-p`, it needs no file.
    pub(super) fn names(&self) -> anyhow::Result<(Names, Option<BTreeSet<String>>)> {
        let options = self.options(&[])?;
        let (name, declared) = match &self.project_name {
            Some(name) if self.files.is_empty() => (name.clone(), None),
            _ => Project::load(&options).map(|it| (it.name, Some(it.service_names)))?,
        };
        Ok((Names::new(self.namespace.as_deref(), &name), declared))
    }

    /// Loads the project, unless only its name is given.
    pub(super) fn load_if_any(&self) -> anyhow::Result<Option<Project>> {
        if self.project_name.is_some() && self.files.is_empty() {
            return Ok(None);
        }
        Ok(Some(Project::load(&self.options(&[])?)?))
    }

    pub(super) async fn deployed(&self, leader: &Leader) -> anyhow::Result<Deployed> {
        let (names, declared) = self.names()?;
        Deployed::read(leader, names, declared).await
    }

    /// Like [`Self::deployed`], for only the `wanted` services and jobs, unless none is named.
    pub(super) async fn selected(
        &self,
        leader: &Leader,
        wanted: &[String],
    ) -> anyhow::Result<Deployed> {
        let ((names, declared), only) =
            (self.names()?, wanted.first().filter(|_| wanted.len() == 1));
        Deployed::read_part(leader, names, declared, only.map(String::as_str)).await?.select(wanted)
    }
}

/// Returns the start of the names of a group's jobs.
pub(super) fn job_prefix(group: &str) -> String {
    format!("{}.", group.trim_start_matches('/').replace('/', "."))
}

impl Deployed {
    pub(super) async fn read(
        leader: &Leader,
        names: Names,
        declared: Option<BTreeSet<String>>,
    ) -> anyhow::Result<Self> {
        Self::read_part(leader, names, declared, None).await
    }

    /// Reads at least the service or job `only`, or else all.
    async fn read_part(
        leader: &Leader,
        names: Names,
        declared: Option<BTreeSet<String>>,
        only: Option<&str>,
    ) -> anyhow::Result<Self> {
        let group = names.group();
        let of_services = only.map_or_else(|| format!("{group}/"), |name| names.service(name));
        let of_jobs = only.map_or_else(|| job_prefix(&group), |name| names.job(name));
        let (mut services, mut jobs) = tokio::try_join!(
            Box::pin(list_services(leader, &of_services)),
            Box::pin(list_jobs(leader, &of_jobs))
        )?;
        services.retain(|it| names.of_service(&it.id).is_some());
        jobs.retain(|it| names.of_job(&it.name).is_some());
        Ok(Self { names, services, jobs, declared })
    }

    /// Iterates over the ids of the services that are being removed.
    pub(super) fn leaving(&self) -> impl Iterator<Item = &str> {
        self.services.iter().filter(|it| it.state == ServiceState::Removing).map(|it| &*it.id)
    }

    /// Returns whether the files lack the service with this id, or the job with this name.
    pub(super) fn is_orphan(&self, id: &str) -> bool {
        self.declared.as_ref().is_some_and(|all| self.names.is_orphan(all, id))
    }

    /// Keeps only the named services and jobs, unless none is named.
    pub(super) fn select(mut self, wanted: &[String]) -> anyhow::Result<Self> {
        let names = &self.names;
        for name in wanted {
            ensure!(
                self.services.iter().any(|it| it.id == names.service(name))
                    || self.jobs.iter().any(|it| it.name == names.job(name)),
                "{} has no service '{name}'; see `mesolith compose ps`",
                names.group()
            );
        }
        if !wanted.is_empty() {
            self.services.retain(|it| wanted.iter().any(|name| it.id == names.service(name)));
            self.jobs.retain(|it| wanted.iter().any(|name| it.name == names.job(name)));
        }
        Ok(self)
    }
}
