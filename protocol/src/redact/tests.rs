//! Tests masking of text, typed messages and JSON.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::json;

use super::{redacted, uri_passwords};
use crate::v1::ExecutorInfo;

#[test]
fn only_passwords_are_masked() {
    for (text, expected) in [
        ("fetch 'http://me:p@ss@h:80/a@b' failed", "fetch 'http://me:***@h:80/a@b' failed"),
        ("ftp://a:b@c,https://token@d", "ftp://a:***@c,https://***@d"),
        ("http://me:two words@h/a", "http://me:***@h/a"),
        ("fetch 'http://me:1\"@ b@h/a': 404", "fetch 'http://me:***@h/a': 404"),
        ("curl http://h:$PORT && scp a@b:/c .", "curl http://h:$PORT && scp a@b:/c ."),
        ("https://token:@d", "https://***@d"),
        ("s3n://key:se/cret@bucket/a", "s3n://key:***@bucket/a"),
    ] {
        assert_eq!(uri_passwords(text), expected);
    }
    for text in ["http://h:80/a@b", "http://[::1]:80/a@b", "ssh://git@h", "http://h a:b@c", "://"] {
        assert_eq!(uri_passwords(text), text);
    }
}

#[test]
fn typed_and_json_redaction_agree() {
    let secret = json!({"type": "VALUE", "value": {"data": "hush"}});
    let executor: ExecutorInfo = serde_json::from_value(json!({
        "executor_id": {"value": "e"},
        "command": {
            "value": "curl http://me:hush@h",
            "uris": [{"value": "http://me:hush@h/a"}],
            "environment": {"variables": [
                {"name": "A", "type": "SECRET", "secret": secret},
                {"name": "B", "value": "visible"},
            ]},
        },
        "container": {
            "type": "MESOS",
            "volumes": [{"mode": "RO", "container_path": "p", "source": {"secret": secret}}],
            "mesos": {"image": {"type": "DOCKER", "docker": {
                "name": "n", "config": secret, "credential": {"principal": "p", "secret": "hush"},
            }}},
        },
    }))
    .expect("an executor");
    let mut tree = json!(executor);
    assert_eq!(tree.to_string().matches("hush").count(), 6);
    super::json(&mut tree);
    assert_eq!(tree, json!(redacted(executor)));
    assert!(!tree.to_string().contains("hush") && tree.to_string().contains("visible"), "{tree}");
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_password_is_masked_in_any_context(
        before in "(://|[a:@/é ]){0,12}",
        password in "X[X:@%é']{0,8}",
        after in "(://|[a:@/é ]){0,12}",
    ) {
        let text = format!("{before}http://me:{password}@host{after}");
        prop_assert!(!uri_passwords(&text).contains('X'));
    }
}
