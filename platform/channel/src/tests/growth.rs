//! Tests that the messages of a later release are skipped, and nothing else with them.

use network::links::Fault;
use network::model::Finding;
use task_orders::Order;

use super::generate::Generator;
use crate::{FromLeader, ToLeader, Update, codec};

/// A field number that no message has.
const LATER: u32 = 999;

/// Encodes `content` inside the fields with these numbers, outermost first.
fn nested(path: &[u32], content: &[u8]) -> Vec<u8> {
    path.iter().rev().fold(content.to_vec(), |inner, number| {
        let mut outer = Vec::new();
        prost::encoding::bytes::encode(*number, &inner, &mut outer);
        outer
    })
}

/// Encodes the entry `later` of the map at `path`.
fn entry(path: &[u32], value: &[u8]) -> Vec<u8> {
    nested(path, &[nested(&[1], b"later"), nested(&[2], value)].concat())
}

#[test]
fn an_unknown_kind_of_message_is_no_error() {
    let common = [&[LATER][..], &[1, LATER], &[2, LATER]];
    // The further paths lead into a replica's order, an inquiry and an observation.
    for path in common.into_iter().chain([&[2, 4, 1, LATER][..], &[2, 5, 3, LATER]]) {
        let message = nested(path, b"x").into();
        assert_eq!(codec::decode_from_leader(message).expect("valid"), FromLeader::Unknown);
    }
    for path in common.into_iter().chain([&[2, 4, 3, LATER][..]]) {
        let message = nested(path, b"x").into();
        assert_eq!(codec::decode_to_leader(message).expect("valid"), ToLeader::Unknown);
    }
    assert_eq!(codec::decode_update(nested(&[LATER], b"x").into()).expect("valid"), None);
}

#[test]
fn unknown_fields_orders_and_reports_leave_the_known_ones() {
    let later = nested(&[LATER], b"x");
    for mut any in (0..100).map(Generator::new) {
        let order = any.order();
        let message = [codec::encode_order(order.clone()), nested(&[2], &later)].concat();
        assert_eq!(
            codec::decode_from_leader(message.into()).expect("valid"),
            FromLeader::Order(order)
        );

        let update = Update {
            change: any.view().change_since(None),
            volume_orders: Some(any.map(Generator::volume_order)),
            lease_orders: Some(any.map(Generator::lease_order)),
        };
        let message =
            [codec::encode_update(update.clone()), entry(&[2, 1], &later), later.clone()].concat();
        assert_eq!(codec::decode_update(message.into()).expect("valid"), Some(update));

        let mut reports = any.reports();
        reports.volumes.get_or_insert_default();
        reports.leases = Some(any.lease_report());
        let message =
            [codec::encode_reports(reports.clone()), entry(&[5, 1], &later), later.clone()]
                .concat();
        assert_eq!(codec::decode_reports(message.into()).expect("valid"), reports);
    }
}

#[test]
fn an_unknown_case_in_a_list_has_a_safe_meaning() {
    let received = codec::decode_from_leader(nested(&[2, 1, 2, 4, LATER], b"").into());
    let Ok(FromLeader::Order(Order::AssignSlots { assignments, .. })) = received else {
        panic!("{received:?}")
    };
    assert_eq!(assignments[0].next, task_slots::Next::Close);

    let is_complete = vec![8, 1];
    let findings = [is_complete, nested(&[2, LATER], b""), nested(&[2, 1], b"")].concat();
    let faults = [nested(&[1, LATER], b""), nested(&[1, 1], b"")].concat();
    let message = [entry(&[2, 1], &findings), entry(&[3, 3], &faults)].concat();
    let reports = codec::decode_reports(message.into()).expect("valid");
    let findings = reports.findings.expect("a report");
    assert!(matches!(findings["later"].as_deref(), Some([Finding::Failed(_), Finding::Reachable])));
    assert_eq!(reports.links.expect("a report").broken["later"], [Fault::Tunnel(0)]);
}
