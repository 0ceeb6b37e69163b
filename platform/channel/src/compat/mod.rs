//! The forms of releases up to 0.4.0.

use std::collections::BTreeMap;

use network::feed::Json;

use crate::Reports;

/// Decodes a JSON object of topics.
pub fn decode_reports(message: &[u8]) -> Option<Reports> {
    let topics: BTreeMap<String, Json> = serde_json::from_slice(message).ok()?;
    Some(Reports {
        network: topics.get("network").and_then(Json::decode),
        findings: topics.get("network-findings").and_then(Json::decode),
        links: topics.get("links").and_then(Json::decode),
        ingress: topics.get("ingress").and_then(Json::decode),
        volumes: topics.get("volumes").and_then(Json::decode),
        memory: topics.get("memory-usage").and_then(Json::decode),
        disk: topics.get("disk-usage").and_then(Json::decode),
        log_shipping: topics.get("log-shipping").and_then(Json::decode),
    })
}
