use platform_state::images;
use scheduler_core::model::operations::{Discarded, Retirement, Submission, Work};
use scheduler_core::testing::Harness;

use super::*;
use crate::testing::Rig;

const FIRST: AgentId = AgentId(0);

fn rig() -> Rig<Retirements> {
    Rig::new(Harness::new(&["cpus:1;mem:1024"; 2]))
}

fn retire(rig: &mut Rig<Retirements>) -> bool {
    let work = Retirement::new(RetiredHost::Agent(FIRST), true, Discarded::default());
    let submission = Submission { work: Work::Retirement(work), digest: None };
    rig.harness.request(&Command::StartOperation(Box::new(submission))).is_ok()
}

#[test]
fn a_kept_copy_protects_its_host_until_its_agent_reports_its_deletion() {
    let mut rig = rig();
    let (id, volume, name) = ("0123abcd".into(), "db".into(), "/a/db".into());
    rig.settle(&[(FIRST, vec![ReportedCopy { id, volume, name, is_left_over: true }])].into());
    rig.fail_over();
    rig.settle(&Reports::new());
    assert!(!retire(&mut rig));
    rig.settle(&[(FIRST, Vec::new())].into());
    assert!(rig.harness.state().inventories.is_empty() && retire(&mut rig));
}

#[test]
fn the_images_are_checked_until_other_agents_have_them() {
    let (mut rig, none) = (rig(), Reports::new());
    let (repository, tag, id) = ("a/web".into(), "1".into(), format!("sha256:{:064x}", 1).into());
    rig.request(images::Command::PushImage { repository, tag, id, layers: [].into() });
    assert!(retire(&mut rig));
    for copies in [ImageCopies::Copying(1), ImageCopies::Complete] {
        rig.settle(&none);
        assert!(rig.harness.cluster().agents.contains_key(&FIRST));
        assert_eq!(rig.complete(|_| true, Outcome::Images(copies)), Order::CheckImages(FIRST));
        rig.settle(&none);
        rig.pass_ms(RETRY_MS);
    }
    rig.settle(&none);
    assert!(rig.harness.cluster().gone_agents.contains_key(&FIRST));
    assert!(rig.orders.is_empty() && rig.harness.state().inventories.is_empty());
}
