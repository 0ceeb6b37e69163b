//! `--package`: uploads a file to HDFS for the task to fetch.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, ensure};
use clap::Args;

#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "HDFS")]
pub(super) struct PackageFlags {
    /// Upload this file to /USER/FILE in HDFS and fetch it into the sandbox
    #[arg(long, value_name = "FILE")]
    package: Option<String>,

    /// Replace the package if HDFS already has it
    #[arg(long)]
    overwrite: bool,

    /// Hadoop client to upload with
    #[arg(long, value_name = "PATH", default_value = "hadoop")]
    hadoop: PathBuf,

    /// Address of the HDFS name node
    #[arg(long, value_name = "HOST:PORT", default_value = "localhost:9000")]
    hdfs: String,
}

impl PackageFlags {
    /// Uploads the package, if there is one, and returns its URI.
    pub(super) fn upload(&self, user: &str) -> anyhow::Result<Option<String>> {
        let Some(file) = &self.package else { return Ok(None) };
        let uri = format!("hdfs://{}/{user}/{}", self.hdfs, file.trim_start_matches('/'));
        let hadoop = |arguments: &[&str]| {
            let status = Command::new(&self.hadoop).arg("fs").args(arguments).status();
            status
                .map(|it| it.success())
                .with_context(|| format!("cannot run {}", self.hadoop.display()))
        };
        ensure!(
            self.overwrite || !hadoop(&["-test", "-e", &uri])?,
            "{uri} exists; pass --overwrite"
        );
        ensure!(hadoop(&["-copyFromLocal", "-f", file, &uri])?, "cannot upload {file} to {uri}");
        Ok(Some(uri))
    }
}
