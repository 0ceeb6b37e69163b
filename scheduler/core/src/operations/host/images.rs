//! Delays the removal of an agent until the agents that stay have its pushed images.

use statemachine::agent::Agent;

use crate::model::operations::ImageCopies;
use crate::operations::driver::Context;
use crate::operations::wait::Wait;

/// How long agents may take to reconnect after an election. Until then, their absence decides nothing.
const RECONNECTION_MS: u64 = 10_000;

/// Returns the state of an agent's images. It is `None` until the leader has checked them for this operation.
pub(in crate::operations) fn copies(context: Context<'_>, agent: &Agent) -> Option<ImageCopies> {
    let Context { state, view, operation, .. } = context;
    if !state.has_pushed_images() || agent.description.is_apache_mesos() {
        return Some(ImageCopies::Complete);
    }
    let (number, copies) = state.inventories.get(&agent.id)?.images?;
    let is_early = view.now < view.cluster.cluster.elected_at.after_ms(RECONNECTION_MS)
        && matches!(copies, ImageCopies::NoSuccessor | ImageCopies::Unreachable);
    (number == operation.number && !is_early).then_some(copies)
}

/// Returns what an operation waits for, or why the images cannot be saved.
pub(in crate::operations) fn wait(
    agent: &Agent,
    copies: Option<ImageCopies>,
) -> Result<Option<Wait>, String> {
    let host = agent.description.hostname.clone();
    if let Some(cause) = copies.and_then(|copies| image_obstacle(&host, copies)) {
        return Err(cause);
    }
    Ok(match copies {
        None => Some(Wait::Images { host, layers: None }),
        Some(ImageCopies::Copying(layers)) => Some(Wait::Images { host, layers: Some(layers) }),
        Some(_) => None,
    })
}

/// Describes why the images of a host cannot be saved, if that is so.
pub fn image_obstacle(host: &str, copies: ImageCopies) -> Option<String> {
    let cause = match copies {
        ImageCopies::Complete | ImageCopies::Copying(_) => return None,
        ImageCopies::NoSuccessor => {
            format!("no other agent can take the pushed images of '{host}'; add one")
        }
        ImageCopies::Unreachable => format!(
            "a pushed image has no copy on a connected agent, and '{host}' may have one; start its agent"
        ),
    };
    Some(format!(
        "{cause}. To lose the images instead, run `mesolith node remove --force`, or `mesolith agent gone` once the agent has stopped"
    ))
}
