//! Changes a node's address, names and role in place.

use std::net::IpAddr;

use pki::api::{Change, Cluster};
use pki::{Leaf, Peer, Presented, Role, Subject};
use platform_state::nodes::{self, Command, State};

use super::administer::next_authority;
use super::enroll::{as_node, cluster, recognize};
use super::registration::{is_vacant, responds};
use super::removal::leave_quorum;
use super::{authority, decide, now, state, unavailable};
use crate::leader::Caller;
use crate::service::master::Master;
use crate::service::operator::OperatorError;

/// Applies the request of the node that has the presented key, and issues its new certificate. `source` is its address.
pub(crate) async fn change(
    master: &Master,
    (term, caller): (u64, Caller),
    (presented, source): (&Presented, IpAddr),
    request: Change,
) -> Result<Cluster, OperatorError> {
    let before = state(master);
    let (known, wanted) = (recognize(&before, presented)?, &request.node);
    let is_elsewhere = master.nodes.source(&known.name).is_some_and(|it| it != source);
    if request.is_clone
        || (is_elsewhere && known.ip != wanted.ip && responds(master, &known.name, None).await)
    {
        return Err(OperatorError::Forbidden(master.nodes.note_clone(&known.name, source)));
    }
    authorize(master, &before, &known, &request, source)?;
    wanted
        .alt_names
        .iter()
        .try_for_each(|it| nodes::check_name(it))
        .map_err(OperatorError::Invalid)?;
    let issue = || {
        let issued = authority::current(master, &state(master))?.issue(
            wanted,
            &presented.leaf.public_key,
            now(master),
        );
        issued.map_err(|error| OperatorError::Invalid(error.to_string()))
    };
    let node = Leaf::from_pem(&issue()?).and_then(|it| it.node());
    let (name, node) = node.ok_or_else(|| unavailable("the new certificate is malformed"))?;
    let mut next = None;
    if let Some(recorded) =
        before.node(&name).filter(|_| (known.role, wanted.role) == (Role::Master, Role::Agent))
    {
        leave_quorum(master, &name, recorded).await?;
        next = Some(next_authority(master, term, None).await?);
    }
    let swaps = is_vacant(master, &before, &node).await;
    let caller = as_node(caller, &Peer::node(known.role, name.clone()));
    decide(master, term, caller, Command::ChangeNode { name: name.clone(), node, swaps, next })
        .await?;
    master.nodes.remove(&name);
    Ok(Cluster { certificate: Some(issue()?), ..cluster(master, &state(master))? })
}

/// A master has the CA's key anyway. An agent's key alone only claims the address that it connects from.
fn authorize(
    master: &Master,
    state: &State,
    known: &Subject,
    Change { node: wanted, token, .. }: &Change,
    source: IpAddr,
) -> Result<(), OperatorError> {
    if wanted.name != known.name {
        return Err(OperatorError::Invalid(format!(
            "the name of node '{}' cannot change",
            known.name
        )));
    }
    let at = |ip| Subject { ip, ..known.clone() }.matches(wanted);
    if known.role == Role::Master || at(known.ip) || at(source) {
        return Ok(());
    }
    let granted = token.as_ref().map(|(id, secret)| {
        state.check_token(master.now(), id, &pki::fingerprint(secret.as_bytes()))
    });
    let granted = granted.transpose().map_err(|it| OperatorError::Forbidden(it.to_string()))?;
    if granted.is_some_and(|it| it == nodes::Role::Master || wanted.role == Role::Agent) {
        return Ok(());
    }
    Err(OperatorError::Forbidden(format!(
        "this change requires a join token for {}s; create one with `mesolith node token create`, and pass it to `mesolith join`",
        wanted.role
    )))
}
