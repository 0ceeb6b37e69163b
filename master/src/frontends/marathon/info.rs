//! `/v2/info` and `/v2/leader`, which describe the master.

use std::sync::Arc;

use protocol::access::Action;
use scheduler_api::{Error, Request, Response};
use serde_json::json;

use crate::auth::Permissions;
use crate::service::master::Master;

/// The Marathon release whose API is served. Clients select features by it.
const MARATHON_VERSION: &str = "1.11.0";

pub(super) fn info(master: &Master) -> Response {
    let machines = master.committed.machines();
    let framework =
        machines.scheduler.framework.and_then(|id| machines.cluster.state.frameworks.get(&id));
    let (flags, address) = (&master.config.services, master.config.public_address());
    let info = json!({
        "name": flags.services_framework_name,
        "version": MARATHON_VERSION,
        "buildref": concat!("mesolith-", env!("CARGO_PKG_VERSION")),
        "elected": true,
        "leader": address,
        "frameworkId": framework.map(|it| &*it.wire_id),
        "marathon_config": {
            "master": address,
            "framework_name": flags.services_framework_name,
            "mesos_role": flags.services_role,
            "hostname": master.config.public_hostname(),
            "checkpoint": true,
            "ha": true,
            "local_port_min": 10_000,
            "local_port_max": 20_000,
            "features": ["secrets", "gpu_resources", "task_killing", "external_volumes"],
        },
        "zookeeper_config": {},
        "http_config": {"http_port": master.config.advertised().1},
    });
    Response::json(200, &info)
}

pub(super) fn leader(master: &Master) -> Response {
    Response::json(200, &json!({"leader": master.config.public_address()}))
}

/// Starts to transfer the Raft leadership to the first other member that accepts it.
pub(super) fn abdicate(
    master: &Arc<Master>,
    permissions: &Permissions,
    request: &Request,
) -> Response {
    if let Err(cause) = permissions.check(Action::ChangeQuorum, None) {
        return Error::Forbidden(cause).into();
    }
    if request.flag("dryRun", false).unwrap_or(true) {
        return Error::BadRequest("A transfer of leadership has no dry run".into()).into();
    }
    let (journal, own) = (master.journal.clone(), master.journal.identity().node);
    let others: Vec<u64> =
        journal.status().members.iter().map(|it| it.node).filter(|it| *it != own).collect();
    if others.is_empty() {
        return Error::Conflict("There is no other master to transfer leadership to".into()).into();
    }
    tokio::spawn(async move {
        for node in others {
            match journal.transfer(node).await {
                Ok(()) => return,
                Err(error) => tracing::warn!(node, %error, "cannot transfer leadership"),
            }
        }
    });
    Response::json(200, &json!({"message": "Leadership abdicated"}))
}
