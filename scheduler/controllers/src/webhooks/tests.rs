//! The order, pauses and concurrency of deliveries.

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

/// Ends the oldest delivery, and returns the number of its notification.
fn respond(rig: &mut Rig<Webhooks>, outcome: Result<(), String>) -> u64 {
    rig.settle(REPORTS);
    let delivery = rig.complete(|_| true, outcome);
    rig.settle(REPORTS);
    delivery.notification.number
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
