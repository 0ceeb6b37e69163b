//! A simulated administrator, who sends the platform's commands and defines services with routes.
//!
//! It chooses each command from the committed state, so a command can be outdated when the leader decides it. It also
//! competes with the leader's controllers, with arbitrary commands about subnets, addresses, resealed values and the collection of secrets.

mod certificates;
mod identities;
mod images;
mod resources;
mod webhooks;

use platform_state::audit;
use scheduler_api::Api;
use scheduler_core::services::Command;
use serde_json::json;

pub use self::webhooks::set_webhook;
use super::definition::{ROLE, SECRET};
use crate::cluster::Quorum;
use crate::environment::Environment;
use crate::invariants::platform::{Fact, seal};
use crate::plan::Subject;
use crate::rng::Rng;
use crate::sim_event::UserRequest;

/// The services with routes. They have no instances.
const ROUTED: [&str; 3] = ["/shop/web", "/shop/api", "/blog/web"];
const HOSTS: [&str; 3] = ["a.example.org", "b.example.org", "*.example.org"];
const RECEIVERS: [&str; 3] =
    ["http://logs.example.org", "syslog+tcp://logs.example.org", "invalid"];
/// The number of commands of one action.
const COMMANDS_MAX: u64 = 4;

/// A command, and what must stay true once it is acknowledged.
type Order = (platform_state::Command, Option<Fact>);

/// Sends a few commands about one subject to the leader.
pub fn change(subject: Subject, quorum: &Quorum, env: &mut Environment) {
    for _ in 0..env.rng.between(1, COMMANDS_MAX) {
        let scheduler = env.oracle.services.state().clone();
        let (state, now, rng) = (&scheduler.platform, env.oracle.state().cluster.now, &mut env.rng);
        let order = match subject {
            Subject::Nodes => identities::node(&state.nodes, now, rng),
            Subject::People if rng.chance(100) => {
                let event =
                    audit::Event::RequestsRefused { access: audit::Access::default(), count: 1 };
                Some((audit::Command::Audit { event }.into(), None))
            }
            Subject::People => identities::token(&state.people, rng),
            Subject::Namespaces if rng.chance(300) => Some(identities::framework(rng)),
            Subject::Namespaces => Some(identities::namespace(rng)),
            Subject::Secrets => resources::secret(&scheduler, now, rng),
            Subject::Network if rng.chance(100) => {
                let url: Option<std::sync::Arc<str>> =
                    rng.chance(700).then(|| one_of(&RECEIVERS, rng).into());
                let is_otlp = url.as_deref().is_some_and(|url: &str| url.starts_with("http"));
                let headers_secret = (is_otlp && now.0 % 2 == 0).then(|| "ops/logs".into());
                Some((
                    platform_state::logs::Command::ConfigureLogShipping { url, headers_secret }
                        .into(),
                    None,
                ))
            }
            Subject::Network => Some(resources::network(&state.network, rng)),
            Subject::Certificates => {
                certificates::change(quorum, env);
                None
            }
            Subject::Routes => {
                route(quorum, env);
                None
            }
            Subject::Images if now.0.is_multiple_of(8) => {
                let id = one_of(&ROUTED, rng)
                    .rsplit_once('/')
                    .map(|(group, _)| group)
                    .filter(|group| !group.is_empty());
                let project = id.unwrap_or(super::compose_file::GROUP).into();
                Some((platform_state::projects::Command::DeleteProject { project }.into(), None))
            }
            Subject::Images if rng.chance(150) => Some((images::pull(rng).into(), None)),
            Subject::Images => {
                match images::reference(&state.images, rng).filter(|_| rng.chance(300)) {
                    Some(image) => return run_image(&image, quorum, env),
                    None => Some((images::command(&state.images, rng).into(), None)),
                }
            }
            Subject::SharedSecret => return set_shared_secret(quorum, env),
        };
        if let Some((command, fact)) = order {
            send(Command::Platform(command), fact, quorum, env);
        }
    }
}

/// Ends long backoffs, and stores the secret that services need if a restore has lost it. If `is_leaving`, it removes the routed services.
pub fn tick(needs_secret: bool, is_leaving: bool, quorum: &Quorum, env: &mut Environment) {
    let state = env.oracle.services.state().clone();
    certificates::end_backoffs(quorum, env);
    if needs_secret && !state.platform.secrets.secrets.contains_key(SECRET) {
        set_shared_secret(quorum, env);
    }
    let routed = state.services.values().filter(|it| ROUTED.contains(&it.id.as_str()));
    for service in routed.filter(|it| is_leaving && !it.is_removed) {
        let id = service.id.as_str();
        typed(id, "DELETE", format!("/services{id}"), env).send(quorum, env);
    }
}

/// Gives the secret a new value or an earlier one, which updates the services that use it.
fn set_shared_secret(quorum: &Quorum, env: &mut Environment) {
    let state = env.oracle.services.state().clone();
    let store = &state.platform.secrets;
    let versions = store.secrets.get(SECRET).into_iter().flat_map(|it| it.values.keys());
    let earlier = env.rng.pick(&versions.copied().collect::<Vec<_>>()).copied();
    let command = platform_state::secrets::Command::SetSecret {
        name: SECRET.into(),
        value: seal(store.key, env.rng.next_u64(), &mut env.rng),
        same_as: earlier.filter(|_| env.rng.chance(200)),
        deploys: true,
        force: env.rng.chance(700),
    };
    send(Command::Platform(command.into()), None, quorum, env);
}

fn route(quorum: &Quorum, env: &mut Environment) {
    let (id, host) = (one_of(&ROUTED, &mut env.rng), one_of(&HOSTS, &mut env.rng));
    let request = match env.rng.below(8) {
        0 => typed(id, "DELETE", format!("/services{id}"), env),
        1 => typed(id, "POST", format!("/services{id}/rollback"), env).body(json!({})),
        2 | 3 => return confirm_withdrawals(quorum, env),
        _ => {
            let route = json!({"host": host, "path": env.rng.chance(500).then_some("/api")});
            let container = json!({
                "command": {"shell": "serve"}, "resources": {"cpus": 0.1, "mem": 16},
                "ports": [{"name": "http"}],
            });
            let service = json!({
                "id": id, "instances": 0, "placement": {"role": ROLE},
                "template": {"containers": [container], "routes": [route]},
            });
            typed(id, "PUT", "/services".into(), env).body(json!({"services": [service]}))
        }
    };
    request.send(quorum, env);
}

/// Gives one of the services without instances a version with a pushed image.
fn run_image(image: &str, quorum: &Quorum, env: &mut Environment) {
    let id = one_of(&ROUTED, &mut env.rng);
    let container = json!({"image": {"name": image}, "resources": {"cpus": 0.1, "mem": 16}});
    let service = json!({"id": id, "instances": 0, "placement": {"role": ROLE}, "template": {"containers": [container]}});
    typed(id, "PUT", "/services".into(), env)
        .body(json!({"services": [service]}))
        .send(quorum, env);
}

/// Confirms for the proxies that they have dropped every instance. That may affect only the withdrawn ones.
fn confirm_withdrawals(quorum: &Quorum, env: &mut Environment) {
    let services = env.oracle.services.state().services.values();
    let instances = services.flat_map(|it| it.instances.keys().map(|id| (it.id.clone(), *id)));
    send(Command::Release(instances.collect()), None, quorum, env);
}

fn typed(id: &str, method: &str, path: String, env: &mut Environment) -> UserRequest {
    let request = UserRequest::new(id, method, path, env).with("force", &true);
    UserRequest { api: Api::Workloads, ..request }
}

fn send(command: Command, fact: Option<Fact>, quorum: &Quorum, env: &mut Environment) {
    let Some(leader) = quorum.leader() else { return };
    env.note(format_args!("the administrator asks master {}: {}", leader.id, command.name()));
    leader.administer(command, fact, env);
}

fn one_of(names: &[&'static str], rng: &mut Rng) -> &'static str {
    rng.pick(names).copied().unwrap_or_default()
}
