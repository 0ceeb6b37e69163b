//! `mesolith agent load-images`: adds the output of `docker save` to the image store on this host.

use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;

/// Add the images in the output of `docker save` to the image store of an agent on this host
#[derive(Debug, Args)]
pub(crate) struct LoadImages {
    /// The agent's work directory
    #[arg(long, value_name = "DIR")]
    work_dir: PathBuf,

    /// The archive. Default: standard input
    file: Option<PathBuf>,
}

impl LoadImages {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let names = if let Some(path) = &self.file {
            let file =
                File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
            agent::load_images(&self.work_dir, file)
        } else {
            ensure!(
                !io::stdin().is_terminal(),
                "name an archive, or pipe `docker save` to this command"
            );
            agent::load_images(&self.work_dir, io::stdin().lock())
        };
        for name in names.context("cannot load images")? {
            writeln!(io::stdout(), "Loaded {name}")?;
        }
        Ok(ExitCode::SUCCESS)
    }
}
