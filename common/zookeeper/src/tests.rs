//! Tests of the URL and entry parsers. The live scenario `zookeeper` covers publishing and detection.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::{Url, entry};

#[test]
fn urls_are_normalized() {
    for (text, expected) in [
        ("zk://a:1,b:2/mesos\n", "zk://a:1,b:2/mesos"),
        ("zk://a/prod/mesos/", "zk://a:2181/prod/mesos"),
        ("zk://[::1],[::2]:5/m", "zk://[::1]:2181,[::2]:5/m"),
    ] {
        assert_eq!(text.parse::<Url>().expect(text).to_string(), expected);
    }
}

#[test]
fn errors_name_the_invalid_part() {
    for (text, expected) in [
        ("a:1/m", "the scheme"),
        ("zk://a:1", "path is missing"),
        ("zk://a:1/", "path is missing"),
        ("zk://a:1/m//n", "znode name"),
        ("zk://a:1,/m", "a host"),
        ("zk://a:65536/m", "a port"),
        ("zk://user@a/m", "the credentials"),
    ] {
        let error = text.parse::<Url>().expect_err(text).to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn an_entry_yields_the_hostname_before_the_ip() {
    let data = br#"{"address":{"hostname":"m1","ip":"10.0.0.1","port":5050},"id":"x","ip":16777226,"port":5050}"#;
    let info = entry::parse(data).expect("a MasterInfo");
    assert_eq!(entry::addresses(&info), ["m1:5050", "10.0.0.1:5050"]);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn accepted_urls_round_trip(text in r"zk://([ab]{1,2}(:[0-9]{1,5})?|[,:\[\]é]){1,3}(/[a.é]{0,2}){0,2}") {
        if let Ok(url) = text.parse::<Url>() {
            prop_assert_eq!(url.to_string().parse(), Ok(url));
        }
    }

    #[test]
    fn passwords_are_used_but_never_shown(password in "SECRET[^/]{0,12}") {
        let url: Url = format!("zk://user:{password}@a:1/m").parse()?;
        let shown = format!("{url} {url:?}");
        prop_assert!(!shown.contains("SECRET"));
        let credentials = url.ensemble.auth.map(|auth| auth.credentials);
        prop_assert_eq!(credentials, Some(format!("user:{password}").into_bytes()));
    }

    #[test]
    fn entries_are_sorted_and_other_children_skipped(
        mut sequences in prop::collection::vec(0..i64::from(i32::MAX), 0..8),
        mut children in prop::collection::vec(r"log_replicas|json\.info_.{0,6}|.{0,12}", 0..8),
    ) {
        children.extend(sequences.iter().copied().map(entry::name));
        sequences.sort_unstable();
        prop_assert_eq!(entry::sequences(&children), sequences);
    }
}
