//! The problems that follow from reports.

use platform_state::conditions::Code;
use scheduler_core::Host;
use scheduler_core::testing::Harness;
use statemachine::AgentId;

use super::{AgentReport, BrokenLink, ClusterReports, Findings, HostReports, Recorder, Verdict};
use crate::testing::Rig;

const HOST: &str = "node-0";

fn of_hosts(reports: HostReports) -> Findings {
    let (harness, mut findings) = (Harness::new(&["cpus:1;mem:64"]), Findings::default());
    reports.check(harness.state(), harness.host.view(), &mut findings);
    findings
}

fn of_agent(report: AgentReport) -> Findings {
    of_hosts(HostReports { agents: [(AgentId(0), report)].into(), ..HostReports::default() })
}

#[test]
fn a_missing_report_is_neither_a_problem_nor_a_repair() {
    let present = Verdict::Present(Code::DISK_LOW.of(HOST, "full"));
    for (cause, verdict) in
        [(None, Some(Verdict::Unknown)), (Some(""), None), (Some("full"), Some(present))]
    {
        let findings = of_agent(AgentReport {
            disk_shortage: cause.map(str::to_owned),
            ..AgentReport::default()
        });
        assert_eq!(findings.verdicts.get(&Code::DISK_LOW.key(HOST)), verdict.as_ref());
    }
}

#[test]
fn the_record_of_a_host_raises_its_problems() {
    use host_record::{DataPath, Record, Shortfall};
    let full =
        DataPath { path: "/v".into(), is_separate: true, size_mb: 100, ..DataPath::default() };
    let broken = DataPath { path: "/w".into(), fault: Some("read-only".into()), ..full.clone() };
    let shortfalls = vec![Shortfall { resource: "mem".into(), offered: 64 }];
    let record = Some(Record { data_paths: vec![full, broken], shortfalls, ..Record::default() });
    let findings = of_agent(AgentReport { record, ..AgentReport::default() });
    for (code, part) in [
        (Code::DISK_LOW, "/v has less"),
        (Code::DATA_PATH_FAILING, "/w: read-only"),
        (Code::HOST_SHRUNK, "mem:64"),
    ] {
        let causes = findings.causes(&[code], HOST);
        assert!(causes.len() == 1 && causes[0].contains(part), "{causes:?}");
    }
}

#[test]
fn only_an_ingress_host_has_the_problems_of_a_proxy() {
    let report = AgentReport {
        proxy: Some(vec!["port in use".into()]),
        network_error: Some("no tunnel".into()),
        ..AgentReport::default()
    };
    assert_eq!(of_agent(report.clone()).causes(&[Code::PROXY_FAILING], HOST), [""; 0]);
    assert_eq!(
        of_agent(AgentReport { is_ingress_host: true, ..report })
            .causes(&[Code::PROXY_FAILING], HOST),
        ["port in use", "cannot reach services on the cluster network: no tunnel"]
    );
}

#[test]
fn views_list_the_causes_that_a_condition_joins() {
    let link =
        |to: &str| BrokenLink { from: HOST.into(), to: to.into(), cause: format!("no {to}") };
    let broken_links = ["a", "b", "a"].map(link).into();
    let findings = of_hosts(HostReports { broken_links, ..HostReports::default() });
    assert_eq!(findings.causes(&[Code::LINK_FAILING], HOST), ["no a", "no b"]);
    let mut joined = Code::LINK_FAILING.of(HOST, "no a; no b");
    joined.peers = vec!["a".into(), "b".into()];
    assert_eq!(findings.verdicts[&joined.key()], Verdict::Present(joined));
}

#[test]
fn an_image_is_unavailable_only_once_the_inventories_are_due() {
    let mut rig = Rig::<Recorder>::new(Harness::new(&[]));
    let reports = ClusterReports {
        incomplete_images: vec![("web".into(), "1".into())],
        failing_requests: [("/removed".into(), "502".into())].into(),
        ..ClusterReports::default()
    };
    for count in [0, 1] {
        let mut findings = Findings::default();
        reports.clone().check(rig.harness.state(), rig.harness.host.view(), &mut findings);
        assert_eq!(findings.verdicts.len(), count);
        rig.pass_ms(30_000);
    }
}
