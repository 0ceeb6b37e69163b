//! Finds the secrets and files that a template names.

use std::collections::BTreeMap;

use platform_state::secrets::normalize;

use super::{Container, File, Mount, MountSource, Template, Variable};

impl Template {
    /// Iterates over the names of the secrets that it uses, with repetitions.
    pub fn secrets(&self) -> impl Iterator<Item = &str> {
        self.containers.iter().flat_map(Container::secrets).chain(self.passwords())
    }

    /// Iterates over the names of the secrets that guard its routes. No task receives them.
    pub fn passwords(&self) -> impl Iterator<Item = &str> {
        self.routes.iter().filter_map(|it| it.password.as_deref()).map(normalize)
    }

    /// Returns whether its tasks receive a secret. They do not if it is only the login to a registry.
    pub fn delivers(&self, secret: &str) -> bool {
        self.containers.iter().flat_map(Container::delivered).any(|it| it == secret)
    }

    /// Returns whether agents pull one of its images with a secret.
    pub fn pulls_with(&self, secret: &str) -> bool {
        let images = self.containers.iter().filter_map(|it| it.image.as_ref());
        images.filter_map(|it| it.pull_secret.as_deref()).any(|it| normalize(it) == secret)
    }

    /// Iterates over the digests of its files, with repetitions.
    pub fn files(&self) -> impl Iterator<Item = &str> {
        let mounts = self.containers.iter().flat_map(|it| &it.mounts);
        mounts.flat_map(Mount::files).map(|(_, digest, _)| digest)
    }
}

impl Container {
    /// Iterates over the names of the secrets that it uses, with repetitions.
    pub fn secrets(&self) -> impl Iterator<Item = &str> {
        let login = self.image.as_ref().and_then(|it| it.pull_secret.as_deref());
        self.delivered().chain(login.map(normalize))
    }

    fn delivered(&self) -> impl Iterator<Item = &str> {
        let variables = self.environment.values().filter_map(|it| match it {
            Variable::Secret { secret } => Some(secret),
            Variable::Text(_) => None,
        });
        let mounts = self.mounts.iter().filter_map(|it| match &it.source {
            MountSource::Secret(name) => Some(name),
            _ => None,
        });
        variables.chain(mounts).map(|it| normalize(it))
    }
}

impl Mount {
    /// The default mode of a stored secret. An image's program often changes to another user before it reads one.
    pub const SECRET_MODE: u32 = 0o444;
    /// The default mode of a single file.
    pub const FILE_MODE: u32 = 0o644;

    /// Returns whether it shows an uploaded file or directory.
    pub fn is_uploaded(&self) -> bool {
        matches!(self.source, MountSource::File(_) | MountSource::Directory(_))
    }

    /// Returns the entries of an uploaded directory or a seed.
    pub fn entries(&self) -> Option<&BTreeMap<String, File>> {
        match &self.source {
            MountSource::Directory(files) => Some(files),
            MountSource::Group(volume) => Some(&volume.seed),
            _ => None,
        }
    }

    /// Returns whether it has entries with metadata.
    pub fn has_metadata(&self) -> bool {
        self.entries().is_some_and(|all| all.values().any(|it| it.metadata.is_some()))
    }

    /// Iterates over the relative path, the digest and the mode of each uploaded regular file. A single file has no path.
    pub fn files(&self) -> impl Iterator<Item = (&str, &str, u32)> {
        let single = match &self.source {
            MountSource::File(digest) => {
                Some(("", digest.as_str(), self.mode.unwrap_or(Self::FILE_MODE)))
            }
            _ => None,
        };
        let entries = self.entries().into_iter().flatten();
        let files = entries.filter(|(_, it)| it.metadata.is_none() || !it.digest.is_empty());
        single
            .into_iter()
            .chain(files.map(|(path, it)| (path.as_str(), it.digest.as_str(), it.mode)))
    }
}
