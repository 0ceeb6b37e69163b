//! Serves the HTTP API of Mesos-DNS under `/v1`. Every master responds from its own zone, as it does to DNS queries.

use std::sync::Arc;

use http::request::Parts;
use http::{Method, Response};
use protocol::access::Action;
use serde_json::{Value, json};

use crate::frontends::http::body::{self, ApiError, Body};
use crate::frontends::http::{caller, read, route};
use crate::service::builtin;
use crate::service::master::Master;
use crate::service::names::NameQuery;

pub(crate) async fn handle(
    master: &Arc<Master>,
    parts: &Parts,
) -> Result<Response<Body>, ApiError> {
    if parts.method != Method::GET && parts.method != Method::HEAD {
        return Err(ApiError::MethodNotAllowed("GET", parts.method.to_string()));
    }
    let Some(names) = master.names.clone() else {
        return Err(ApiError::Unknown("The API of Mesos-DNS requires --dns-port".into()));
    };
    let (path, permissions) = (route::decode(parts.uri.path()), caller::permissions(master, parts));
    let segments = path.trim_end_matches('/').split('/').skip_while(|it| *it != "v1");
    let query = match segments.skip(1).collect::<Vec<_>>()[..] {
        ["hosts", name] => NameQuery::Hosts(name.to_owned()),
        ["services", name] => NameQuery::Services(name.to_owned()),
        ["enumerate"] => NameQuery::Enumerate,
        ["axfr"] => NameQuery::Transfer,
        ["hosts", _, "ports"] => {
            let message = "As in Mesos-DNS, this is not implemented; use /v1/services";
            return Err(ApiError::NotImplemented(message.into()));
        }
        ["version"] => {
            let version =
                json!({"Service": "Mesos-DNS", "Version": env!("CARGO_PKG_VERSION"), "URL": ""});
            return Ok(body::json(version.to_string()));
        }
        ["config"] => {
            permissions.check(Action::ViewFlags, None).map_err(ApiError::Forbidden)?;
            return Ok(body::json(config(master).to_string()));
        }
        _ => return Err(ApiError::NotFound),
    };
    let rendered = builtin::read(master, move |_, _| {
        names.read(&query, &permissions).map(|(document, index)| (document.to_string(), index))
    });
    let Some((text, index)) = rendered.await.flatten() else {
        return Err(ApiError::Unavailable("This master has not caught up with a leader".into()));
    };
    let mut response = body::json(text);
    read::mark(&mut response, index);
    Ok(response)
}

/// Renders the flags under the names of the corresponding settings of Mesos-DNS.
fn config(master: &Master) -> Value {
    let (flags, config) = (&master.config.dns, &master.config);
    let masters: Vec<_> =
        master.journal.status().members.into_iter().map(|it| it.address).collect();
    let forwards = !flags.dns_resolvers.is_empty();
    json!({
        "Domain": flags.dns_domain.to_string(),
        "Port": flags.dns_port,
        "HttpPort": config.port,
        "Listener": config.ip(),
        "HTTPListener": config.ip(),
        "TTL": flags.dns_ttl.as_secs(),
        "RefreshSeconds": 1,
        "Masters": masters,
        "Resolvers": flags.dns_resolvers,
        "IPSources": flags.dns_ip_sources,
        "ExternalOn": forwards,
        "RecurseOn": forwards,
        "DnsOn": true,
        "HttpOn": true,
        "EnumerationOn": true,
    })
}
