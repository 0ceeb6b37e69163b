//! The flags that select a project, and what of it exists on the cluster.

use anyhow::Context;
use clap::Args;
use compose::{Diagnostic, Options};

use crate::say::say;

#[derive(Debug, Args)]
pub(super) struct ProjectFlags {
    /// Compose file, or - for stdin; repeatable, and later files override earlier ones [default: $COMPOSE_FILE, or
    /// compose.yaml]
    #[arg(long = "file", short = 'f', value_name = "FILE")]
    files: Vec<String>,

    /// Name of the project [default: $COMPOSE_PROJECT_NAME, the file's name key, or the directory's name]
    #[arg(long, short = 'p', value_name = "NAME")]
    project_name: Option<String>,

    /// Directory that relative paths start from [default: that of the first file]
    #[arg(long, value_name = "DIR")]
    project_directory: Option<String>,

    /// File with the variables to interpolate; repeatable [default: .env]
    #[arg(long = "env-file", value_name = "FILE")]
    env_files: Vec<String>,

    /// Also enable the services with this profile; repeatable [default: $COMPOSE_PROFILES]
    #[arg(long = "profile", value_name = "NAME")]
    profiles: Vec<String>,
}

pub(super) fn warn(warnings: &[Diagnostic]) {
    for it in warnings {
        say(&format!("warning: {it}"));
    }
}

impl ProjectFlags {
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
        })
    }
}
