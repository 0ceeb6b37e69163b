//! Publishes the receiver of logs to the agents, and collects their problems with it.

use http::{HeaderName, HeaderValue};
use network::feed::Table;
use platform_state::State;
use platform_state::secrets::context;
use task_logs::api::{Header, Receiver, SHIPPING_KEY, Shipping};

use super::feed_source::Source;
use super::master::Master;
use crate::quorum::replica::Machines;

const HEADERS_MAX: usize = 20;
/// The headers that agents set themselves.
const RESERVED_HEADERS: [&str; 6] = [
    "connection",
    "content-encoding",
    "content-length",
    "content-type",
    "host",
    "transfer-encoding",
];

#[derive(Debug, Default)]
pub(crate) struct ShippingSource {
    is_published: bool,
}

impl Source for ShippingSource {
    fn is_used(&self, machines: &Machines) -> bool {
        self.is_published || machines.scheduler.platform.logs.url.is_some()
    }

    fn update(&mut self, master: &Master, machines: &Machines, table: &mut Table) {
        let setting = &machines.scheduler.platform.logs;
        self.is_published = setting.url.is_some();
        // Without the headers, agents pause, and later resume at their saved positions.
        let headers = headers(master, &machines.scheduler.platform);
        // The receiver belongs to the original of a rehearsal.
        let url =
            setting.url.as_deref().filter(|_| !machines.scheduler.platform.backups.is_rehearsal());
        let (Some(url), Some(since), Ok(headers)) = (url, setting.since, headers) else {
            table.remove(SHIPPING_KEY);
            return;
        };
        let own =
            machines.scheduler.framework.and_then(|id| machines.cluster.state.frameworks.get(&id));
        let framework = own.map_or_default(|own| own.wire_id.to_string());
        table.set(
            SHIPPING_KEY,
            &Receiver { url: url.to_owned(), since: since.0 * 1000, framework, headers },
        );
    }
}

/// Returns the headers for the current receiver.
pub(crate) fn headers(master: &Master, platform: &State) -> Result<Vec<Header>, String> {
    let name = platform.logs.headers_secret.as_deref();
    name.map_or(Ok(Vec::new()), |name| headers_in(master, platform, name))
}

/// Reads the headers in the current value of a secret. The error quotes nothing of that value.
pub(crate) fn headers_in(
    master: &Master,
    platform: &State,
    name: &str,
) -> Result<Vec<Header>, String> {
    let read = || {
        let sealed = platform
            .secrets
            .secrets
            .get(name)
            .and_then(|secret| secret.values.get(&secret.current));
        let sealed = sealed.ok_or("it does not exist; create it with `mesolith secret set`")?;
        let value =
            master.keyring.open(&context(name), sealed).map_err(|error| error.to_string())?;
        parse_headers(&protocol::text_file::decode(&value).map_err(|error| error.to_string())?)
    };
    read().map_err(|cause| format!("cannot read headers from the secret '{name:.200}': {cause}"))
}

fn parse_headers(text: &str) -> Result<Vec<Header>, String> {
    let parse = |line: &str| {
        let (name, value) = line.split_once(':')?;
        let (name, value) = (HeaderName::try_from(name).ok()?, value.trim());
        HeaderValue::try_from(value).ok().filter(|value| !value.is_empty())?;
        Some(Header { name: name.to_string(), value: value.to_owned() })
    };
    let lines = (1..).zip(text.lines().map(str::trim));
    let mut headers = Vec::new();
    for (number, line) in lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
        let header =
            parse(line).ok_or_else(|| format!("line {number} is not of the form NAME: VALUE"))?;
        if RESERVED_HEADERS.contains(&header.name.as_str()) {
            return Err(format!("agents set the header of line {number} themselves; remove it"));
        }
        headers.push(header);
    }
    if !(1..=HEADERS_MAX).contains(&headers.len()) {
        return Err(format!("expected from 1 to {HEADERS_MAX} lines of NAME: VALUE"));
    }
    Ok(headers)
}

/// Returns the setting with the agents' reports, which only the leader has.
pub(crate) fn status(master: &Master) -> Shipping {
    let machines = master.committed.machines();
    let url = machines.scheduler.platform.logs.url.as_deref().map(str::to_owned);
    let headers_secret =
        machines.scheduler.platform.logs.headers_secret.as_deref().map(str::to_owned);
    let unusable = headers(master, &machines.scheduler.platform).err();
    let agents = machines.cluster.state.agents.values();
    let problems =
        agents.filter(|it| url.is_some() && it.unreachable_since.is_none()).filter_map(|agent| {
            let problem =
                unusable.clone().or_else(|| master.feed.report(agent.id, |all| &all.log_shipping));
            let problem = problem.unwrap_or_else(|| {
                "no report; the agent is disconnected, or an agent of Apache Mesos".into()
            });
            (!problem.is_empty()).then(|| (agent.description.hostname.to_string(), problem))
        });
    Shipping { problems: problems.collect(), url, headers_secret }
}
