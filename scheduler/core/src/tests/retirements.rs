//! A host with the only copy of any data is removed only by a request that names that data.

use platform_state::backups::{self, Phase};
use platform_state::nodes::{self, Authority, Node, Role};
use statemachine::{AgentId, TaskState, Time};

use super::contact::{disconnect, reconnect};
use super::group_volumes::on_host;
use super::operations::{plan, run, site, submit, verdict, waits_of};
use super::stateful::database;
use super::transfers::{add_host, request, restores, save, start, unit};
use super::unprotected::on_host_path;
use crate::Host;
use crate::model::Scale;
use crate::model::operations::{
    Discarded, Drain, DrainOptions, Effect, HostData, Id, ImageCopies, Inventory, RetiredHost,
    Retirement, Submission, Verdict, Work,
};
use crate::operations::{Wait, check_mesos_removal};
use crate::services::Command;
use crate::testing::{Harness, job_spec, path};
use crate::volumes::transfers::has_moved;
use crate::volumes::units::{Part, units};

const FIRST: AgentId = AgentId(0);

pub(super) fn named(names: &[&str]) -> Discarded {
    Discarded(names.iter().map(|name| (*name).into()).collect())
}

fn retirement(host: RetiredHost, force: bool, names: &[&str]) -> Submission {
    Submission { work: Work::Retirement(Retirement::new(host, force, named(names))), digest: None }
}

pub(super) fn gone(names: &[&str]) -> Submission {
    retirement(RetiredHost::Agent(FIRST), true, names)
}

fn node_removal(force: bool, names: &[&str]) -> Submission {
    retirement(RetiredHost::Node("node-0".into()), force, names)
}

fn last_drain(stops_services: bool, names: &[&str]) -> Submission {
    let options = DrainOptions { stops_services, mark_gone: true, ..DrainOptions::default() };
    let drain = Drain { discarded: named(names), ..Drain::new(FIRST, options) };
    Submission { work: Work::Drain(drain), digest: None }
}

fn authority(generation: u64) -> Authority {
    let key = platform_state::Sealed { key: 1, bytes: "key".into() };
    let certificate = generation.to_string().into();
    Authority { generation, certificate, chain: "".into(), key, lifetime_ms: 1 }
}

/// Makes the first two hosts nodes with this role.
fn manage(harness: &mut Harness, role: Role) {
    let mut commands = vec![nodes::Command::InstallAuthority { authority: authority(1) }];
    for number in 0..2 {
        let (key, ip) = (format!("key-{number}").into(), [192, 0, 2, number + 1].into());
        let expires = Time(u64::MAX / 2);
        let node = Node { role, key, ip, alt_names: Vec::new(), generation: 1, expires };
        let name = format!("node-{number}").into();
        commands.push(nodes::Command::RecordCertificate { name, node });
    }
    for command in commands {
        harness.request(&Command::Platform(command.into())).expect("accepted");
    }
}

fn record(harness: &mut Harness, inventory: Inventory) {
    harness.request(&Command::RecordInventory { agent: FIRST, inventory }).expect("recorded");
}

fn two_hosts() -> Harness {
    let mut harness = Harness::new(&[]);
    add_host(&mut harness, "node-0");
    add_host(&mut harness, "node-1");
    harness
}

/// Returns a cluster whose first host has one kind of data, and the name of that.
fn with_data(kind: &str) -> (Harness, &'static str) {
    let mut harness = Harness::new(&[]);
    add_host(&mut harness, "node-0");
    let name = match kind {
        "volume" => {
            harness.deploy("a/db", database(1, 100), Scale::Count(1));
            "/a/db"
        }
        "copy" => {
            let copies = [("0123abcd".into(), "/a/db/data#0".into())].into();
            record(&mut harness, Inventory { copies, images: None });
            "0123abcd"
        }
        _ => {
            harness.start_job("report", job_spec());
            harness.run(2, |_| ());
            for task in harness.job_tasks("report") {
                harness.report(&task, TaskState::Finished, None);
            }
            "report"
        }
    };
    harness.run(3, |_| ());
    add_host(&mut harness, "node-1");
    manage(&mut harness, Role::Agent);
    (harness, name)
}

#[test]
fn every_removal_needs_the_name_of_each_kind_of_data() {
    let requests: [fn(&[&str]) -> Submission; 3] =
        [gone, |names| node_removal(true, names), |names| last_drain(true, names)];
    for kind in ["volume", "copy", "results"] {
        for request in requests {
            let (mut harness, name) = with_data(kind);
            let before = harness.backup();
            for names in [&[][..], &["/a/d", "repo", "0123", "//"][..]] {
                let cause = submit(&mut harness, request(names)).expect_err(kind).to_string();
                assert!(cause.contains("only copy") && cause.contains(name), "{cause}");
            }
            assert_eq!(harness.backup(), before);
            assert!(
                check_mesos_removal(harness.state(), harness.host.view(), FIRST, false).is_err()
            );

            let effects = plan(&harness, &request(&[name])).expect(kind).effects;
            assert!(effects.iter().any(|effect| matches!(effect, Effect::DataLost(_))), "{kind}");
            let number = submit(&mut harness, request(&[name])).expect(kind);
            run(&mut harness, 10);
            assert_eq!(verdict(&harness, number), Some(Verdict::Succeeded), "{kind}");
            assert!(harness.cluster().gone_agents.contains_key(&FIRST));
        }
    }
}

#[test]
fn a_lost_host_needs_only_force_and_its_plan_lists_the_data() {
    let (mut harness, _) = with_data("results");
    disconnect(&mut harness, FIRST, statemachine::agent::Cause::Closed);
    assert!(check_mesos_removal(harness.state(), harness.host.view(), FIRST, false).is_ok());
    assert!(plan(&harness, &node_removal(false, &[])).is_err());
    let effects = plan(&harness, &node_removal(true, &[])).expect("a plan").effects;
    assert_eq!(
        effects,
        [Effect::DataLost(HostData::Results("report".into())), Effect::NodeRemoved]
    );
    let number = submit(&mut harness, node_removal(true, &[])).expect("admitted");
    assert_eq!(verdict(&harness, number), Some(Verdict::Succeeded));
    assert!(harness.state().platform.nodes.node("node-0").is_none());
}

#[test]
fn a_drain_that_removes_its_agent_carries_the_volumes_along() {
    let mut harness = site(1);
    let number = submit(&mut harness, last_drain(false, &[])).expect("admitted");
    run(&mut harness, 25);
    assert_eq!(verdict(&harness, number), Some(Verdict::Succeeded));
    assert!(harness.cluster().gone_agents.contains_key(&FIRST));
    assert_eq!((harness.serving("a/db"), harness.serving("a/web")), (1, 1));
}

#[test]
fn data_that_appears_during_a_drain_keeps_the_agent() {
    let mut harness = site(1);
    let number = submit(&mut harness, last_drain(true, &["/a/db"])).expect("admitted");
    let copies = [("0123abcd".into(), "/b/db/data#0".into())].into();
    record(&mut harness, Inventory { copies, images: None });
    run(&mut harness, 10);
    assert!(
        matches!(verdict(&harness, number), Some(Verdict::Failed(cause)) if cause.contains("0123abcd"))
    );
    assert!(harness.cluster().agents.contains_key(&FIRST));
}

#[test]
fn a_removal_waits_for_the_copies_of_pushed_images() {
    for (last, succeeds) in [(ImageCopies::Complete, true), (ImageCopies::NoSuccessor, false)] {
        let mut harness = two_hosts();
        let (repository, tag, id) =
            ("a/web".into(), "1".into(), format!("sha256:{:064x}", 1).into());
        let push =
            platform_state::images::Command::PushImage { repository, tag, id, layers: [].into() };
        harness.request(&Command::Platform(push.into())).expect("pushed");
        let number = submit(&mut harness, gone(&[])).expect("admitted");
        assert_eq!(submit(&mut harness, gone(&[])), Ok(number), "a repetition joins it");
        let images =
            |number, copies| Inventory { images: Some((number, copies)), ..Inventory::default() };
        record(&mut harness, images(number + 1, ImageCopies::Complete));
        run(&mut harness, 12);
        assert!(matches!(waits_of(&harness, number)[..], [Wait::Images { layers: None, .. }]));
        record(&mut harness, images(number, ImageCopies::Copying(2)));
        assert!(matches!(waits_of(&harness, number)[..], [Wait::Images { layers: Some(2), .. }]));
        record(&mut harness, images(number, last));
        run(&mut harness, 2);
        assert_eq!(verdict(&harness, number).map(|own| own == Verdict::Succeeded), Some(succeeds));
        assert_eq!(harness.cluster().gone_agents.contains_key(&FIRST), succeeds);
    }
}

#[test]
fn a_master_is_locked_out_only_after_it_has_left_the_quorum() {
    for next in [Ok(Box::new(authority(2))), Err("no majority".to_owned())] {
        let (mut harness, succeeds) = (two_hosts(), next.is_ok());
        manage(&mut harness, Role::Master);
        let operation = submit(&mut harness, node_removal(false, &[])).expect("admitted");
        harness.restart_scheduler();
        run(&mut harness, 3);
        assert_eq!(waits_of(&harness, operation), [Wait::Quorum]);
        assert!(harness.request(&Command::CancelOperation(Id::Number(operation))).is_err());
        harness.request(&Command::FinishRetirement { operation, next }).expect("accepted");
        assert_eq!(
            verdict(&harness, operation).map(|own| own == Verdict::Succeeded),
            Some(succeeds)
        );
        assert_eq!(harness.state().platform.nodes.node("node-0").is_none(), succeeds);
        assert_eq!(harness.cluster().gone_agents.contains_key(&FIRST), succeeds);
    }
}

#[test]
fn a_name_covers_its_group_but_no_neighbor() {
    let volume = HostData::Volume("/a/db/data#0".into());
    for (name, covers) in
        [("/", true), ("a", true), ("a/db/data", true), ("/a/db/data#1", false), ("/a/d", false)]
    {
        assert_eq!(named(&[name]).covers(&volume), covers, "{name}");
    }
    assert!(named(&["team"]).covers(&HostData::Results("team.report".into())));
    assert!(!named(&["/a/db/data"]).covers(&HostData::Files(path("a/db"))));
}

#[test]
fn a_drain_spreads_the_volumes_over_the_other_hosts() {
    let mut harness = Harness::new(&[]);
    add_host(&mut harness, "node-0");
    for id in ["a/one", "a/two"] {
        harness.deploy(id, database(1, 100), Scale::Count(1));
    }
    harness.run(3, |_| ());
    add_host(&mut harness, "node-1");
    let mut large =
        harness.host.world.hello(None, "cpus:64;mem:65536;disk:9000;ports:[31000-31009]");
    large.description.hostname = "node-2".into();
    large.description.capabilities =
        large.description.capabilities.with(task_preparation::replica::CAPABILITY);
    harness.call(large);
    submit(&mut harness, super::operations::drain(FIRST, false)).expect("admitted");
    run(&mut harness, 40);
    let mut hosts: Vec<_> = units(harness.state(), harness.cluster())
        .iter()
        .map(crate::volumes::units::Unit::agent)
        .collect();
    hosts.sort_unstable();
    assert_eq!(hosts, [Some(AgentId(1)), Some(AgentId(2))]);
}

#[test]
fn the_copy_that_a_restore_on_another_host_has_replaced_needs_its_name() {
    let (mut harness, name) = with_data("volume");
    let volumes = unit(&harness).parts.iter().flat_map(Part::volumes).collect();
    save(&mut harness, "first", volumes);
    disconnect(&mut harness, FIRST, statemachine::agent::Cause::Silent);
    let transfer = restores(&harness, "/a").remove(0);
    let number = start(&mut harness, transfer);
    for phase in [Phase::Copying, Phase::Stopping, Phase::Installing, Phase::Done] {
        let command = backups::Command::AdvanceTransfer { number, phase: phase(AgentId(1)) };
        request(&mut harness, command).expect("the next phase");
    }
    reconnect(&mut harness, FIRST);
    harness.run(3, |_| ());
    let cause = plan(&harness, &last_drain(false, &[])).expect_err("it has later writes");
    assert!(cause.to_string().contains("the only copy"), "{cause}");
    plan(&harness, &last_drain(false, &[name])).expect("it is named");
}

#[test]
fn the_copy_that_a_move_has_left_counts_while_its_target_is_out_of_contact() {
    let (mut harness, _) = with_data("volume");
    let id = unit(&harness).parts[0].volumes().next().expect("a volume").id().to_owned();
    submit(&mut harness, super::operations::drain(FIRST, false)).expect("accepted");
    run(&mut harness, 20);
    assert!(has_moved(harness.state(), harness.cluster(), FIRST, &id));
    disconnect(&mut harness, AgentId(1), statemachine::agent::Cause::Closed);
    assert!(!has_moved(harness.state(), harness.cluster(), FIRST, &id));
}

#[test]
fn the_host_path_of_a_service_that_is_bound_to_its_host_needs_its_name() {
    let mut harness = two_hosts();
    harness.deploy("a/db", on_host("node-0", on_host_path(&[])), Scale::Count(0));
    harness.run(2, |_| ());
    let cause = plan(&harness, &gone(&[])).expect_err("it has files");
    assert!(cause.to_string().contains("--discard '/a/db'"), "{cause}");
    plan(&harness, &gone(&["/a/db"])).expect("they are named");
}
