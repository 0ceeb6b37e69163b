//! The settings of autoscaling, and the lines of their contradictions.

use compose::Target;
use serde_json::json;

use crate::translation::translate;

/// Writes one key of the service in line 4, `autoscale` in line 6, and one setting per line from 7 on.
fn file(key: &str, settings: &str) -> String {
    let settings = settings.replace(", ", "\n        ");
    format!(
        "services:\n  web:\n    image: a\n    {key}\n    x-mesolith:\n      autoscale:\n        {settings}\nvolumes: {{data: }}"
    )
}

#[test]
fn the_minimum_and_the_initial_count_default_to_each_other() {
    for (key, settings) in [("scale: 2", "max: 9"), ("volumes: ['data:/data']", "min: 2, max: 9")] {
        let text = file(key, &format!("{settings}, cpus: 0.5, scale_down_after: 1m"));
        let definition =
            json!(translate(&text, &Target::default()).expect("valid").workloads[0].definition);
        assert_eq!(definition["instances"], 2);
        assert_eq!(
            definition["lifecycle"]["autoscale"],
            json!({"min": 2, "max": 9, "cpus": 0.5, "scaleDownAfter": 60.0})
        );
    }
}

#[test]
fn a_contradiction_is_rejected_with_its_line() {
    for (key, settings, line, cause) in [
        ("", "min: 3, max: 2, cpus: 1", 8, "at least the minimum"),
        ("", "min: 0, max: 2, cpus: 1", 7, "at least 1"),
        ("", "max: -2, cpus: 1", 7, "a whole number"),
        ("", "max: 4000000000, cpus: 1", 7, "at most 100000"),
        ("", "cpus: 1", 6, "requires `max`"),
        ("", "max: 2", 6, "requires a target"),
        ("", "max: 2, cpus: 0", 8, "at least 0.001"),
        ("", "max: 2, cpus: 70%", 8, "a number per instance"),
        ("", "max: 2, cpus: NaN", 8, "a number per instance"),
        ("", "max: 2, memory: 1", 8, "with the keys"),
        ("", "max: 2, requests: 50", 8, "requires a route"),
        ("", "max: 2, cpus: 1, scale_down_after: 48h", 9, "at most 24 hours"),
        ("cpus: 0.5", "max: 2, cpus: 0.5", 8, "CPU limit"),
        ("deploy: {replicas: 5}", "min: 1, max: 2, cpus: 1", 4, "within the range"),
        ("deploy: {mode: global}", "max: 2, cpus: 1", 6, "per agent"),
        ("deploy: {mode: replicated-job}", "max: 2, cpus: 1", 6, "with the keys"),
        ("volumes: ['data:/data']", "max: 2, cpus: 1", 6, "only one instance may write"),
        ("container_name: web", "max: 2, cpus: 1", 4, "one container"),
    ] {
        let errors = translate(&file(key, settings), &Target::default()).expect_err(settings);
        let is_expected =
            |error: &str| error.contains(&format!("compose.yaml:{line}:")) && error.contains(cause);
        assert!(errors.lines().any(is_expected), "{key} {settings}: {errors}");
    }
}
