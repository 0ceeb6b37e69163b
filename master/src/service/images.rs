//! Connects the coordinator of pushed images to the committed state and the agents' sessions.

use std::collections::BTreeSet;
use std::time::Instant;

use images::api::{Endpoint, Location};
use images::{Agent, Key};
use platform_state::images::{Digest, Reference, namespace_of};
use scheduler_core::services::pushed::reclamation;
use statemachine::{AgentId, Connection};

use super::builtin::decide_platform;
use super::master::Master;
use super::usage::image_budget;
use crate::leader::Caller;
use crate::sessions::token;

/// The maximum number of images that are deleted for one blob.
const RECLAIMED_MAX: usize = 50;

/// Returns the blobs of an image.
pub(crate) fn blobs(repository: &str, id: &str, layers: &[Digest]) -> BTreeSet<Key> {
    let digests = layers.iter().map(|it| &**it).chain([id]);
    digests.filter_map(|it| Key::new(namespace_of(repository), it).ok()).collect()
}

/// Returns the agents that have a session with this master.
pub(crate) fn agents(master: &Master) -> Vec<Agent> {
    let machines = master.committed.machines();
    let connected = machines.cluster.state.agents.values().filter_map(|it| {
        let (Connection::Connected(session), description) = (it.connection, &it.description) else {
            return None;
        };
        let endpoint = Endpoint {
            address: description.address.to_string(),
            hostname: description.hostname.to_string(),
            uses_tls: description.speaks_tls,
        };
        let agent = Agent {
            id: it.id.0,
            endpoint,
            token: token::of(session),
            is_leaving: it.drain.is_some()
                || machines.scheduler.operations.remover_of(it).is_some()
                || master.nodes.is_leaving(it.id),
            free_mb: master
                .feed
                .read(it.id, |all| Some(all.host.as_ref()?.data_paths.first()?.free_mb)),
        };
        (!description.is_apache_mesos()).then_some(agent)
    });
    connected.collect()
}

/// Returns where `agent` finds an image, or `None` if that does not exist.
pub(crate) fn locate(
    master: &Master,
    reference: Reference<'_>,
    agent: AgentId,
) -> Option<Location> {
    let machines = master.committed.machines();
    let (id, image) = machines.scheduler.platform.images.resolve(reference)?;
    let sources =
        |key: &Key| (key.digest().to_owned(), master.images.sources(key, agent.0 as usize));
    Some(Location {
        namespace: namespace_of(reference.repository).into(),
        id: id.to_string(),
        sources: blobs(reference.repository, id, &image.layers).iter().map(sources).collect(),
    })
}

/// Deletes the images of a namespace's old releases while a blob lacks space. Fails if it exceeds the `disk` quota.
pub(crate) async fn make_space(
    master: &Master,
    term: u64,
    key: &Key,
    bytes: u64,
) -> Result<(), images::Error> {
    let namespace = key.namespace();
    let budget = image_budget(master, namespace);
    for _ in 0..RECLAIMED_MAX {
        let oldest = reclamation(&master.committed.machines().scheduler, namespace);
        let Some(command) = oldest else { break };
        if !master.images.is_crowded(key, bytes, budget).await {
            break;
        }
        tracing::info!(?command, "deleting the image of an old release to free space");
        let before = wanted(master);
        let decided = decide_platform(master, term, Caller::default(), command.into()).await;
        if !matches!(decided, Ok(Ok(()))) {
            break;
        }
        let copies = master.images.copies(&(&before - &wanted(master)));
        master.images.delete(copies, || wanted(master), Instant::now()).await;
    }
    if master.images.usage_with(namespace, bytes) > budget {
        return Err(images::Error::Limit(format!(
            "the disk quota of namespace '{namespace}' leaves {}MB for its images; remove some with `mesolith image \
             remove`, or raise the quota",
            budget >> 20
        )));
    }
    Ok(())
}

/// Returns the blobs of all committed images.
pub(crate) fn wanted(master: &Master) -> BTreeSet<Key> {
    let names = master.committed.machines().scheduler.platform.images.blobs();
    let parts = names.iter().filter_map(|name| name.split_once('/'));
    parts.filter_map(|(namespace, digest)| Key::new(namespace, digest).ok()).collect()
}
