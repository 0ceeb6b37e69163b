//! The invariants of the ingress's state, under arbitrary commands.

use std::fmt::Write;
use std::sync::Arc;

use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};
use statemachine::Time;

use super::*;
use crate::{Rejection, Sealed};

const HOSTS: [&str; 4] = ["a.example.org", "b.example.org", "*.example.org", "example.org"];

fn sealed() -> Sealed {
    Sealed { key: 1, bytes: "sealed".into() }
}

fn acme() -> Acme {
    let directory = "https://ca.example.org/directory".into();
    Acme { directory, email: None, roots: None, external: None, account: None, profile: None }
}

fn command(state: &State, kind: u8, host: &str, flag: bool) -> Command {
    let (host, current): (Arc<str>, _) = (host.into(), state.acme.clone());
    let current = current.unwrap_or_else(|| Arc::new(acme()));
    let store = |host, issuer| {
        let (chain, expires_at, renew_at) = ("chain".into(), Time(90), Time(60));
        let certificate = Certificate { issuer, chain, key: sealed(), expires_at, renew_at };
        Command::StoreCertificate { host, certificate }
    };
    match kind {
        0 => Command::ConfigureIngress { settings: Settings::default() },
        1 => Command::ConfigureAcme { acme: flag.then(acme) },
        2 => Command::RegisterAcmeAccount { acme: current, account: sealed() },
        3 => Command::CreateIngressAuthority {
            authority: Authority { certificate: flag.to_string(), key: sealed() },
        },
        4 => {
            let namespace = if flag { "shop" } else { "blog" }.into();
            Command::AssignHost { host, owner: Host { namespace, is_reserved: false } }
        }
        5 => {
            let challenge = Some(Challenge { token: "t".into(), response: "t.r".into() });
            let order = Order { url: "url".into(), key: sealed(), challenge };
            Command::OrderCertificate { host, acme: current, order }
        }
        6 => Command::FailCertificateOrder {
            host,
            cause: "no such host".into(),
            is_final: flag,
            requested_ms: 0,
        },
        7 => store(host, if flag { Issuer::Acme("url".into()) } else { Issuer::Cluster }),
        8 => Command::RenewCertificate { host },
        9 => store(host, Issuer::Uploaded),
        10 => Command::DeleteCertificate { host },
        _ => Command::ReleaseHost { host, unless_reserved: false },
    }
}

fn run(state: &mut crate::State, command: Command) -> Result<Vec<crate::Event>, Rejection> {
    let events = state.decide(Time(0), &command.into())?;
    for event in &events {
        state.apply(Time(0), event);
    }
    Ok(events)
}

#[test]
fn invariants_hold_after_any_commands() {
    let steps = prop::collection::vec((0..12_u8, 0..HOSTS.len(), any::<bool>()), 0..80);
    let seeded = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let result = TestRunner::new_with_rng(ProptestConfig::default(), seeded).run(&steps, |steps| {
        let mut all = crate::State::default();
        for (kind, host, flag) in steps {
            let before = all.ingress.clone();
            let _ = run(&mut all, command(&before, kind, HOSTS[host], flag));
            let state = &all.ingress;
            for (name, it) in &state.hosts {
                prop_assert!(state.foreign_owner(name, &it.namespace).is_none());
                prop_assert!(before.hosts.get(name).is_none_or(|old| old == it));
            }
            let mut pending = state.orders.keys().chain(state.failures.keys());
            prop_assert!(
                pending.all(|it| state.hosts.contains_key(it) && state.uploaded(it).is_none())
            );
            prop_assert!(state.acme.is_some() || state.orders.is_empty());
            prop_assert!(before.authority.is_none() || before.authority == state.authority);
            let was_uploaded = before.uploaded(HOSTS[host]).is_some();
            prop_assert!(kind >= 9 || !was_uploaded || before.certificates == state.certificates);
        }
        Ok(())
    });
    result.expect("the invariants hold");
}

#[test]
fn failed_orders_back_off() {
    let mut all = crate::State::default();
    let mut step = |kind| {
        run(&mut all, command(&State::default(), kind, HOSTS[0], true)).expect("accepted");
        all.ingress.failures.get(HOSTS[0]).map(|it| it.retry_at.0 / 60_000)
    };
    step(4);
    assert_eq!([6; 8].map(&mut step), [1, 3, 9, 27, 81, 243, 360, 360].map(Some));
    assert_eq!([8, 6, 7].map(&mut step), [None, Some(1), None]);
}

/// Runs commands about one host, and returns the names of their events.
fn steps(all: &mut crate::State, host: &str, kinds: &[(u8, bool)]) -> Vec<&'static str> {
    let mut names = Vec::new();
    for (kind, flag) in kinds {
        let command = command(&all.ingress, *kind, host, *flag);
        names.extend(run(all, command).expect("accepted").iter().map(crate::Event::name));
    }
    names
}

#[test]
fn an_order_lasts_until_its_error_is_final_and_the_server_can_extend_the_delay() {
    let mut all = crate::State::default();
    steps(&mut all, HOSTS[0], &[(1, true), (4, true), (5, true)]);
    let mut fail = |is_final, requested_ms| {
        let (host, cause) = (HOSTS[0].into(), String::new());
        run(&mut all, Command::FailCertificateOrder { host, cause, is_final, requested_ms })
            .expect("accepted");
        (all.ingress.orders.len(), all.ingress.failures[HOSTS[0]].retry_at.0 / 1000)
    };
    assert_eq!(fail(false, 2000), (1, 5));
    assert_eq!(fail(false, 86_400_000), (1, 86_400));
    assert_eq!(fail(true, 0), (0, 540));
    assert_eq!(fail(false, u64::MAX), (0, 7 * 86_400));
}

#[test]
fn a_suggested_renewal_applies_only_to_its_certificate_and_yields_to_an_operator() {
    let mut all = crate::State::default();
    steps(&mut all, HOSTS[0], &[(4, true), (7, true)]);
    let schedule = |all: &mut crate::State, chain: &str| {
        let (host, chain) = (HOSTS[0].into(), chain.into());
        run(all, Command::ScheduleRenewal { host, chain, renew_at: Time(30) }).expect("accepted");
        all.ingress.certificates[HOSTS[0]].renew_at
    };
    assert_eq!([schedule(&mut all, "other"), schedule(&mut all, "chain")], [Time(60), Time(30)]);
    steps(&mut all, HOSTS[0], &[(8, true)]);
    assert_eq!(schedule(&mut all, "chain"), Time(0));
}

#[test]
fn a_removed_upload_is_served_until_acme_has_replaced_it() {
    for name in [HOSTS[0], HOSTS[2]] {
        let mut all = crate::State::default();
        let issuer =
            |all: &crate::State| all.ingress.served(HOSTS[0]).expect("served").1.issuer.clone();
        steps(&mut all, HOSTS[0], &[(1, true), (4, true), (7, false)]);
        assert_eq!(steps(&mut all, name, &[(9, true), (10, true)])[1], "CertificateRetired");
        assert_eq!(steps(&mut all.clone(), name, &[(10, true)]), ["CertificateDeleted"]);
        steps(&mut all, HOSTS[0], &[(5, true)]);
        assert_eq!(issuer(&all), Issuer::Retired);
        steps(&mut all, HOSTS[0], &[(7, true)]);
        assert_eq!(issuer(&all), Issuer::Acme("url".into()));
        assert!(!all.ingress.stands_in(HOSTS[2], HOSTS[0], Time(0)));
    }
}

#[test]
fn names_are_checked_and_classified() {
    for name in ["localhost", "a.b-c.org", "*.example.org", "10.0.0.1"] {
        assert_eq!(names::check(name), Ok(()), "{name}");
    }
    for name in ["", "*", "*.org", "a.*.org", "A.org", "a.org.", "a.org:80", "-a.org", "ä.org"] {
        assert!(names::check(name).is_err(), "{name}");
    }
    assert!(names::is_public("shop.example.org"));
    for name in ["shop", "shop.internal", "a.home.arpa", "10.0.0.1", "*.example.org"] {
        assert!(!names::is_public(name), "{name}");
    }
}

#[test]
fn every_command_still_records_its_stored_sample() {
    let (mut all, mut lines) = (crate::State::default(), String::new());
    for kind in 0..12 {
        // While ACME is enabled, an upload would be retired.
        all.ingress.acme.take_if(|_| kind == 10);
        let command = command(&all.ingress, kind, HOSTS[0], true);
        for event in run(&mut all, command).expect("accepted") {
            let _ = write!(lines, "{} ", event.name());
            for byte in rmp_serde::to_vec_named(&event).expect("encodable") {
                let _ = write!(lines, "{byte:02x}");
            }
            lines.push('\n');
        }
    }
    assert!(include_str!("golden.txt").starts_with(&lines), "\n{lines}");
}
