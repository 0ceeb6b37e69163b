//! The legacy feed. Each message is a `BytesValue` with JSON, orders are keys of the table, and reports have topics.

use std::collections::BTreeMap;

use bytes::Bytes;
use network::feed::{Change, Json, Table};
use prost::Message;
use serde::{Deserialize, Serialize};

use super::{json, parse};
use crate::message::{DecodeError, Update};
use crate::reports::{Reports, fits};

pub(crate) const PATH: &str = "/mesolith.agents.Feed/Watch";

const VOLUME_ORDERS_KEY: &str = "volume-orders";
const PROBE_PREFIX: &str = "network/probes/";

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct TableChange {
    index: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    snapshot_for: Option<String>,
    set: BTreeMap<String, Json>,
    removed: Vec<String>,
}

pub(crate) fn encode_update(update: Update) -> Vec<u8> {
    let Change { index, snapshot_for, mut set, mut removed, started_probes, ended_probes } =
        update.change;
    let mut orders = update.volume_orders;
    // Such an agent would copy the empty volume that stands for a host path, and report success.
    if let Some(all) = &mut orders {
        all.retain(|_, order| order.volumes_mut().iter().all(|it| it.host_path.is_none()));
    }
    let orders = orders.as_ref().and_then(Json::of);
    set.extend(orders.map(|orders| (VOLUME_ORDERS_KEY.to_owned(), orders)));
    set.extend(
        started_probes
            .iter()
            .filter_map(|(id, probe)| Some((format!("{PROBE_PREFIX}{id}"), Json::of(probe)?))),
    );
    removed.extend(ended_probes.iter().map(|id| format!("{PROBE_PREFIX}{id}")));
    json(&TableChange { index, snapshot_for, set, removed }).encode_to_vec()
}

pub(crate) fn decode_update(message: Bytes) -> Result<Update, DecodeError> {
    let TableChange { index, snapshot_for, mut set, removed } =
        parse(&Bytes::decode(message)?).ok_or(DecodeError::Content)?;
    let volume_orders = set.remove(VOLUME_ORDERS_KEY).and_then(|orders| orders.decode());
    let mut change = Change { index, snapshot_for, ..Change::default() };
    for (key, value) in set {
        match key.strip_prefix(PROBE_PREFIX) {
            Some(id) => {
                change.started_probes.extend(value.decode().map(|probe| (id.to_owned(), probe)));
            }
            None => drop(change.set.insert(key, value)),
        }
    }
    for key in removed {
        match key.strip_prefix(PROBE_PREFIX) {
            Some(id) => change.ended_probes.push(id.to_owned()),
            None => change.removed.push(key),
        }
    }
    Ok(Update { change, volume_orders, lease_orders: None })
}

/// Removes the orders from a table that an older agent has stored. Returns whether it had any.
pub(crate) fn remove_orders(table: &mut Table) -> bool {
    let keys: Vec<_> =
        table.keys(VOLUME_ORDERS_KEY).chain(table.keys(PROBE_PREFIX)).map(str::to_owned).collect();
    for key in &keys {
        table.remove(key);
    }
    !keys.is_empty()
}

macro_rules! topics {
    ($($kind:ident: $topic:literal,)*) => {
        pub(crate) fn encode_reports(reports: &Reports) -> Vec<u8> {
            let mut topics = BTreeMap::<&str, Json>::new();
            $(topics.extend(reports.$kind.as_ref().and_then(Json::of).map(|report| ($topic, report)));)*
            topics.retain(|topic, report| fits(topic, report.text().len()));
            json(&topics).encode_to_vec()
        }

        pub(crate) fn decode_reports(message: Bytes) -> Result<Reports, DecodeError> {
            let topics: BTreeMap<String, Json> = parse(&Bytes::decode(message)?).ok_or(DecodeError::Content)?;
            let mut reports = Reports::default();
            $(reports.$kind = topics.get($topic).and_then(Json::decode);)*
            Ok(reports)
        }
    };
}

topics! {
    network: "network",
    findings: "network-findings",
    links: "links",
    ingress: "ingress",
    volumes: "volumes",
    memory: "memory-usage",
    disk: "disk-usage",
    log_shipping: "log-shipping",
}
