//! Runs the user's docker, podman or buildah, to build an image and to export it.

use std::fmt;
use std::io::{self, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::str::FromStr;

use crate::pack::Local;
use crate::spool::Spool;

/// A program that builds and stores images.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Builder {
    Docker,
    Podman,
    Buildah,
}

/// What to build.
#[derive(Clone, Copy, Debug)]
pub struct Recipe<'a> {
    /// The name that the image gets in the builder's store.
    pub name: &'a str,
    /// A directory or a URL.
    pub context: &'a str,
    /// Relative to the context. It is ignored if `inline` is set.
    pub dockerfile: &'a str,
    /// The text of the Dockerfile.
    pub inline: Option<&'a str>,
    /// Further flags of `docker build`.
    pub flags: &'a [String],
}

impl Builder {
    const ALL: [Self; 3] = [Self::Docker, Self::Podman, Self::Buildah];

    /// Returns the first one that is installed and can list its images, which for Docker needs the daemon.
    pub fn find() -> io::Result<Self> {
        let works = |it: &Self| it.output(&["images", "--quiet"]).is_some();
        Self::ALL.into_iter().find(works).ok_or_else(|| {
            io::Error::other("none of docker, podman and buildah works; install one, or see why `docker images` fails")
        })
    }

    /// Returns the first one that has an image.
    pub fn with_image(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.id(name).is_some())
    }

    /// Returns the id of an image that it has. With some stores, that is not the digest of the config.
    pub fn id(self, name: &str) -> Option<String> {
        let id = match self {
            Self::Buildah => {
                self.output(&["inspect", "--type=image", "--format={{.FromImageID}}", "--", name])
            }
            _ => self.output(&["image", "inspect", "--format={{.Id}}", "--", name]),
        }?;
        Some(format!("sha256:{}", id.trim().trim_start_matches("sha256:")))
    }

    /// Builds an image. The builder's output goes to stderr.
    pub fn build(self, recipe: Recipe<'_>) -> io::Result<()> {
        let mut command = Command::new(self.to_string());
        command.arg("build").arg(format!("--tag={}", recipe.name));
        if self != Self::Docker {
            // The OCI format has no HEALTHCHECK, and without a cache every build would give another image.
            command.args(["--format=docker", "--layers"]);
        }
        let mut inline = None;
        if let Some(text) = recipe.inline {
            let file = inline.insert(tempfile::NamedTempFile::new()?);
            file.write_all(text.as_bytes())?;
            command.arg("--file").arg(file.path());
        } else if Path::new(recipe.context).is_absolute() {
            command.arg("--file").arg(Path::new(recipe.context).join(recipe.dockerfile));
        } else {
            command.arg("--file").arg(recipe.dockerfile);
        }
        self.run(
            command.args(recipe.flags).args(["--", recipe.context]).stdout(io::stderr()),
            "build",
        )
    }

    /// Exports an image to a temporary file.
    pub fn export(self, name: &str) -> io::Result<Local> {
        let (archive, mut command) = (Spool::create()?, Command::new(self.to_string()));
        match self {
            Self::Docker => command.args(["save", "--", name]),
            Self::Podman => {
                command.args(["save", "--quiet", "--format=docker-archive", "--", name])
            }
            Self::Buildah => {
                command.args(["push", "--quiet", "--", name, "docker-archive:/dev/stdout"])
            }
        };
        self.run(command.stdout(archive.file.try_clone()?), "export")?;
        // Without a tag, Docker saves all tags of the name.
        Local::of_file(archive, |it| it.ends_with(":latest"))
    }

    fn run(self, command: &mut Command, what: &str) -> io::Result<()> {
        let status = command.stdin(Stdio::null()).status();
        let status =
            status.map_err(|error| io::Error::other(format!("cannot run {self}: {error}")))?;
        let failed = || {
            io::Error::other(format!(
                "{self} could not {what} the image ({status}); see its output above"
            ))
        };
        status.success().then_some(()).ok_or_else(failed)
    }

    fn output(self, arguments: &[&str]) -> Option<String> {
        let output =
            Command::new(self.to_string()).args(arguments).stdin(Stdio::null()).output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// Writes the name of the program.
impl fmt::Display for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Docker => "docker",
            Self::Podman => "podman",
            Self::Buildah => "buildah",
        })
    }
}

impl FromStr for Builder {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::ALL
            .into_iter()
            .find(|it| it.to_string() == text)
            .ok_or("expected docker, podman or buildah")
    }
}
