//! The order, pauses and concurrency of deliveries.

use platform_state::webhooks::Format;
use scheduler_core::testing::Harness;

use super::*;
use crate::testing::Rig;

const REPORTS: &Reports = &Reports { is_rehearsal: false };

fn set(rig: &mut Rig<Webhooks>, name: &str, path: &str) {
    let subscription = Subscription {
        url: format!("https://hooks.example.org/{path}").into(),
        ..Subscription::default()
    };
    rig.request(Command::SetWebhook { webhook: name.into(), subscription });
}

/// Creates webhooks with two notifications each.
fn rig(webhooks: usize) -> Rig<Webhooks> {
    let mut rig = Rig::new(Harness::new(&[]));
    rig.harness.checks_snapshots = false;
    rig.request(Command::ChangeWebhookHosts {
        allowed: vec!["hooks.example.org".into()],
        revoked: Vec::new(),
    });
    for name in (0..webhooks).map(|number| format!("w{number:02}")) {
        set(&mut rig, &name, "");
        (0..2).for_each(|_| rig.request(Command::TestWebhook { webhook: name.as_str().into() }));
    }
    rig
}

/// Ends the oldest delivery, and returns the number of its notification, or 0.
fn respond(rig: &mut Rig<Webhooks>, outcome: Result<(), String>) -> u64 {
    complete(rig, outcome.map_err(Undelivered::from))
}

fn complete(rig: &mut Rig<Webhooks>, outcome: Result<(), Undelivered>) -> u64 {
    rig.settle(REPORTS);
    let delivery = rig.complete(|_| true, outcome);
    rig.settle(REPORTS);
    delivery.number().unwrap_or(0)
}

fn stored(rig: &Rig<Webhooks>) -> &Webhook {
    &rig.harness.state().platform.webhooks.webhooks["w00"]
}

#[test]
fn failures_rotate_through_the_queue_with_growing_pauses_until_the_settings_change() {
    let mut rig = rig(1);
    for (number, seconds) in [1, 2].into_iter().cycle().zip([1, 2, 4, 8, 16, 32, 60, 60]) {
        rig.pass_ms(PAUSE_MAX_MS);
        assert_eq!(respond(&mut rig, Err("down".into())), number);
        assert_eq!((rig.orders.len(), rig.wake_in_ms), (0, Some(seconds * 1000)));
    }
    assert_eq!(stored(&rig).failure.as_deref(), Some("down"));
    set(&mut rig, "w00", "other");
    assert_eq!([(); 2].map(|()| respond(&mut rig, Ok(()))), [1, 2]);
    assert_eq!((stored(&rig).delivered, rig.wake_in_ms), (2, None));
}

#[test]
fn a_stalled_delivery_fails_and_the_next_leader_repeats_it() {
    let mut rig = rig(1);
    rig.settle(&Reports { is_rehearsal: true });
    assert!(rig.orders.is_empty(), "a rehearsal must not send anything");
    rig.settle(REPORTS);
    rig.pass_ms(TIMEOUT_MS);
    rig.settle(REPORTS);
    assert!(rig.orders.is_empty() && stored(&rig).failure.is_some());
    rig.fail_over();
    assert_eq!(respond(&mut rig, Ok(())), 1);
}

#[test]
fn a_free_slot_goes_to_the_webhook_that_has_waited_longest() {
    let mut rig = rig(REQUESTS_MAX + 1);
    rig.settle(REPORTS);
    rig.pass_ms(1);
    respond(&mut rig, Ok(()));
    let newest = rig.orders.values().next_back().map(|delivery| &*delivery.webhook);
    assert_eq!((rig.orders.len(), newest), (REQUESTS_MAX, Some("w64")));
}

fn with_format(format: Format, kinds: &[Kind]) -> Rig<Webhooks> {
    let (mut rig, kinds) = (rig(0), kinds.iter().copied().collect());
    let url = "https://hooks.example.org".into();
    let subscription = Subscription { url, kinds, format, ..Subscription::default() };
    rig.request(Command::SetWebhook { webhook: "w00".into(), subscription });
    rig
}

#[test]
fn a_heartbeat_writes_only_its_first_failure_and_its_recovery() {
    let mut rig = with_format(Format::Heartbeat, &[]);
    let before = rig.harness.host.events.len();
    for (outcome, written) in [(Ok(()), 0), (Err("down".to_owned()), 1), (Ok(()), 2)] {
        for _ in 0..20 {
            respond(&mut rig, outcome.clone());
            assert!(rig.orders.is_empty() && rig.wake_in_ms.is_some_and(|it| it <= PERIOD_MS));
            assert_eq!(stored(&rig).failure.is_some(), outcome.is_err());
            rig.pass_ms(PERIOD_MS);
        }
        assert_eq!(rig.harness.host.events.len() - before, written);
    }
}

#[test]
fn an_alert_is_repeated_until_its_end_which_follows_its_begin() {
    let mut rig = with_format(Format::Alertmanager, &Kind::OF_OUTAGES);
    let begin = |rig: &mut Rig<Webhooks>| {
        let (outage, members) = Default::default();
        rig.request(Command::BeginOutage { webhook: "w00".into(), outage, members });
    };
    let end = |rig: &mut Rig<Webhooks>, number| {
        let end = statemachine::Time(0);
        rig.request(Command::EndOutage { webhook: "w00".into(), number, end });
    };
    begin(&mut rig);
    end(&mut rig, 1);
    for _ in 0..3 {
        assert_eq!(respond(&mut rig, Err("down".into())), 1);
        rig.pass_ms(PAUSE_MAX_MS);
    }
    begin(&mut rig);
    assert_eq!([(); 4].map(|()| respond(&mut rig, Ok(()))), [3, 1, 2, 0]);
    assert_eq!((rig.orders.len(), rig.wake_in_ms), (0, Some(PERIOD_MS)));
    rig.pass_ms(PERIOD_MS);
    assert_eq!(respond(&mut rig, Ok(())), 0);
    end(&mut rig, 3);
    assert_eq!((respond(&mut rig, Ok(())), rig.wake_in_ms), (4, None));
}

fn reject(rig: &mut Rig<Webhooks>) -> u64 {
    complete(rig, Err(Undelivered::Rejected("too long".into())))
}

#[test]
fn a_rejected_notification_delays_no_other_and_is_dropped_after_a_day() {
    let mut rig = rig(1);
    assert_eq!((reject(&mut rig), respond(&mut rig, Ok(()))), (1, 2));
    rig.request(Command::TestWebhook { webhook: "w00".into() });
    assert_eq!((respond(&mut rig, Ok(())), rig.orders.len()), (3, 0));
    assert_eq!(stored(&rig).failure.as_deref(), Some("too long"));
    rig.pass_ms(REJECTED_PAUSE_MS);
    assert_eq!(reject(&mut rig), 1);
    set(&mut rig, "w00", "other");
    assert_eq!(reject(&mut rig), 1);
    rig.pass_ms(REJECTED_AGE_MS_MAX);
    rig.settle(REPORTS);
    let Webhook { pending, dropped, failure, .. } = stored(&rig);
    assert_eq!((pending.len(), *dropped, failure), (0, 1, &None));
}

#[test]
fn the_end_of_an_outage_arrives_although_its_begin_is_rejected() {
    let mut rig = with_format(Format::Slack, &Kind::OF_OUTAGES);
    let (outage, members) = Default::default();
    rig.request(Command::BeginOutage { webhook: "w00".into(), outage, members });
    assert_eq!(reject(&mut rig), 1);
    rig.request(Command::EndOutage {
        webhook: "w00".into(),
        number: 1,
        end: statemachine::Time(0),
    });
    assert_eq!((respond(&mut rig, Ok(())), stored(&rig).pending.len()), (2, 0));
}

#[test]
fn a_receiver_gets_the_pause_that_it_asks_for() {
    let mut rig = rig(1);
    complete(
        &mut rig,
        Err(Undelivered::Unavailable { cause: "busy".into(), retry_after_ms: 90_000 }),
    );
    assert_eq!((rig.orders.len(), rig.wake_in_ms), (0, Some(90_000)));
}
