//! Ids, roles, addresses, ingress routes, tokens and HTTP headers. Every parser receives the whole input.

#[allow(dead_code, unreachable_pub)]
#[path = "../../../../cli/client/src/client/address.rs"]
mod address;

use identity::token::Bearer;
use pki::{JoinToken, Peer, Role};
use platform_state::webhooks::Hosts;
use protocol::access::Credential;
use protocol::media::ContentType;
use protocol::recovery_term::RecoveryTerm;
use scheduler_core::model::{JobTask, Path, Uuid, operations};
use scheduler_core::template::Route;
use statemachine::framework::Tenant;

use crate::seeds::{self, Seeds};

pub(super) fn run(input: &[u8]) -> bool {
    let text = &*String::from_utf8_lossy(input);
    let (first, rest) = text.split_once('\n').unwrap_or((text, ""));
    // These accept almost any text, so their results would hide an invalid seed.
    let _ = (protocol::id::validate(text), protocol::role::validate(text));
    let _ = (protocol::address::canonical(text), protocol::files::disposition(text));
    let _ = protocol::jsonp::wrap(text, b"{}");
    let _ = text.parse::<address::Address>().map(|it| (it.host().len(), it.port()));
    let _ = protocol_server::http::query::pairs(text).count();
    let _ = protocol::redact::redacted(text.to_owned());
    let path = first.parse::<Path>().and_then(|group| group.join(rest));
    [
        path.map(|path| (path.dns_label(), path.task_prefix(), path.ancestors().count())).is_ok(),
        Uuid::parse(text).is_some(),
        JobTask::parse(text).map(JobTask::chronos_id).is_some(),
        scheduler_render::parse_instance(text).is_some(),
        text.parse::<Route>().is_ok(),
        text.parse::<libprocess::Pid>().is_ok(),
        protocol::address::split(text).is_some(),
        text.parse::<zookeeper::Url>().map(|url| url.to_string()).is_ok(),
        text.parse::<dns::Domain>().map(|domain| domain.to_string()).is_ok(),
        dns::parse_server(text).is_ok(),
        Hosts::default().changed(&[first.into()], &[]).and_then(|it| it.check_url(rest)).is_ok(),
        text.parse::<JoinToken>().is_ok(),
        Peer::parse(text).is_some(),
        Bearer::in_header(text).and_then(Result::ok).map(|it| it.sealed()).is_some(),
        text.parse::<operations::Id>().map(|it| it.to_string()).is_ok(),
        Tenant::of_owner(text).map(|it| it.owner()).is_some(),
        identity::session::join(first, rest.lines()).is_some(),
        Credential::from_header(text).is_some(),
        ContentType::from_header(text).is_some(),
        ContentType::accepted_by(Some(text)).is_some(),
        RecoveryTerm::parse(text).is_some(),
    ]
    .contains(&true)
}

pub(super) fn seeds() -> Seeds {
    let (id, secret) = ("0a".repeat(6), "0a".repeat(32));
    let bearer: Bearer = format!("mesolith_{id}_{secret}").parse().expect("a valid token");
    let (key, cookie) =
        (identity::session::key(&bearer), identity::session::cookie(&bearer, 1, true));
    let masters = vec!["a.example:5050".into()];
    let join = JoinToken { role: Role::Agent, masters, authority: secret.clone(), id, secret };
    seeds::inline(&[
        "/prod/web\n../db",
        "b88df893-b023-4ebd-84b9-e888ad800000",
        "prod_web.instance-b88df893-b023-4ebd-84b9-e888ad800000._app.1",
        "ct:1700000000000:0:backup:1.2",
        "shop.example.org/api/",
        "scheduler(1)@10.0.0.1:5050",
        "[::1]:5050",
        "zk://user:password@a.example:2181,[::1]/mesos/a",
        "Cluster.example.",
        "10.0.0.2:53",
        "*.a.example:8443\nhttps://b.a.example:8443/c?d=%20",
        "10.0.0.0/8\nhttp://10.0.0.1/",
        &join.reveal(),
        "agent node-1",
        &format!("Bearer {}", bearer.expose()),
        &format!("Bearer mesolith_task_{}", "0a".repeat(40)),
        "team/shop@5",
        "namespace:shop@1700000000000",
        &format!("{key}\n{cookie}"),
        "Basic YTpi",
        "application/json; charset=utf-8",
        "application/x-protobuf;q=0.5, */*;q=0",
        "cluster 7",
    ])
}
