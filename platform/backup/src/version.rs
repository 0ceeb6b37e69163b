//! Finds restic's version, and what a repository and its credentials require of it.

use std::fmt;
use std::io;
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::program::{self, Running};

const TIMEOUT: Duration = Duration::from_secs(10);

/// A release of restic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(u32, u32, u32);

/// Something that needs a release of restic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Requirement(Version, &'static str);

const COMPRESSION: Requirement = Requirement(Version(0, 14, 0), "a repository of format 2");
pub(crate) const BINARY_LINKS: Requirement =
    Requirement(Version(0, 16, 0), "a symbolic link whose target is not UTF-8");
/// The credentials that earlier releases of restic ignore, by their names.
const VARIABLES: [Requirement; 6] = [
    Requirement(Version(0, 14, 0), "AZURE_ACCOUNT_SAS"),
    Requirement(Version(0, 16, 0), "AZURE_ENDPOINT_SUFFIX"),
    Requirement(Version(0, 16, 0), "AZURE_CLIENT_SECRET"),
    Requirement(Version(0, 16, 0), "AZURE_CLIENT_CERTIFICATE_PATH"),
    Requirement(Version(0, 16, 0), "AZURE_FEDERATED_TOKEN_FILE"),
    Requirement(Version(0, 17, 0), "AZURE_FORCE_CLI_CREDENTIAL"),
];

impl Version {
    /// Reads the output of `restic version`, or a bare version.
    pub fn parse(text: &str) -> Option<Self> {
        let word = text.trim_start_matches("restic").split_whitespace().next()?;
        let mut numbers = word.split(['.', '-']).map(|it| it.parse().ok());
        Some(Self(numbers.next()??, numbers.next()??, numbers.next()??))
    }

    /// Runs this host's restic. Blocks.
    pub fn installed() -> io::Result<Self> {
        let (mut output, mut command) = (tempfile::tempfile()?, Command::new("restic"));
        command.arg("version").stdin(Stdio::null()).stdout(output.try_clone()?);
        Running::start("restic", &mut command)?
            .finish_within(TIMEOUT, "restic does not respond")?;
        Self::parse(&program::read(&mut output)?)
            .ok_or_else(|| io::Error::other("`restic version` prints no version"))
    }
}

impl fmt::Display for Version {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}.{}.{}", self.0, self.1, self.2)
    }
}

impl Requirement {
    /// Returns the highest requirement of a repository's format and of the variables with its credentials.
    pub fn of<'a>(format: u32, variables: impl Iterator<Item = &'a String>) -> Option<Self> {
        let needed = variables.filter_map(|name| VARIABLES.into_iter().find(|it| it.1 == *name));
        needed.chain((format >= 2).then_some(COMPRESSION)).max()
    }

    /// Fails with the remedy if a version is too old.
    pub fn check(self, version: Version) -> Result<(), String> {
        let Self(minimum, subject) = self;
        (version >= minimum).then_some(()).ok_or_else(|| {
            format!("{subject} needs restic {minimum}, and the host has {version}; upgrade restic")
        })
    }

    /// Checks this host's restic. Blocks.
    pub(crate) fn check_installed(self) -> io::Result<()> {
        self.check(Version::installed()?).map_err(io::Error::other)
    }
}

/// Adds the likely cause to the failure of an old restic to open a repository, which it cannot name itself.
pub(crate) fn explain(error: io::Error) -> io::Error {
    match Version::installed().map(|version| COMPRESSION.check(version)) {
        Ok(Err(cause)) => io::Error::new(error.kind(), format!("{error} ({cause})")),
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_is_compared_with_what_the_settings_need() {
        let check = |text: &str, format, variable: &str| {
            let version = Version::parse(text).expect(text);
            Requirement::of(format, [variable.to_owned()].iter())
                .is_none_or(|it| it.check(version).is_ok())
        };
        let ubuntu = "restic 0.12.1 compiled with go1.18.1 on linux/amd64";
        assert!(check(ubuntu, 1, "AWS_REGION") && !check(ubuntu, 2, "AWS_REGION"));
        assert!(
            check("0.14.0", 2, "RESTIC_REST_PASSWORD")
                && !check("0.14.0", 2, "AZURE_CLIENT_SECRET")
        );
        assert!(check("restic 0.18.1-dev (compiled manually)", 2, "AZURE_FORCE_CLI_CREDENTIAL"));
        for text in ["", "restic", "restic 1.2", "restic x.y.z", "restic 99999999999.0.0"] {
            assert_eq!(Version::parse(text), None, "{text}");
        }
    }
}
