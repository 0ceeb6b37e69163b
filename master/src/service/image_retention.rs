//! Finds out whether other agents have the pushed images of an agent that is to be removed.

use std::time::Duration;

use scheduler_core::model::operations::ImageCopies;
use scheduler_core::operations::image_obstacle;
use statemachine::AgentId;
use statemachine::agent::Agent;
use tokio::time::{Instant, sleep};

use super::images::{agents, wanted};
use super::master::Master;
use super::operator::OperatorError;

/// How long one request waits for the copies, and how often it checks.
const COPY_WAIT: Duration = Duration::from_secs(10);
const COPY_POLL: Duration = Duration::from_millis(250);

/// Checks the copies of the pushed images of an agent that counts as leaving.
pub(crate) async fn image_copies(master: &Master, agent: AgentId) -> ImageCopies {
    let wanted = wanted(master);
    if wanted.is_empty() {
        return ImageCopies::Complete;
    }
    let connected = agents(master);
    let is_connected = connected.iter().any(|it| it.id == agent.0);
    let has_successor = connected.iter().any(|it| !it.is_leaving);
    master.images.catch_up(connected).await;
    let is_silent = master.feed.silent.borrow().contains(&agent);
    match master.images.only_on(agent.0, &wanted) {
        0 if !is_connected && master.images.status(&wanted).1 == 0 => ImageCopies::Unreachable,
        0 => ImageCopies::Complete,
        _ if is_silent => ImageCopies::Unreachable,
        _ if !has_successor => ImageCopies::NoSuccessor,
        layers => ImageCopies::Copying(layers),
    }
}

/// Waits until agents that stay have the pushed images of `agent`, for a request that starts no operation.
pub(crate) async fn keep_images(master: &Master, agent: &Agent) -> Result<(), OperatorError> {
    let (name, deadline) = (&agent.description.hostname, Instant::now() + COPY_WAIT);
    master.nodes.set_leaving(agent.id, true);
    loop {
        let copies = image_copies(master, agent.id).await;
        if let Some(cause) = image_obstacle(name, copies) {
            master.nodes.set_leaving(agent.id, false);
            return Err(OperatorError::Invalid(cause));
        }
        let ImageCopies::Copying(count) = copies else { return Ok(()) };
        if Instant::now() >= deadline {
            return Err(OperatorError::Unavailable(format!(
                "{count} layers of pushed images are being copied from '{name}'; retry"
            )));
        }
        sleep(COPY_POLL).await;
    }
}
