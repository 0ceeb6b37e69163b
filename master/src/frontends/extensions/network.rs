//! `/api/network`: shows and configures the cluster network, and explains a failed connection.

use std::collections::BTreeMap;
use std::time::Duration;

use controllers::network::encryption::can_record_choice;
use http::Response;
use network::directory::Directory;
use network::explain::{Configuration, Explanation, HostOverview, Overview, ServiceOverview};
use network::links::Fault;
use network::model::{Finding, Probe, Status, Workload};
use platform_state::conditions::Code;
use platform_state::network::{Command, Settings};
use scheduler_api::Context;
use scheduler_api::permissions::is_administrator;
use scheduler_core::model::Path;
use statemachine::AgentId;

use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::call::{Call, serve};
use crate::frontends::http::{long_poll, route};
use crate::service::master::Master;
use crate::service::network::{links, results};
use crate::service::{host_reports, preflight};

/// How long the agents may take to test connections.
const PROBE_TIMEOUT: Duration = Duration::from_secs(7);
/// The maximum number of probes that run at a time.
const PROBES_MAX: usize = 64;
/// The maximum length of a name in a query.
const NAME_BYTES_MAX: usize = 300;

pub(crate) async fn handle(call: &Call<'_>) -> Result<Response<Body>, ApiError> {
    if call.is(&routes::NETWORK) {
        return long_poll::serve_json(call.master, call.parts, || show(call), Clone::clone).await;
    }
    call.term()?;
    serve! { call;
        CONFIGURE_NETWORK(settings) => configure(call, &settings).await?,
        EXPLAIN_CONNECTION => explain(call).await?,
    }
}

async fn show(call: &Call<'_>) -> Result<Overview, ApiError> {
    call.term()?;
    let is_brief = call.query("brief").is_some();
    call.read(move |master, context| overview(master, context, is_brief)).await
}

async fn configure(call: &Call<'_>, given: &Configuration) -> Result<(), ApiError> {
    preflight::check_network(call.master, configuration(call.master, given)?)
        .await
        .map_err(ApiError::Conflict)?;
    // The check can wait, and another change may have been committed meanwhile.
    call.commit(Command::Configure { settings: configuration(call.master, given)? }.into()).await
}

async fn explain(call: &Call<'_>) -> Result<Explanation, ApiError> {
    let query = call.parts.uri.query().unwrap_or_default().to_owned();
    let (mut explanation, directory, probes) =
        call.read(move |master, context| examine(master, context, &query)).await??;
    for (probe, findings) in run(call.master, probes).await? {
        explanation.conclude(&directory, &probe, findings.as_deref());
        // The responses to a probe are small, so only the other host's own test finds these.
        let is_on =
            |name: &str, address| directory.host_of(address).is_some_and(|it| it.name == name);
        for link in links::broken(call.master) {
            let is_return =
                is_on(&link.to, probe.from) && probe.to.iter().any(|it| is_on(&link.from, *it));
            if is_return && matches!(link.fault, Fault::LargePackets(_)) {
                explanation.push("tunnel", false, link.describe());
            }
        }
    }
    Ok(explanation)
}

/// Decodes what the agents receive.
fn directory(master: &Master) -> Directory {
    let (table, mut directory) =
        (master.feed.published.borrow().table.clone(), Directory::default());
    directory.update(&table);
    directory
}

fn may_view(context: Context<'_>, service: &Workload) -> bool {
    service.path.parse::<Path>().is_ok_and(|id| context.any_service(&id).is_ok())
}

pub(crate) fn overview(master: &Master, context: Context<'_>, is_brief: bool) -> Overview {
    let network = &context.state.platform.network;
    let is_encryption_on = network.settings.is_some_and(|it| it.is_encrypted);
    let tunnels = results::encryption(master, network);
    let mut overview = Overview {
        is_available: context.has_network(),
        is_default: context.is_network_default(),
        range: network.settings.map(|it| it.range),
        encryption: is_encryption_on && !tunnels.contains(&Some(false)),
        is_encryption_on: Some(is_encryption_on),
        unencrypted_hosts: tunnels.iter().filter(|it| **it != Some(true)).count(),
        ..Overview::default()
    };
    let Some(settings) = network.settings.filter(|_| !is_brief) else { return overview };
    let agents =
        context.view.cluster.agents.values().filter(|_| is_administrator(context.permissions));
    let findings = host_reports::findings(master, context.state, context.view);
    overview.hosts.extend(agents.map(|agent| {
        let status = results::status(master, agent.id);
        let has_feed = agent.connection.is_connected() && master.feed.has_subscribed(agent.id);
        let is_blocked = status
            .as_ref()
            .is_some_and(|it| it.range == Some(settings.range) && it.error.is_some());
        let (host, name) = (network.hosts.get(&agent.id), &*agent.description.hostname);
        let mut problems =
            findings.causes(&[Code::NETWORK_FAILING, Code::LINK_FAILING, Code::NODE_CLONED], name);
        if status.is_none() {
            problems.insert(0, "the agent is disconnected, or is an Apache Mesos agent".into());
        }
        HostOverview {
            name: name.to_owned(),
            address: host.map(|it| it.address),
            subnet: host.map(|it| it.subnet),
            is_silent: status.is_none(),
            is_current: status
                .as_ref()
                .is_some_and(|it| results::is_current(master, agent.id, it, settings)),
            is_expected: has_feed && !is_blocked,
            mtu: status.and_then(|status| status.mtu),
            problems,
        }
    }));
    let (directory, statuses) = (directory(master), master.feed.reports(|all| &all.network));
    let services = directory
        .workloads
        .iter()
        .filter(|(key, it)| key.starts_with('/') && may_view(context, it));
    overview.services.extend(services.map(|(_, it)| service_overview(it, &statuses)));
    overview
}

fn service_overview(service: &Workload, statuses: &[(AgentId, Status)]) -> ServiceOverview {
    let published = service.published.iter().map(|it| {
        let address = if it.is_loopback { "127.0.0.1:" } else { "" };
        format!("{address}{}:{}/{}", it.port.number, it.target, it.port.protocol())
    });
    let blocked = service.published.iter().filter_map(|published| {
        let count = statuses.iter().filter(|(_, it)| it.blocked.contains(&published.port)).count();
        (count > 0)
            .then(|| format!("{}: in use on {count} of {} hosts", published.port, statuses.len()))
    });
    ServiceOverview {
        id: service.path.clone(),
        address: service.address,
        endpoints: service.endpoints().collect(),
        published: published.collect(),
        blocked: blocked.collect(),
    }
}

fn configuration(master: &Master, given: &Configuration) -> Result<Settings, ApiError> {
    let Configuration { range, subnet_prefix, encryption, mtu } = *given;
    let current =
        master.committed.machines().scheduler.platform.network.settings.unwrap_or_default();
    let range = range.unwrap_or(current.range);
    let default_prefix = if range == current.range {
        current.subnet_prefix
    } else {
        Settings::default_prefix(range)
    };
    let subnet_prefix = subnet_prefix.unwrap_or(default_prefix);
    if (range, subnet_prefix) != (current.range, current.subnet_prefix)
        && let Some(user) = directory(master).workloads.values().find(|it| !it.instances.is_empty())
    {
        return Err(ApiError::Conflict(format!(
            "The containers of {} would lose their addresses; stop all workloads on the network first",
            user.path
        )));
    }
    let is_encrypted = encryption.unwrap_or(current.is_encrypted);
    let can_record = can_record_choice(&master.committed.state());
    let allows_plaintext =
        encryption.map_or(current.allows_plaintext, |is_on| !is_on && can_record);
    let mtu = mtu.or(current.mtu).filter(|it| *it != 0);
    Ok(Settings { range, subnet_prefix, is_encrypted, allows_plaintext, mtu })
}

/// Checks everything that the masters know, and returns the probes for the rest.
fn examine(
    master: &Master,
    context: Context<'_>,
    query: &str,
) -> Result<(Explanation, Directory, Vec<Probe>), ApiError> {
    let parameter = |name: &str| {
        let value =
            route::parameter(query, name).filter(|it| (1..=NAME_BYTES_MAX).contains(&it.len()));
        value.ok_or_else(|| {
            ApiError::BadRequest(format!(
                "The parameter '{name}' must have 1 to {NAME_BYTES_MAX} bytes"
            ))
        })
    };
    let (from, to) = (parameter("from")?, parameter("to")?);
    let invalid = || ApiError::BadRequest("The port must be a number from 1 to 65535".into());
    let target = match to.split_once(':') {
        Some((_, port)) if port.ends_with("/udp") => {
            let cause = "UDP ports cannot be tested; omit the port to check everything else";
            return Err(ApiError::BadRequest(cause.into()));
        }
        Some((name, port)) => {
            let port = port.trim_end_matches("/tcp");
            (name, Some(port.parse::<u16>().ok().filter(|it| *it != 0).ok_or_else(invalid)?))
        }
        None => (&to[..], None),
    };
    let key = match from.parse::<Path>().ok().filter(|id| context.any_service(id).is_ok()) {
        Some(id) => id.to_string(),
        None if context.job(&from).is_ok() => format!("job:{from}"),
        None => return Err(ApiError::Unknown(format!("No service or job is named '{from}'"))),
    };
    let (directory, mut explanation) = (directory(master), Explanation::default());
    let probes = if let Some(client) = directory.workloads.get(&key) {
        explanation.examine(&directory, client, target, &|it| may_view(context, it))
    } else {
        let detail =
            format!("{from} is not on the cluster network; define it with `--network cluster`");
        explanation.push("client", false, detail);
        Vec::new()
    };
    Ok((explanation, directory, probes))
}

/// The probes of one request. Dropping them takes them out of the feed.
struct Running<'a>(&'a Master, BTreeMap<String, Probe>);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.feed.probes.send_modify(|all| all.retain(|id, _| !self.1.contains_key(id)));
    }
}

/// Asks the agents to run probes, and returns the findings that arrive in time.
async fn run(
    master: &Master,
    probes: Vec<Probe>,
) -> Result<Vec<(Probe, Option<Vec<Finding>>)>, ApiError> {
    if master.feed.probes.borrow().len() + probes.len() > PROBES_MAX {
        return Err(ApiError::TooMany(
            PROBE_TIMEOUT,
            "Too many connections are being tested".into(),
        ));
    }
    let running = Running(
        master,
        probes.into_iter().map(|it| (uuid::Uuid::new_v4().to_string(), it)).collect(),
    );
    let (mut reported, mut found) = (
        master.feed.reported(|all| all.findings.is_some()),
        BTreeMap::<String, Vec<Finding>>::new(),
    );
    master.feed.probes.send_modify(|all| all.extend(running.1.clone()));
    let collect = async {
        while found.len() < running.1.len() && reported.changed().await.is_ok() {
            let reports = master.feed.reports(|all| &all.findings);
            let own = reports
                .into_iter()
                .flat_map(|(_, it)| it)
                .filter(|(id, _)| running.1.contains_key(id));
            found.extend(own.filter_map(|(id, findings)| Some((id, findings?))));
        }
    };
    // A missing result is itself a finding.
    let _ = tokio::time::timeout(PROBE_TIMEOUT, collect).await;
    let mut results: Vec<_> =
        running.1.iter().map(|(id, probe)| (probe.clone(), found.remove(id))).collect();
    results.sort_by_key(|(probe, _)| probe.from);
    Ok(results)
}
