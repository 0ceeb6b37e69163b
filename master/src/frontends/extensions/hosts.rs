//! `/api/hosts`: what the agents observe of their hosts.

use host_record::ObservedHost;
use http::Response;
use scheduler_api::Context;

use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::call::{Call, serve};
use crate::service::master::Master;

pub(crate) async fn handle(call: &Call<'_>) -> Result<Response<Body>, ApiError> {
    call.term()?;
    let name = call.query("name");
    serve! { call;
        HOSTS => call.read(move |master, context| list(master, context, name.as_deref())).await?,
    }
}

fn list(master: &Master, context: Context<'_>, name: Option<&str>) -> Vec<ObservedHost> {
    let (cluster, silent) = (context.view.cluster, master.feed.silent.borrow().clone());
    let agents = cluster
        .agents
        .values()
        .filter(|it| name.is_none_or(|name| *it.description.hostname == *name));
    let mut hosts: Vec<_> = agents
        .map(|agent| ObservedHost {
            name: agent.description.hostname.to_string(),
            agent_id: cluster.agent_text(agent.id),
            record: master
                .feed
                .report(agent.id, |all| &all.host)
                .filter(|_| !silent.contains(&agent.id)),
        })
        .collect();
    hosts.sort_by(|a, b| a.name.cmp(&b.name));
    hosts
}
