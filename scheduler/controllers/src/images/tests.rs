use scheduler_core::testing::Harness;

use super::*;
use crate::testing::Rig;

const AGENT: AgentId = AgentId(0);

fn digest() -> Arc<str> {
    format!("sha256:{:064x}", 1).into()
}

fn name() -> String {
    format!("shop/{}", digest())
}

fn pushed() -> Rig<Images> {
    let mut rig = Rig::new(Harness::new(&[]));
    let (repository, tag) = ("shop/web".into(), "1".into());
    rig.request(Command::PushImage { repository, tag, id: digest(), layers: [].into() });
    rig
}

/// Returns the running orders after some time, during which one agent has the blob.
fn orders_after(rig: &mut Rig<Images>, blob: &Blob, milliseconds: u64) -> Vec<Order> {
    let blobs = [(name(), Blob { holders: vec![AGENT], ..blob.clone() })].into();
    let reports = Reports { agents: [(AGENT, 20_000)].into(), blobs };
    rig.settle(&reports);
    rig.pass_ms(milliseconds);
    rig.settle(&reports);
    rig.orders.values().cloned().collect()
}

#[test]
fn a_blob_is_deleted_once_its_image_is_collected_and_its_lease_has_ended() {
    let mut rig = pushed();
    assert_eq!(orders_after(&mut rig, &Blob::default(), UNCLAIMED_MS), []);
    rig.request(Command::RemoveImage { repository: "shop/web".into(), tag: "1".into() });
    assert_eq!(orders_after(&mut rig, &Blob { lease_ms: 7, ..Blob::default() }, 0), []);
    assert_eq!((rig.harness.state().platform.images.all().count(), rig.wake_in_ms), (0, Some(7)));
    assert_eq!(orders_after(&mut rig, &Blob::default(), 0), [Order::Delete(vec![(AGENT, name())])]);
}

#[test]
fn a_push_can_continue_at_the_next_leader() {
    let mut rig = Rig::new(Harness::new(&[]));
    orders_after(&mut rig, &Blob { lease_ms: 7, ..Blob::default() }, 0);
    rig.fail_over();
    assert_eq!(orders_after(&mut rig, &Blob::default(), UNCLAIMED_MS - 1), []);
    assert_eq!(orders_after(&mut rig, &Blob::default(), 1), [Order::Delete(vec![(AGENT, name())])]);
}

#[test]
fn a_missing_copy_is_replaced_after_a_delay_and_retried_after_another() {
    let (mut rig, short) = (pushed(), Blob { is_short: true, ..Blob::default() });
    for delay_ms in [REPAIR_DELAY_MS, RETRY_MS] {
        assert_eq!(orders_after(&mut rig, &short, delay_ms - 1), []);
        assert_eq!(orders_after(&mut rig, &short, 1), [Order::Replicate(name())]);
        rig.complete(|_| true, ());
    }
}

#[test]
fn a_running_inventory_is_not_displaced_by_others() {
    let mut rig = pushed();
    let due = |first| Reports {
        agents: (first..100).map(|id| (AgentId(id), 0)).collect(),
        ..Reports::default()
    };
    rig.settle(&due(50));
    let running = rig.orders.clone();
    rig.settle(&due(0));
    assert_eq!((running.len(), &running), (SURVEYS_MAX, &rig.orders));
}
