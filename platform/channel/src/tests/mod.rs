//! Tests that both dialects deliver what was sent, on seeded messages.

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
use crate::{Dialect, Feed, FromLeader, Reports, ToLeader, Update};

const DIALECTS: [Dialect; 2] = [Dialect::Typed, Dialect::Legacy];

fn cases(seeds: u64) -> impl Iterator<Item = (Dialect, Generator)> {
    (0..seeds).flat_map(|seed| DIALECTS.map(|dialect| (dialect, Generator::new(seed))))
}

fn deliver(dialect: Dialect, update: Update) -> Update {
    dialect.decode_update(dialect.encode_update(update).into()).expect("valid").expect("known")
}

#[test]
fn orders_and_notices_arrive_unchanged() {
    for (dialect, mut any) in cases(500) {
        let (order, notice) = (any.order(), ToLeader::Notice(any.notice()));
        let received = dialect.decode_from_leader(dialect.encode_order(order.clone()).into());
        assert_eq!(received.expect("valid"), FromLeader::Order(order), "{dialect:?}");
        let received = dialect.decode_to_leader(dialect.encode_to_leader(notice.clone()).into());
        assert_eq!(received.expect("valid"), notice, "{dialect:?}");
    }
}

#[test]
fn a_feed_keeps_both_ends_equal_across_reconnections() {
    for (mut dialect, mut any) in cases(50) {
        let (agent, mut sent, mut orders) = (Feed::default(), None::<View>, None);
        let (mut reports, mut received) = (Reports::default(), Reports::default());
        for _ in 0..10 {
            if any.below(4) == 0 {
                (dialect, sent, received) = (DIALECTS[any.below(2)], None, Reports::default());
            }
            let (view, volume_orders) =
                (any.view(), any.maybe(|any| any.map(Generator::volume_order)));
            orders = volume_orders.clone().or(orders);
            agent.receive(deliver(
                dialect,
                Update {
                    change: view.change_since(sent.as_ref()),
                    volume_orders,
                    lease_orders: None,
                },
            ));
            assert_eq!(*agent.subscribe().borrow(), view, "{dialect:?}");
            assert_eq!(*agent.volume_orders().borrow(), orders, "{dialect:?}");
            sent = Some(view);

            reports.merge(any.reports());
            let message = dialect.encode_reports(reports.changed_since(&received));
            received.merge(dialect.decode_reports(message.into()).expect("valid"));
            assert_eq!(received, reports, "{dialect:?}");
        }
    }
}

#[test]
fn a_message_of_a_framework_or_its_executor_stays_one() {
    let signal = r#"{"signal":{"framework":"f","task":"t","number":9}}"#;
    let cases = [
        (Dialect::Typed, "mesolith/preparation", signal),
        (Dialect::Legacy, "mesolith/preparation", signal),
        (Dialect::Typed, "mesolith.slots", "[]"),
        (Dialect::Legacy, "mesolith.slots", "hello"),
        (Dialect::Legacy, "own", "[]"),
    ];
    for (dialect, executor, data) in cases {
        let message = FrameworkMessage {
            framework_id: "f".into(),
            executor_id: executor.into(),
            data: data.into(),
        };
        let base = to_agent::Message::FrameworkMessage(message);
        let encoded =
            dialect.wrap_directive(ToAgent { message: Some(base.clone()) }.encode_to_vec());
        assert_eq!(
            dialect.decode_from_leader(encoded.into()).expect("valid"),
            FromLeader::Base(base)
        );
        let message = ExecutorMessage {
            framework_id: "f".into(),
            executor_id: executor.into(),
            data: data.into(),
        };
        let sent = ToLeader::Base(from_agent::Message::ExecutorMessage(message));
        assert_eq!(
            dialect.decode_to_leader(dialect.encode_to_leader(sent.clone()).into()).expect("valid"),
            sent
        );
    }
}

#[test]
fn only_an_oversized_report_is_dropped() {
    for dialect in DIALECTS {
        let others = Reports { disk: Some(task_usage::Report::new()), ..Reports::default() };
        let all = Reports { log_shipping: Some("x".repeat(REPORT_BYTES_MAX)), ..others.clone() };
        assert_eq!(
            dialect.decode_reports(dialect.encode_reports(all).into()).expect("valid"),
            others
        );
    }
}

#[test]
fn a_truncated_message_is_an_error_and_a_corrupt_one_causes_no_panic() {
    type Accepts = fn(Dialect, Bytes) -> bool;
    for (dialect, mut any) in cases(300) {
        let update = Update {
            change: any.view().change_since(None),
            volume_orders: Some(any.map(Generator::volume_order)),
            lease_orders: Some(any.map(Generator::lease_order)),
        };
        let reports = Reports { log_shipping: Some(String::new()), ..any.reports() };
        let messages: [(Vec<u8>, Accepts); 4] = [
            (dialect.encode_order(any.order()), |dialect, bytes| {
                dialect.decode_from_leader(bytes).is_ok()
            }),
            (dialect.encode_to_leader(ToLeader::Notice(any.notice())), |dialect, bytes| {
                dialect.decode_to_leader(bytes).is_ok()
            }),
            (dialect.encode_update(update), |dialect, bytes| dialect.decode_update(bytes).is_ok()),
            (dialect.encode_reports(reports), |dialect, bytes| {
                dialect.decode_reports(bytes).is_ok()
            }),
        ];
        for (mut message, accepts) in messages {
            assert!(!accepts(dialect, Bytes::copy_from_slice(&message[..message.len() - 1])));
            let position = any.below(message.len());
            message[position] ^= 1 << any.below(8);
            accepts(dialect, message.into());
        }
    }
}

#[test]
fn only_the_typed_dialect_has_the_measurements_of_services() {
    use task_usage::load::{Load, Use};
    let used = |name: &str| [(name.to_owned(), Use { millicpus: 250, memory_mb: 600 })].into();
    let reports = Reports {
        load: Some(Load { instances: used("web.instance-1") }),
        excesses: Some(used("/web")),
        memory_shortage: Some(String::new()),
        disk_shortage: Some("other files".into()),
        ..Reports::default()
    };
    for dialect in DIALECTS {
        let received = dialect.decode_reports(dialect.encode_reports(reports.clone()).into());
        let expected = if dialect == Dialect::Typed { reports.clone() } else { Reports::default() };
        assert_eq!(received.expect("valid"), expected);
    }
}

#[test]
fn the_typed_dialect_carries_kept_copies_and_their_orders() {
    use backup::orders::{Order, Volume};
    let copy = backup::kept::Reported {
        volume: "db".into(),
        role: Some("shop".into()),
        arrival: None,
        is_intact: true,
        kept_ms: 1,
        expires_ms: Some(2),
        bytes: Some(0),
    };
    let reports = Reports { kept: Some([("a".into(), copy)].into()), ..Reports::default() };
    let received =
        Dialect::Typed.decode_reports(Dialect::Typed.encode_reports(reports.clone()).into());
    assert_eq!(received.expect("valid"), reports);
    let volumes =
        vec![(Volume { role: "shop".into(), id: "db".into(), host_path: None }, "a".into())];
    let orders = [
        ("1".to_owned(), Order::Reinstate { arrival: "1-2".into(), volumes }),
        ("2".to_owned(), Order::Discard { copy: "a".into() }),
    ];
    let volume_orders = Some(orders.into());
    let update = Update { volume_orders, ..Update::default() };
    let received =
        Dialect::Typed.decode_update(Dialect::Typed.encode_update(update.clone()).into());
    assert_eq!(received.expect("valid"), Some(update));
}

#[test]
fn the_typed_dialect_has_the_record_of_the_host_and_its_tunnel() {
    for mut any in (0..100).map(Generator::new) {
        let tunnel = any.maybe(Generator::tunnel);
        let reports = Reports {
            host: Some(any.host()),
            network: Some(network::model::Status { tunnel, ..network::model::Status::default() }),
            links: Some(network::links::Report { tunnel, ..network::links::Report::default() }),
            ..Reports::default()
        };
        let encoded = Dialect::Typed.encode_reports(reports.clone());
        assert_eq!(Dialect::Typed.decode_reports(encoded.into()).expect("valid"), reports);
    }
}
