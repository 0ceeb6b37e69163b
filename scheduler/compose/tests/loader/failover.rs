//! The setting `failover`, and the lines of its contradictions.

use compose::Target;
use serde_json::json;

use crate::translation::translate;

const NAMED: &str = "volumes: ['data:/data']";

/// Writes one key of the service in line 4, and `failover` in line 6.
fn file(key: &str, setting: &str) -> String {
    format!(
        "services:\n  db:\n    image: a\n    {key}\n    x-mesolith:\n      failover: {setting}\nvolumes: {{data: }}"
    )
}

#[test]
fn the_maximum_loss_is_a_duration() {
    let translated = translate(&file(NAMED, "{max_loss: 10m}"), &Target::default()).expect("valid");
    let definition = json!(translated.workloads[0].definition);
    assert_eq!(definition["lifecycle"]["failover"], json!({"maxLoss": 600.0}));
}

#[test]
fn a_contradiction_is_rejected_with_its_line() {
    for (key, setting, cause) in [
        (NAMED, "{max_loss: 30s}", "at least 2 minutes"),
        (NAMED, "{max_loss: soon}", "a duration"),
        (NAMED, "{}", "requires `max_loss`"),
        (NAMED, "true", "max_loss"),
        (NAMED, "{max_loss: 10m, back: true}", "with the keys"),
        ("", "{max_loss: 10m}", "requires a named or persistent volume"),
        ("volumes: ['data:/data:ro']", "{max_loss: 10m}", "requires a named or persistent volume"),
        ("volumes: ['data:/data', '/srv/log:/log']", "{max_loss: 10m}", "path of the host"),
    ] {
        let errors = translate(&file(key, setting), &Target::default()).expect_err(setting);
        let is_expected = |error: &str| error.contains("compose.yaml:6:") && error.contains(cause);
        assert!(errors.lines().any(is_expected), "{key} {setting}: {errors}");
    }
}
