//! Publishes the receiver of logs to the agents, and collects their problems with it.

use network::feed::Table;
use task_logs::api::{Receiver, SHIPPING_KEY, Shipping};

use super::feed_source::Source;
use super::master::Master;
use crate::quorum::replica::Machines;

#[derive(Debug, Default)]
pub(crate) struct ShippingSource {
    is_published: bool,
}

impl Source for ShippingSource {
    fn is_used(&self, machines: &Machines) -> bool {
        self.is_published || machines.scheduler.platform.logs.url.is_some()
    }

    fn update(&mut self, _: &Master, machines: &Machines, table: &mut Table) {
        let setting = &machines.scheduler.platform.logs;
        self.is_published = setting.url.is_some();
        let Some((url, since)) = setting.url.as_deref().zip(setting.since) else {
            table.remove(SHIPPING_KEY);
            return;
        };
        let own =
            machines.scheduler.framework.and_then(|id| machines.cluster.state.frameworks.get(&id));
        let framework = own.map(|own| own.wire_id.to_string()).unwrap_or_default();
        table
            .set(SHIPPING_KEY, &Receiver { url: url.to_owned(), since: since.0 * 1000, framework });
    }
}

/// Returns the setting with the agents' reports, which only the leader has.
pub(crate) fn status(master: &Master) -> Shipping {
    let machines = master.committed.machines();
    let url = machines.scheduler.platform.logs.url.as_deref().map(str::to_owned);
    let agents = machines.cluster.state.agents.values();
    let problems =
        agents.filter(|it| url.is_some() && it.unreachable_since.is_none()).filter_map(|agent| {
            let problem = master.feed.report(agent.id, |all| &all.log_shipping);
            let problem = problem.unwrap_or_else(|| {
                "no report; the agent is disconnected, or of an earlier release".into()
            });
            (!problem.is_empty()).then(|| (agent.description.hostname.to_string(), problem))
        });
    Shipping { problems: problems.collect(), url }
}
