//! Tests of the master string parser and of the state that survives a resubscription.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use protocol::v1::framework_info::{Capability, capability};
use protocol::v1::scheduler::Call;
use protocol::v1::scheduler::call::{Revive, Subscribe, Suppress, Type};
use protocol::v1::{Filters, OfferId};

use super::offers::OfferTracker;
use crate::calls;
use crate::config::{Masters, redirect_target};

#[test]
fn masters_are_read_from_a_file() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, "master@a:1, b,[::1]:2\n").expect("written");
    let masters = Masters::load(&format!("file://{}", file.path().display())).expect("valid");
    assert_eq!(masters.texts(), ["a:1", "b:5050", "[::1]:2"]);
}

#[test]
fn invalid_masters_are_rejected() {
    for text in ["", "local", "a:", "a:0", "a:65536", "a:1,", "http://a:1", "u@a:1", "zk://a:1"] {
        assert!(Masters::parse(text).is_err(), "{text}");
    }
}

#[test]
fn suppressed_roles_survive_resubscription() {
    let mut subscribe = Subscribe::default();
    calls::update_subscription(&mut subscribe, calls::of(Type::Suppress));
    assert_eq!(subscribe.suppressed_roles, ["*"]);
    subscribe.framework_info.roles = vec!["a".into(), "b".into()];
    subscribe.framework_info.capabilities =
        vec![Capability { r#type: Some(capability::Type::MultiRole.into()) }];
    let suppress = Some(Suppress { roles: vec!["b".into()] });
    let revive = Some(Revive { roles: vec!["b".into()] });
    for (call, expected) in [
        (calls::of(Type::Revive), ""),
        (Call { suppress, ..calls::of(Type::Suppress) }, "b"),
        (calls::of(Type::Suppress), "a,b"),
        (Call { revive, ..calls::of(Type::Revive) }, "a"),
    ] {
        calls::update_subscription(&mut subscribe, call);
        assert_eq!(subscribe.suppressed_roles.join(","), expected);
    }
}

#[test]
fn declines_merge_only_with_equal_filters() {
    let decline =
        |refuse_seconds| calls::decline(vec![OfferId::default()], Filters { refuse_seconds });
    let mut queued = decline(None);
    assert!(calls::merge_declines(&mut queued, &decline(None)));
    assert!(!calls::merge_declines(&mut queued, &decline(Some(1.0))));
    assert_eq!(calls::offer_ids(&queued).len(), 2);
}

#[test]
fn resent_offers_are_hidden_and_missing_ones_rescinded() {
    let mut offers = OfferTracker::default();
    for id in ["held", "queued", "used-later", "missing"] {
        assert!(offers.receive(id));
    }
    offers.release("queued");
    offers.resubscribe(["queued".to_owned()].into_iter());
    offers.release("used-later");
    for id in ["held", "queued", "used-later"] {
        assert!(!offers.receive(id), "{id}");
    }
    assert!(offers.receive("new"));
    assert_eq!(offers.take_missing(), ["missing"]);
    assert!(offers.receive("missing"), "a late offer would otherwise never be used");
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn master_lists_and_redirects_round_trip(
        addresses in prop::collection::vec(r"([a-z0-9.-]{1,12}|\[::[1-9]\]):[1-9][0-9]{0,3}", 1..6),
    ) {
        let target = redirect_target(&format!("//{}/api/v1/scheduler", addresses[0]));
        prop_assert_eq!(target.as_ref(), addresses.first());
        prop_assert_eq!(Masters::parse(&addresses.join(",")).ok().map(|it| it.texts()), Some(addresses));
    }

    #[test]
    fn any_accepted_master_is_a_valid_host_header(text in r"(master@|a|:1|[,:@/%\[\] \né]){0,6}") {
        if let Ok(Masters::Addresses(addresses, _)) = Masters::parse(&text) {
            for address in addresses {
                prop_assert!(http::HeaderValue::try_from(&address).is_ok());
                prop_assert_eq!(redirect_target(&format!("//{address}")), Some(address));
            }
        }
    }
}
