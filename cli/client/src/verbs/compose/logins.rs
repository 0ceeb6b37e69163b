//! Stores the user's Docker logins as secrets on request, for the agents that pull a project's images.

use std::collections::BTreeMap;
use std::env::var_os;
use std::io::{ErrorKind, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, anyhow};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use compose::Names;
use container_model::image_reference::Reference;
use images::registry_auth::{Login, Logins};
use platform_state::images::REGISTRY;
use platform_state::secrets::login_name;
use routes::types::Secrets;
use scheduler_core::template::Image;
use serde_json::{Value, json};

use crate::client::Leader;
use crate::say::say;

const DOCKER_HUB: &str = "docker.io";

/// Whether a command stores the user's logins.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(super) struct LoginFlags {
    /// Store your Docker logins for the registries of the project's images, so that agents can pull them
    #[arg(long, env = "MESOLITH_WITH_REGISTRY_AUTH", value_parser = clap::builder::FalseyValueParser::new())]
    with_registry_auth: bool,

    /// Do not store your Docker logins, whatever --with-registry-auth or its variable says
    #[arg(long)]
    no_registry_login: bool,
}

impl LoginFlags {
    pub(super) fn stores(self) -> bool {
        self.with_registry_auth && !self.no_registry_login
    }
}

/// A login of the user that is yet to be stored.
pub(super) struct Pending {
    pub(super) name: String,
    pub(super) value: Vec<u8>,
    /// Whether the secret does not exist, so that the request with the definitions can create it.
    pub(super) is_new: bool,
    registry: String,
}

impl Pending {
    /// Stores it in a request of its own.
    pub(super) async fn store(&self, leader: &Leader) -> anyhow::Result<()> {
        let request = routes::SET_SECRET.at(&self.name).query("deploy", &false);
        let stored = leader.call(request.with_bytes(self.value.clone())).await;
        stored.context("cannot store your Docker login")?;
        self.announce();
        Ok(())
    }

    /// Reports that it was stored, if it is new.
    pub(super) fn announce(&self) {
        if self.is_new {
            say(&format!("stored your login for {} as the secret {}", self.registry, self.name));
        }
    }
}

/// Gives each image the project's secret for its registry, if there is one. With `stores`, that includes the user's logins,
/// which it returns.
pub(super) async fn add(
    leader: &Leader,
    names: &Names,
    images: Vec<&mut Image>,
    stores: bool,
) -> anyhow::Result<Vec<Pending>> {
    let mut registries: BTreeMap<String, Vec<&mut Image>> = BTreeMap::new();
    for image in images {
        if let Some(registry) = registry_of(&image.name) {
            registries.entry(registry).or_default().push(image);
        }
    }
    let mut pending = Vec::new();
    if registries.is_empty() {
        return Ok(pending);
    }
    let Secrets { secrets } = leader.call(routes::SECRETS).await?;
    let configs = if stores { configs() } else { Vec::new() };
    for (registry, images) in registries {
        let name = login_name(names.group().trim_start_matches('/'), &registry);
        let exists = secrets.iter().any(|it| it.name == name);
        let found = configs.iter().find_map(|it| login(it, &registry));
        match found {
            Some(login) => {
                let value = json!({"auths": {&registry: entry(login)}}).to_string();
                pending.push(Pending {
                    name: name.clone(),
                    value: value.into(),
                    is_new: !exists,
                    registry,
                });
            }
            None if exists => {}
            None => continue,
        }
        for image in images {
            image.pull_secret = Some(name.clone());
        }
    }
    Ok(pending)
}

/// Returns the registry of an image, unless it is pushed. A login also lifts Docker Hub's limit on public images.
fn registry_of(name: &str) -> Option<String> {
    let Reference { registry, .. } = Reference::parse(name)?;
    match registry.as_deref() {
        None | Some(DOCKER_HUB | "index.docker.io" | "registry-1.docker.io") => {
            Some(DOCKER_HUB.into())
        }
        Some(REGISTRY) => None,
        Some(_) => registry,
    }
}

/// Reads the configuration of Docker, and then that of podman and buildah.
fn configs() -> Vec<Logins> {
    let below =
        |variable: &str, path: &str| var_os(variable).map(|it| PathBuf::from(it).join(path));
    let docker =
        below("DOCKER_CONFIG", "config.json").or_else(|| below("HOME", ".docker/config.json"));
    let own = var_os("REGISTRY_AUTH_FILE").map(PathBuf::from);
    let podman = own.or_else(|| below("XDG_RUNTIME_DIR", "containers/auth.json"));
    let read = |path: PathBuf| {
        let parsed = match std::fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return None,
            text => text.map_err(|it| it.to_string()).and_then(|it| Logins::parse(&it)),
        };
        parsed
            .inspect_err(|cause| {
                say(&format!("warning: cannot read the logins in {}: {cause}", path.display()));
            })
            .ok()
    };
    [docker, podman, below("HOME", ".config/containers/auth.json")]
        .into_iter()
        .flatten()
        .filter_map(read)
        .collect()
}

fn login(config: &Logins, registry: &str) -> Option<Login> {
    let of_helper = config.helper(registry).and_then(|(helper, server)| {
        let program = format!("docker-credential-{helper}");
        run_helper(&program, &server)
            .inspect_err(|error| say(&format!("warning: cannot run {program}: {error}")))
            .ok()?
    });
    of_helper.or_else(|| config.find(registry).cloned())
}

fn run_helper(program: &str, server: &str) -> anyhow::Result<Option<Login>> {
    let mut child =
        Command::new(program).arg("get").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    // A helper need not read it.
    let _ = child.stdin.take().map(|mut it| it.write_all(server.as_bytes()));
    let output = child.wait_with_output()?;
    let found: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    match (found["Username"].as_str(), found["Secret"].as_str().filter(|it| !it.is_empty())) {
        (Some("<token>"), Some(secret)) => Ok(Some(Login::IdentityToken(secret.into()))),
        (Some(user), Some(secret)) => Ok(Some(Login::Password(format!("{user}:{secret}")))),
        _ if output.status.success()
            || String::from_utf8_lossy(&output.stdout).contains("not found") =>
        {
            Ok(None)
        }
        _ => Err(anyhow!("{}", output.status)),
    }
}

/// Returns an entry of `auths` in Docker's configuration.
fn entry(login: Login) -> Value {
    match login {
        Login::Password(pair) => json!({"auth": BASE64_STANDARD.encode(pair)}),
        Login::IdentityToken(token) => json!({"identitytoken": token}),
        Login::RegistryToken(token) => json!({"registrytoken": token}),
    }
}
