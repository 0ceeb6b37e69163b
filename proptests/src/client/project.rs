//! A simulated user who deploys a Compose project, with the requests that the CLI sends to the typed API.

use scheduler_api::Api;
use scheduler_api::types::{Volume, VolumeState, Volumes};
use serde_json::json;

use super::Agent;
use super::compose_file::{
    CACHE, DATABASES, GROUP, REPLICAS, STEP, WEB, cache, database, services,
};
use super::deployer::service;
use crate::cluster::Quorum;
use crate::environment::Environment;
use crate::invariants::Oracle;
use crate::plan::{ProjectChange, Revision};
use crate::sim_event::UserRequest;

/// The time after which the user repeats a request that has had no effect.
const RESEND_MS: u64 = 5_000;
const CONTROLS: [&str; 4] = ["stop", "start", "restart", "kill"];

/// The user.
#[derive(Debug, Default)]
pub struct Project {
    /// The revision that it sent last, and when.
    latest: Option<(Revision, u64)>,
    /// Whether that was after the faults.
    is_final: bool,
}

impl Project {
    /// Runs one command.
    pub fn change(&mut self, change: ProjectChange, quorum: &Quorum, env: &mut Environment) {
        let path = format!("/groups{GROUP}");
        // One command in four changes the group without a release, as `compose run` does.
        let is_release = env.healed || env.now % 4 != 1;
        let releases = if is_release { format!("/releases{GROUP}") } else { path.clone() };
        let request = match change {
            ProjectChange::Up(revision) => {
                (self.latest, self.is_final) = (Some((revision, env.now)), env.healed);
                for (id, instances) in [(database(revision), 1), (STEP, 1), (WEB, REPLICAS)] {
                    env.oracle.workloads.scaled(id, instances);
                }
                let mut remove = DATABASES.to_vec();
                remove.retain(|id| {
                    !revision.keeps_orphans
                        && *id != database(revision)
                        && is_defined(&env.oracle, id)
                });
                let body = json!({"services": services(revision, env.now), "remove": remove});
                typed(STEP, "PUT", releases, env).body(body)
            }
            ProjectChange::RollBack => typed(STEP, "POST", format!("{releases}/rollback"), env),
            ProjectChange::UpCache => {
                env.oracle.workloads.scaled(CACHE, REPLICAS);
                let body = json!({"services": [cache(env.now)]});
                typed(CACHE, "PUT", path, env).body(body).with("origin", &"compose")
            }
            ProjectChange::ControlCache(pick) => {
                let action = CONTROLS[usize::from(pick) % CONTROLS.len()];
                let body = json!({"services": [CACHE], "action": action});
                typed(CACHE, "POST", format!("{path}/control"), env).body(body)
            }
            ProjectChange::UpSite(pick, release) => {
                return super::site::deploy(pick, release, quorum, env);
            }
            ProjectChange::UpElastic(load) => return super::elastic::deploy(load, quorum, env),
            ProjectChange::UpRing(release, asks) => {
                return super::ring::deploy(release, asks, quorum, env);
            }
            ProjectChange::UpMetered(size) => return super::metered::deploy(size, quorum, env),
            ProjectChange::RunMetered(pick) => return super::metered::run(pick, quorum, env),
            ProjectChange::Down => typed(STEP, "DELETE", path, env),
            ProjectChange::Wipe => {
                for volume in volumes(quorum).filter(|volume| volume.retained) {
                    wipe(&volume, env).destroying(true).send(quorum, env);
                }
                // The end of `down --purge`, which the masters reject while the project has a service.
                if env.oracle.services.state().groups.keys().any(|group| group.as_str() == GROUP) {
                    typed(STEP, "DELETE", format!("/projects{GROUP}"), env).send(quorum, env);
                }
                return;
            }
        };
        request.with("force", &true).send(quorum, env);
    }

    /// Gives up the volumes that no host has, and deploys a working revision, once the faults have ended. If
    /// `is_leaving`, it removes the project and its volumes instead.
    pub fn tick(
        &mut self,
        is_leaving: bool,
        hosts: &[Agent],
        quorum: &Quorum,
        env: &mut Environment,
    ) {
        super::elastic::tick(is_leaving, quorum, env);
        super::ring::tick(is_leaving, quorum, env);
        super::metered::tick(is_leaving, quorum, env);
        let Some((latest, sent_at)) = self.latest else { return };
        for volume in volumes(quorum).filter(|volume| volume.state == VolumeState::Lost) {
            if !hosts.iter().any(|host| host.has_volume(&volume.instance)) {
                env.oracle.workloads.data.write_off_missing(&volume.name);
                wipe(&volume, env).send(quorum, env);
            } else if is_partly_restored(&env.oracle, &volume) {
                wipe(&volume, env).destroying(true).send(quorum, env);
            }
        }
        if is_leaving {
            let exists =
                DATABASES.iter().chain(&[STEP, WEB, CACHE]).any(|id| is_defined(&env.oracle, id));
            let change = if exists { ProjectChange::Down } else { ProjectChange::Wipe };
            return self.change(change, quorum, env);
        }
        self.start_cache(quorum, env);
        // A database that a restore has lost runs until it is defined again.
        let lost = (0..).zip(DATABASES).find(|(_, id)| {
            service(&env.oracle, id).is_none() && env.oracle.workloads.count(id).0 > 0
        });
        let lost = lost.map(|(number, _)| number).filter(|_| env.oracle.workloads.restores > 0);
        let is_pending = lost.is_some() || !is_accepted(&env.oracle, sent_at);
        if !self.is_final || is_pending && env.now >= sent_at + RESEND_MS {
            let revision =
                Revision { database: lost.unwrap_or(latest.database), ..Revision::default() };
            self.change(ProjectChange::Up(revision), quorum, env);
        }
    }

    /// Deploys the cache once more if it is stopped, or if a restore has lost it.
    fn start_cache(&mut self, quorum: &Quorum, env: &mut Environment) {
        let is_due = match service(&env.oracle, CACHE) {
            Some(cache) => !cache.is_removed && cache.current.spec.lifecycle.stopped,
            None => env.oracle.workloads.restores > 0 && env.oracle.workloads.count(CACHE).0 > 0,
        };
        if is_due {
            self.change(ProjectChange::UpCache, quorum, env);
        }
    }

    /// Describes the project's processes, unless they are exactly those of the final revision.
    pub fn unfinished(&self, oracle: &Oracle) -> Option<String> {
        if let Some(mismatch) = super::elastic::unfinished(oracle)
            .or_else(|| super::metered::unfinished(oracle))
            .or_else(|| super::ring::unfinished(oracle))
        {
            return Some(mismatch);
        }
        let (revision, sent_at) = self.latest?;
        let caches = oracle.workloads.count(CACHE).0;
        if caches != usize::from(REPLICAS) * usize::from(is_defined(oracle, CACHE)) {
            return Some(format!("{CACHE} runs {caches} processes"));
        }
        let running = oracle
            .workloads
            .programs()
            .filter(|program| program.workload.starts_with(GROUP) && program.workload != CACHE);
        let running: Vec<_> =
            running.map(|program| (&*program.workload, program.written_at)).collect();
        let expected = [database(revision), WEB, WEB].map(|id| (id, sent_at));
        let has_ended = oracle
            .services
            .state()
            .projects
            .values()
            .all(|history| history.active().next().is_none());
        let is_deployed =
            has_ended && service(oracle, WEB).is_some_and(|web| web.rollout.is_none());
        (!self.is_final || !is_deployed || running != expected)
            .then(|| format!("{GROUP} runs {running:?} for {expected:?}; deployed: {is_deployed}"))
    }
}

fn is_defined(oracle: &Oracle, id: &str) -> bool {
    service(oracle, id).is_some_and(|service| !service.is_removed)
}

/// Returns whether the masters have the revision that was written at this time.
fn is_accepted(oracle: &Oracle, written_at: u64) -> bool {
    let [.., expected] = services(Revision::default(), written_at);
    let container =
        service(oracle, WEB).and_then(|web| web.current.spec.template.containers.first());
    container
        .is_some_and(|own| json!(own.command) == expected["template"]["containers"][0]["command"])
}

/// Lists the project's volumes as the leader reports them.
fn volumes(quorum: &Quorum) -> impl Iterator<Item = Volume> {
    let body = quorum.leader().and_then(|leader| leader.read_workloads("volumes"));
    let listed =
        body.map(|body| serde_json::from_slice::<Volumes>(&body).expect("a list of volumes"));
    let all = listed.into_iter().flat_map(|listed| listed.volumes);
    all.filter(|volume| volume.service == GROUP && volume.state != VolumeState::Destroying)
}

fn is_partly_restored(oracle: &Oracle, volume: &Volume) -> bool {
    let mut instances = oracle.services.state().retained.values().map(|it| it.place());
    instances
        .any(|it| it.id.to_string() == volume.instance && oracle.services.is_partly_restored(it))
}

fn wipe(volume: &Volume, env: &mut Environment) -> UserRequest {
    let request = typed(&volume.name, "POST", format!("/services{GROUP}/wipe"), env);
    request.body(json!({"instance": volume.instance}))
}

fn typed(subject: &str, method: &str, path: String, env: &mut Environment) -> UserRequest {
    UserRequest { api: Api::Workloads, ..UserRequest::new(subject, method, path, env) }
}
