//! The hosts that may be called, the recipients of a notification, and the accounting of a queue.

use std::sync::Arc;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use statemachine::Time;

use super::{
    Command, Format, Hosts, Kind, Member, Notification, Outage, PENDING_MAX, Severity, Subscription,
};
use crate::State;

fn hosts(entries: &str) -> Result<Hosts, String> {
    Hosts::default().changed(&entries.split(' ').map(String::from).collect::<Vec<_>>(), &[])
}

fn run(state: &mut State, command: Command) {
    for event in state.decide(Time(1), &command.into()).unwrap_or_default() {
        state.apply(Time(1), &event);
    }
}

fn with_webhooks(webhooks: &[(&str, &[Kind], &[&str])]) -> State {
    let mut state = State::default();
    state.webhooks.hosts = hosts("a.test").expect("valid");
    for (name, kinds, workloads) in webhooks {
        let subscription = Subscription {
            url: "https://a.test/secret".into(),
            kinds: kinds.iter().copied().collect(),
            workloads: workloads.iter().map(|it| (*it).into()).collect(),
            ..Subscription::default()
        };
        run(&mut state, Command::SetWebhook { webhook: (*name).into(), subscription });
    }
    state
}

#[test]
fn a_url_needs_a_listed_host() {
    let listed = hosts("A.test *.b.test:8443 10.1.0.0/16 127.0.0.1:9000").expect("valid");
    for allowed in [
        "https://a.test/x",
        "http://A.TEST:81",
        "https://x.y.b.test:8443",
        "http://10.1.2.3",
        "http://127.0.0.1:9000",
    ] {
        assert!(listed.check_url(allowed).is_ok(), "{allowed}");
    }
    for rejected in [
        "https://a.test.c.test",
        "https://a.test@c.test",
        "https://xb.test:8443",
        "https://x.b.test",
        "http://10.2.0.1",
        "http://127.0.0.1:9001",
        "http://[::ffff:127.0.0.1]:9001",
        "ftp://a.test",
        "a.test",
    ] {
        assert!(listed.check_url(rejected).is_err(), "{rejected}");
    }
    for invalid in ["", "*", "a.*.test", "https://a.test", "a.test/x", "10.0.0", "a.test:x"] {
        assert!(hosts(invalid).is_err(), "{invalid}");
    }
}

#[test]
fn a_name_reaches_only_public_and_listed_addresses() {
    let listed = hosts("a.test 10.1.0.0/16 127.0.0.1:9000").expect("valid");
    let admits = |it: &str| listed.admits(it.parse().expect("an address"));
    let allowed = ["203.0.113.7:443", "[2001:db8::1]:443", "10.1.0.9:80", "127.0.0.1:9000"];
    assert!(allowed.into_iter().all(admits));
    for rejected in [
        "127.0.0.1:80",
        "0.0.0.0:9000",
        "10.2.0.1:80",
        "168.63.129.16:80",
        "169.254.1.1:80",
        "100.64.0.1:80",
        "192.168.0.1:80",
        "[::1]:9000",
        "[::ffff:10.2.0.1]:80",
        "[fd00::1]:80",
        "[2002:a02:1::]:80",
    ] {
        assert!(!admits(rejected), "{rejected}");
    }
}

#[test]
fn a_webhook_receives_its_selection_within_its_namespace() {
    let state = with_webhooks(&[
        ("all", &[], &[]),
        ("missed", &[Kind::RunMissed], &[]),
        ("shop.own", &[], &["*"]),
        ("some", &[], &["shop.back*", "/web"]),
    ]);
    for (workload, expected) in [
        ("shop.backup", "all shop.own some"),
        ("/shop/web", "all shop.own"),
        ("/shop", "all"),
        ("shopping.backup", "all"),
        ("/web", "all some"),
    ] {
        assert_eq!(state.webhooks.recipients(Kind::RunFailed, workload).join(" "), expected);
    }
    assert_eq!(state.webhooks.recipients(Kind::BackupFailed, "/shop").join(" "), "all shop.own");
}

#[test]
fn a_full_queue_drops_and_counts_the_oldest() {
    let mut state = with_webhooks(&[("a", &[], &[])]).webhooks;
    for _ in 0..PENDING_MAX + 2 {
        let event = state.queue(Time(1), vec!["a".into()], Notification::default());
        state.apply(Time(1), &event);
    }
    let webhook = &state.webhooks["a"];
    assert_eq!((webhook.dropped, webhook.pending.keys().next()), (2, Some(&3)));
}

#[test]
fn repeated_commands_about_an_outage_queue_one_begin_and_one_end() {
    let mut state = with_webhooks(&[("a", &Kind::OF_OUTAGES, &[]), ("released", &[], &[])]);
    let (key, severity) = (Arc::<str>::from("service-down /web"), Severity::Critical);
    let member = Member { subject: key.clone(), root: key.clone(), key, severity, group: None };
    for webhook in ["a", "a", "released"].map(Arc::<str>::from) {
        let (outage, members) = (Outage::default(), vec![member.clone()]);
        run(&mut state, Command::BeginOutage { webhook, outage, members });
    }
    for _ in 0..2 {
        run(&mut state, Command::EndOutage { webhook: "a".into(), number: 1, end: Time(1) });
    }
    let kinds = |name: &str| -> Vec<Kind> {
        state.webhooks.webhooks[name].pending.values().map(|it| it.kind).collect()
    };
    assert_eq!((kinds("a"), kinds("released")), (Kind::OF_OUTAGES.to_vec(), Vec::new()));
}

#[test]
fn settings_that_a_format_cannot_use_are_rejected() {
    let state = with_webhooks(&[]);
    for (format, kinds, link, is_valid) in [
        (Format::Heartbeat, &[][..], None, true),
        (Format::Heartbeat, &[Kind::RunFailed][..], None, false),
        (Format::Alertmanager, &[Kind::OutageBegan][..], None, false),
        (Format::Slack, &[Kind::OutageBegan][..], Some("https://ui.test/mesolith"), true),
        (Format::Slack, &[][..], Some("javascript:alert(1)"), false),
        (Format::Slack, &[][..], Some("https://user:password@ui.test"), false),
    ] {
        let subscription = Subscription {
            url: "https://a.test".into(),
            kinds: kinds.iter().copied().collect(),
            format,
            link: link.map(Into::into),
            ..Subscription::default()
        };
        let command = Command::SetWebhook { webhook: "a".into(), subscription };
        let events = state.decide(Time(1), &command.into());
        assert_eq!(events.is_ok(), is_valid, "{format:?} {kinds:?} {link:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(60), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_notification_is_pending_until_it_is_delivered(steps in prop::collection::vec((0..3_u8, 0..20_u64), 0..60)) {
        let (mut state, webhook) = (with_webhooks(&[("a", &[], &[])]), Arc::<str>::from("a"));
        let mut expected = std::collections::BTreeSet::new();
        for (kind, number) in steps {
            let webhook = webhook.clone();
            let command = match kind {
                0 => {
                    expected.insert(state.webhooks.latest + 1);
                    Command::TestWebhook { webhook }
                }
                1 => {
                    expected.remove(&number);
                    Command::ConfirmDelivery { webhook, numbers: vec![number, number] }
                }
                _ => Command::FailDelivery { webhook, cause: number.to_string() },
            };
            run(&mut state, command);
            let own = &state.webhooks.webhooks["a"];
            prop_assert!(own.pending.keys().eq(&expected));
            prop_assert_eq!(own.delivered + own.pending.len() as u64, state.webhooks.latest);
            prop_assert!(own.failure.is_none() || !own.pending.is_empty());
        }
    }
}
