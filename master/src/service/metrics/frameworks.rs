//! Per-framework metrics. Offer and task counts are replicated; call and event counts are per
//! process.

use std::fmt::Write;

use protocol_server::metrics::{Kind, Labelled, Metrics};
use statemachine::framework::Framework;
use statemachine::{State, TaskState};

use super::cluster::short;
use crate::telemetry::counters::Counters;
use crate::views::count_by_state;
use crate::wire::convert::framework;

/// Adds the metrics of all frameworks that are not completed.
pub(super) fn add(metrics: &mut Metrics, state: &State, counters: &Counters) {
    for framework in state.frameworks.values() {
        let name = encode(&framework::write(framework).name);
        let mut add = |kind: Kind, after: &str, value: f64| {
            let labels = [("framework", &*name), ("framework_id", &framework.wire_id)];
            let name = Labelled { before: "master/frameworks", labels: &labels, after };
            metrics.labelled(kind, name, value);
        };
        for (after, value) in counters.of_framework(framework.id) {
            add(Kind::Counter, &after, value);
        }
        add_state(state, framework, &mut add);
    }
}

fn add_state(state: &State, framework: &Framework, add: &mut impl FnMut(Kind, &str, f64)) {
    let subscribed = framework.connection.is_connected();
    add(Kind::Gauge, "subscribed", f64::from(u8::from(subscribed)));
    let counts = &framework.counts;
    add(Kind::Counter, "offers/sent", counts.offers_sent as f64);
    add(Kind::Counter, "offers/accepted", counts.offers_accepted as f64);
    add(Kind::Counter, "offers/declined", counts.offers_declined as f64);
    add(Kind::Counter, "offers/rescinded", counts.offers_rescinded as f64);
    let live = count_by_state(state.tasks_of(framework.id));
    for of in TaskState::ALL {
        if of.is_terminal() {
            let ended = counts.tasks_ended.get(&of).copied().unwrap_or(0);
            add(Kind::Counter, &format!("tasks/terminal/task_{}", short(of)), ended as f64);
        } else {
            let active = live[of as usize];
            add(Kind::Gauge, &format!("tasks/active/task_{}", short(of)), active as f64);
        }
    }
    for role in framework.description.roles.iter() {
        let suppressed = framework.suppressed.contains(role);
        let after = format!("roles/{}/suppressed", &**role);
        add(Kind::Gauge, &after, f64::from(u8::from(suppressed)));
    }
}

/// Percent-encodes a name as one path segment, as libprocess does.
fn encode(name: &str) -> String {
    let mut encoded = String::with_capacity(name.len());
    for byte in name.bytes() {
        let is_plain = byte.is_ascii_graphic() && !br#"$&+,/:;=?@"<>#%{}|\^~[]`"#.contains(&byte);
        if is_plain {
            encoded.push(char::from(byte));
        } else {
            // writing to a String cannot fail
            let _ = write!(encoded, "%{byte:02X}");
        }
    }
    encoded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_encoded_as_one_path_segment() {
        for (name, expected) in [
            ("marathon-1.5_x", "marathon-1.5_x"),
            ("a b/c", "a%20b%2Fc"),
            ("é%", "%C3%A9%25"),
            ("", ""),
        ] {
            assert_eq!(encode(name), expected);
        }
    }
}
