//! Secret resolvers backed by a directory, an external program or a module.

use std::fmt;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use agent_model::container_id::is_name;
use agent_sys::subprocess::{SubprocessError, ask, read};
use futures::FutureExt;
use futures::future::BoxFuture;
use modules::{CallError, Module, api};
use protocol::v1::secret::Reference;
use tokio::process::Command;

/// Why a secret is unavailable. The message never contains the secret.
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    #[error("--secret-resolver is not set on this agent")]
    NoResolver,
    #[error("the secret's name or key is not a valid file name")]
    Name,
    #[error("the secret's name and key must not start with '-'")]
    Option,
    #[error("cannot read the secret")]
    Read(#[from] io::Error),
    #[error("the resolver {0}")]
    Resolver(#[from] SubprocessError),
    #[error(transparent)]
    Module(#[from] CallError),
    #[error("stored secrets and files are available only to the tasks of services and jobs")]
    NoTask,
    #[error(transparent)]
    Store(#[from] task_secrets::StoreError),
}

/// Resolves secret references.
pub trait SecretResolver: fmt::Debug + Send + Sync {
    fn resolve(&self, reference: Reference) -> BoxFuture<'static, Result<Vec<u8>, SecretError>>;
}

/// Returns the resolver for the path in `--secret-resolver`.
pub fn resolver(path: Option<PathBuf>) -> io::Result<Box<dyn SecretResolver>> {
    let Some(path) = path else { return Ok(Box::new(Unconfigured)) };
    if fs::metadata(&path)?.is_dir() {
        Ok(Box::new(Directory(path)))
    } else {
        Ok(Box::new(Program(path)))
    }
}

#[derive(Debug)]
struct Unconfigured;

/// A file for each secret: `<name>`, or `<name>/<key>`.
#[derive(Debug)]
struct Directory(PathBuf);

/// A program that prints the secret when run as `<program> <name> [<key>]`.
#[derive(Debug)]
struct Program(PathBuf);

impl SecretResolver for Arc<Module> {
    fn resolve(&self, reference: Reference) -> BoxFuture<'static, Result<Vec<u8>, SecretError>> {
        let module = Arc::clone(self);
        async move { Ok(module.call(api::SecretResolver::RESOLVE, reference).await?.data) }.boxed()
    }
}

impl SecretResolver for Unconfigured {
    fn resolve(&self, _: Reference) -> BoxFuture<'static, Result<Vec<u8>, SecretError>> {
        async { Err(SecretError::NoResolver) }.boxed()
    }
}

impl SecretResolver for Directory {
    fn resolve(&self, reference: Reference) -> BoxFuture<'static, Result<Vec<u8>, SecretError>> {
        let mut file = self.0.clone();
        async move {
            for part in std::iter::once(reference.name).chain(reference.key) {
                if !is_name(&part) {
                    return Err(SecretError::Name);
                }
                file.push(part);
            }
            Ok(read(tokio::fs::File::open(file).await?).await?)
        }
        .boxed()
    }
}

impl SecretResolver for Program {
    fn resolve(&self, reference: Reference) -> BoxFuture<'static, Result<Vec<u8>, SecretError>> {
        let words: Vec<_> = std::iter::once(reference.name).chain(reference.key).collect();
        // A task chooses these arguments, and must not be able to pass options.
        if words.iter().any(|word| word.starts_with('-')) {
            return async { Err(SecretError::Option) }.boxed();
        }
        let mut command = Command::new(&self.0);
        command.args(words);
        async move { Ok(ask(command, b"").await?) }.boxed()
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    async fn check(
        resolver: &dyn SecretResolver,
        requested: (&str, Option<&str>),
        expected: Result<&str, &str>,
    ) {
        let reference =
            Reference { name: requested.0.to_owned(), key: requested.1.map(str::to_owned) };
        let found = resolver.resolve(reference).await.map_err(|error| error.to_string());
        match (found, expected) {
            (Err(error), Err(text)) => assert!(error.contains(text), "{error}"),
            (found, expected) => {
                let expected = expected.map(|secret| secret.as_bytes().to_vec());
                assert_eq!(found, expected.map_err(str::to_owned), "{requested:?}");
            }
        }
    }

    #[tokio::test]
    async fn a_directory_resolves_secrets_from_files() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        fs::write(directory.path().join("plain"), "a\n").expect("written");
        fs::create_dir(directory.path().join("of")).expect("created");
        fs::write(directory.path().join("of/key"), "b").expect("written");
        let large = vec![0; 2 << 20];
        fs::write(directory.path().join("large"), large).expect("written");
        let resolver = resolver(Some(directory.path().to_owned())).expect("a directory");
        check(&*resolver, ("plain", None), Ok("a\n")).await;
        check(&*resolver, ("of", Some("key")), Ok("b")).await;
        check(&*resolver, ("moon", None), Err("cannot read the secret")).await;
        check(&*resolver, ("of", None), Err("cannot read the secret")).await;
        check(&*resolver, ("..", None), Err("not a valid file name")).await;
        check(&*resolver, ("of", Some("../plain")), Err("not a valid file name")).await;
        check(&*resolver, ("large", None), Err("cannot read the secret")).await;
    }

    #[tokio::test]
    async fn a_program_resolves_secrets_from_its_output() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let program = directory.path().join("resolve");
        let script = "#!/bin/sh\nif [ \"$1\" = moon ]; then echo no $1 >&2; exit 3; fi\nprintf '%s/%s' \"$1\" \"$2\"\n";
        fs::write(&program, script).expect("written");
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).expect("changed");
        let resolver = resolver(Some(program)).expect("a program");
        check(&*resolver, ("a b", None), Ok("a b/")).await;
        check(&*resolver, ("a", Some("--all")), Err("must not start with '-'")).await;
        check(&*resolver, ("a", Some("$k")), Ok("a/$k")).await;
        check(&*resolver, ("moon", None), Err("failed with exit status: 3: no moon")).await;
    }

    #[tokio::test]
    async fn without_a_resolver_every_lookup_fails() {
        check(&*resolver(None).expect("no resolver"), ("a", None), Err("--secret-resolver")).await;
        resolver(Some("/no/such/file".into())).expect_err("it is not there");
    }
}
