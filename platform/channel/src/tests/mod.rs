//! Tests that the channel delivers what was sent, on seeded messages.

mod generate;
mod growth;
mod samples;
mod storage;

use bytes::Bytes;
use network::feed::View;
use prost::Message;
use protocol::agents::{ExecutorMessage, FrameworkMessage, ToAgent, from_agent, to_agent};

use self::generate::Generator;
use crate::reports::REPORT_BYTES_MAX;
use crate::{Feed, FromLeader, Reports, ToLeader, Update, codec};

fn cases(seeds: u64) -> impl Iterator<Item = Generator> {
    (0..seeds).map(Generator::new)
}

fn deliver(update: Update) -> Update {
    codec::decode_update(codec::encode_update(update).into()).expect("valid").expect("known")
}

#[test]
fn orders_and_notices_arrive_unchanged() {
    for mut any in cases(500) {
        let (order, notice) = (any.order(), ToLeader::Notice(any.notice()));
        let received = codec::decode_from_leader(codec::encode_order(order.clone()).into());
        assert_eq!(received.expect("valid"), FromLeader::Order(order));
        let received = codec::decode_to_leader(codec::encode_to_leader(notice.clone()).into());
        assert_eq!(received.expect("valid"), notice);
    }
}

#[test]
fn a_feed_keeps_both_ends_equal_across_reconnections() {
    for mut any in cases(50) {
        let (agent, mut sent, mut orders) = (Feed::default(), None::<View>, None);
        let (mut reports, mut received) = (Reports::default(), Reports::default());
        for _ in 0..10 {
            if any.below(4) == 0 {
                (sent, received) = (None, Reports::default());
            }
            let (view, volume_orders) =
                (any.view(), any.maybe(|any| any.map(Generator::volume_order)));
            orders = volume_orders.clone().or(orders);
            agent.receive(deliver(Update {
                change: view.change_since(sent.as_ref()),
                volume_orders,
                lease_orders: None,
            }));
            assert_eq!(*agent.subscribe().borrow(), view);
            assert_eq!(*agent.volume_orders().borrow(), orders);
            sent = Some(view);

            reports.merge(any.reports());
            let message = codec::encode_reports(reports.changed_since(&received));
            received.merge(codec::decode_reports(message.into()).expect("valid"));
            assert_eq!(received, reports);
        }
    }
}

#[test]
fn the_messages_of_agents_proto_arrive_unchanged() {
    let (framework_id, executor_id) = (String::from("f"), String::from("e"));
    let message = FrameworkMessage {
        framework_id: framework_id.clone(),
        executor_id: executor_id.clone(),
        data: vec![7; 300].into(),
    };
    let base = to_agent::Message::FrameworkMessage(message);
    let encoded = codec::wrap_directive(&ToAgent { message: Some(base.clone()) }.encode_to_vec());
    assert_eq!(codec::decode_from_leader(encoded.into()).expect("valid"), FromLeader::Base(base));
    let message = ExecutorMessage { framework_id, executor_id, data: "hello".into() };
    let sent = ToLeader::Base(from_agent::Message::ExecutorMessage(message));
    let encoded = codec::encode_to_leader(sent.clone());
    assert_eq!(codec::decode_to_leader(encoded.into()).expect("valid"), sent);
}

#[test]
fn only_an_oversized_report_is_dropped() {
    let others = Reports { disk: Some(task_usage::Report::new()), ..Reports::default() };
    let all = Reports { log_shipping: Some("x".repeat(REPORT_BYTES_MAX)), ..others.clone() };
    assert_eq!(codec::decode_reports(codec::encode_reports(all).into()).expect("valid"), others);
}

#[test]
fn a_truncated_message_is_an_error_and_a_corrupt_one_causes_no_panic() {
    type Accepts = fn(Bytes) -> bool;
    for mut any in cases(300) {
        let update = Update {
            change: any.view().change_since(None),
            volume_orders: Some(any.map(Generator::volume_order)),
            lease_orders: Some(any.map(Generator::lease_order)),
        };
        let reports = Reports { log_shipping: Some(String::new()), ..any.reports() };
        let messages: [(Vec<u8>, Accepts); 4] = [
            (codec::encode_order(any.order()), |bytes| codec::decode_from_leader(bytes).is_ok()),
            (codec::encode_to_leader(ToLeader::Notice(any.notice())), |bytes| {
                codec::decode_to_leader(bytes).is_ok()
            }),
            (codec::encode_update(update), |bytes| codec::decode_update(bytes).is_ok()),
            (codec::encode_reports(reports), |bytes| codec::decode_reports(bytes).is_ok()),
        ];
        for (mut message, accepts) in messages {
            assert!(!accepts(Bytes::copy_from_slice(&message[..message.len() - 1])));
            let position = any.below(message.len());
            message[position] ^= 1 << any.below(8);
            accepts(message.into());
        }
    }
}

#[test]
fn the_measurements_of_services_arrive_unchanged() {
    use task_usage::load::{Load, Use};
    let used = |name: &str| [(name.to_owned(), Use { millicpus: 250, memory_mb: 600 })].into();
    let reports = Reports {
        load: Some(Load { instances: used("web.instance-1") }),
        excesses: Some(used("/web")),
        memory_shortage: Some(String::new()),
        disk_shortage: Some("other files".into()),
        ..Reports::default()
    };
    let received = codec::decode_reports(codec::encode_reports(reports.clone()).into());
    assert_eq!(received.expect("valid"), reports);
}

#[test]
fn kept_copies_and_their_orders_arrive_unchanged() {
    use backup::orders::{Order, Volume};
    let copy = backup::kept::Reported {
        volume: "db".into(),
        role: Some("shop".into()),
        arrival: None,
        is_intact: true,
        is_destroyed: true,
        overwritten: Some("a/b".into()),
        kept_ms: 1,
        expires_ms: Some(2),
        bytes: Some(0),
    };
    let reports = Reports { kept: Some([("a".into(), copy)].into()), ..Reports::default() };
    let received = codec::decode_reports(codec::encode_reports(reports.clone()).into());
    assert_eq!(received.expect("valid"), reports);
    let volumes =
        vec![(Volume { role: "shop".into(), id: "db".into(), host_path: None }, "a".into())];
    let orders = [
        ("1".to_owned(), Order::Reinstate { arrival: "1-2".into(), volumes }),
        ("2".to_owned(), Order::Discard { copy: "a".into() }),
    ];
    let volume_orders = Some(orders.into());
    let update = Update { volume_orders, ..Update::default() };
    let received = codec::decode_update(codec::encode_update(update.clone()).into());
    assert_eq!(received.expect("valid"), Some(update));
}

#[test]
fn the_record_of_the_host_and_its_tunnel_arrive_unchanged() {
    for mut any in (0..100).map(Generator::new) {
        let tunnel = any.maybe(Generator::tunnel);
        let reports = Reports {
            host: Some(any.host()),
            network: Some(network::model::Status {
                tunnel,
                encrypted_links: vec![[192, 0, 2, 1].into()],
                ..network::model::Status::default()
            }),
            links: Some(network::links::Report { tunnel, ..network::links::Report::default() }),
            ..Reports::default()
        };
        let encoded = codec::encode_reports(reports.clone());
        assert_eq!(codec::decode_reports(encoded.into()).expect("valid"), reports);
    }
}
