//! The CLI's contexts: named clusters, each with its masters, CA and token, in a file that only its owner can read.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::{env, fmt};

use durable_file::{Durability, Writer};
use serde::{Deserialize, Serialize};

const FILE: &str = "contexts.json";
const NAME_BYTES_MAX: usize = 253;

/// The content of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Contexts {
    /// The context that commands use by default.
    pub current: Option<String>,
    /// By name.
    pub contexts: BTreeMap<String, Context>,
}

/// How to reach one cluster.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Context {
    /// The addresses that the user gave.
    pub masters: Vec<String>,
    /// The further addresses that the cluster has reported.
    pub discovered: Vec<String>,
    /// The certificates that the masters are verified against, in PEM.
    pub ca: Option<String>,
    /// Whether the masters use TLS with a public CA.
    pub public_ca: bool,
    /// The paths of a client certificate and its key.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// The complete token.
    pub token: Option<String>,
    /// The principal of the token.
    pub principal: Option<String>,
}

/// Why the contexts cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum ContextError {
    /// The user has no configuration directory.
    #[error("cannot find the configuration directory: set HOME or XDG_CONFIG_HOME")]
    NoHome,
    /// The file is inaccessible.
    #[error("cannot {0} {path}", path = .1.display())]
    Io(&'static str, PathBuf, #[source] io::Error),
    /// The file is corrupt. The parser's message could quote a token.
    #[error("cannot parse {path} at line {1}: repair or delete it", path = .0.display())]
    Parse(PathBuf, usize),
    /// No context has this name.
    #[error(
        "context '{0}' does not exist; see `mesolith context list`, or create it with `mesolith login`"
    )]
    Unknown(String),
    /// The name is invalid.
    #[error("a context's name must have 1 to {NAME_BYTES_MAX} ASCII characters without spaces")]
    Name,
}

/// Returns the path of the file: `mesolith/contexts.json` in `$XDG_CONFIG_HOME` or `~/.config`.
pub fn path() -> Result<PathBuf, ContextError> {
    let directory = |name| env::var_os(name).map(PathBuf::from).filter(|it| it.is_absolute());
    let base = directory("XDG_CONFIG_HOME").or_else(|| Some(directory("HOME")?.join(".config")));
    Ok(base.ok_or(ContextError::NoHome)?.join("mesolith").join(FILE))
}

/// Adds or replaces a context, and makes it the current one. Returns the path of the file.
pub fn save(name: &str, context: Context) -> Result<PathBuf, ContextError> {
    check_name(name)?;
    update(|all| {
        all.contexts.insert(name.to_owned(), context);
        all.current = Some(name.to_owned());
        Ok(())
    })?;
    path()
}

/// Validates the name of a new context.
pub fn check_name(name: &str) -> Result<(), ContextError> {
    let is_valid =
        (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(|it| it.is_ascii_graphic());
    is_valid.then_some(()).ok_or(ContextError::Name)
}

/// Changes the file atomically. Concurrent commands do not lose each other's changes.
pub fn update<T>(
    change: impl FnOnce(&mut Contexts) -> Result<T, ContextError>,
) -> Result<T, ContextError> {
    update_at(&path()?, change)
}

fn update_at<T>(
    path: &Path,
    change: impl FnOnce(&mut Contexts) -> Result<T, ContextError>,
) -> Result<T, ContextError> {
    let failed = |error| ContextError::Io("write", path.to_owned(), error);
    let directory = path.parent().unwrap_or(path);
    DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(failed)?;
    let lock = File::open(directory).map_err(failed)?;
    lock.lock().map_err(failed)?;
    let mut all = Contexts::read(path)?;
    let result = change(&mut all)?;
    let text = serde_json::to_vec_pretty(&all).map_err(|error| failed(error.into()))?;
    Writer::new(Durability::Consistent).private().replace(path, &text).map_err(failed)?;
    Ok(result)
}

impl Contexts {
    /// Reads the file. A user without a configuration directory, or with that of another user, has no contexts.
    pub fn load() -> Result<Self, ContextError> {
        let path = path().ok().filter(|it| it.exists());
        path.map_or_else(|| Ok(Self::default()), |it| Self::read(&it))
    }

    fn read(path: &Path) -> Result<Self, ContextError> {
        match fs::read(path) {
            Ok(bytes) => serde_json::from_slice(&bytes)
                .map_err(|it| ContextError::Parse(path.to_owned(), it.line())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(ContextError::Io("read", path.to_owned(), error)),
        }
    }

    /// Returns the context of a command, which may name one and may name masters. Masters that no context knows get
    /// none, so that a token never reaches another cluster by accident.
    pub fn select(
        &self,
        name: Option<&str>,
        masters: &[String],
    ) -> Result<Option<(&str, &Context)>, ContextError> {
        let entry =
            |name: &str| self.contexts.get_key_value(name).map(|(name, it)| (name.as_str(), it));
        if let Some(name) = name {
            return entry(name).map(Some).ok_or_else(|| ContextError::Unknown(name.to_owned()));
        }
        let current = self.current.as_deref().and_then(entry);
        if masters.is_empty() {
            return Ok(current);
        }
        let mut candidates =
            current.into_iter().chain(self.contexts.keys().filter_map(|it| entry(it)));
        Ok(candidates
            .find(|(_, it)| masters.iter().all(|master| it.addresses().any(|it| it == master))))
    }
}

impl Context {
    /// Iterates over the masters in the order in which to try them.
    pub fn addresses(&self) -> impl Iterator<Item = &String> {
        self.masters.iter().chain(self.discovered.iter().filter(|it| !self.masters.contains(it)))
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context").field("masters", &self.masters).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn context(master: &str) -> Context {
        Context { masters: vec![master.to_owned()], ..Context::default() }
    }

    #[test]
    fn a_token_is_selected_only_for_its_own_masters() {
        let prod = Context { discovered: vec!["b:1".into()], ..context("a:1") };
        let contexts = [("prod".to_owned(), prod), ("test".to_owned(), context("t:1"))].into();
        let all = Contexts { current: Some("prod".into()), contexts };
        let select = |name, masters: &[&str]| {
            let masters: Vec<_> = masters.iter().map(|it| (*it).to_owned()).collect();
            all.select(name, &masters).map(|it| it.map(|it| it.0)).map_err(drop)
        };
        assert_eq!(select(None, &[]), Ok(Some("prod")));
        assert_eq!(select(None, &["b:1"]), Ok(Some("prod")));
        assert_eq!(select(None, &["t:1"]), Ok(Some("test")));
        assert_eq!(select(None, &["a:1", "x:1"]), Ok(None));
        assert_eq!(select(Some("test"), &["x:1"]), Ok(Some("test")));
        assert_eq!(select(Some("none"), &[]), Err(()));
    }

    #[test]
    fn concurrent_updates_are_kept_in_a_private_file() {
        let home = tempfile::tempdir().expect("a directory");
        let path = &home.path().join("mesolith").join(FILE);
        std::thread::scope(|scope| {
            for name in 0..8 {
                let add = move |all: &mut Contexts| {
                    Ok(all.contexts.insert(name.to_string(), context("a:1")))
                };
                scope.spawn(move || update_at(path, add).expect("written"));
            }
        });
        assert_eq!(Contexts::read(path).expect("valid").contexts.len(), 8);
        assert_eq!(path.metadata().expect("a file").permissions().mode() & 0o777, 0o600);
        fs::write(path, "{\"contexts\": \"secret\"}").expect("written");
        let error = update_at(path, |_| Ok(())).expect_err("corrupt").to_string();
        assert!(error.contains("line 1") && !error.contains("secret"), "{error}");
    }
}
