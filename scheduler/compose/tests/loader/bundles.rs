//! The source that a release stores, and the form in which a viewer sees it.

use compose::{Project, redact};

use super::project;

const FILE: &str = "
# $COMMENTED is hunter2
include: [parts/db.yaml]
x-shared: &shared {TOKEN: hunter2, INHERITED: null, UNRELATED: literal}
services:
  web:
    image: web:${TAG}
    command: [serve, --password=hunter2, $$ESCAPED]
    environment: *shared
    env_file: web.env
    deploy: {replicas: 2, labels: {users: hunter2}}
    secrets: [key]
    configs: [settings]
secrets: {key: {environment: KEY}}
configs: {settings: {content: hunter2}}
";

#[test]
fn a_source_loads_again_without_its_files_and_has_only_the_variables_in_use() {
    let (root, mut options) = project(&[
        ("compose.yaml", FILE),
        ("compose.override.yaml", "services: {web: {ports: ['80:80']}}"),
        ("parts/db.yaml", "services: {db: {image: db, volumes: ['./init:/init:ro']}}"),
        ("web.env", "A=1"),
        (".env", "TAG=1\nUNUSED=private"),
    ]);
    options.environment.extend(
        ["COMMENTED", "ESCAPED", "UNRELATED", "KEY"].map(|name| (name.into(), "private".into())),
    );
    options.environment.insert("INHERITED".into(), "yes".into());
    let original = Project::load(&options).expect("valid");
    drop(root);
    assert!(!format!("{:?}", original.source).contains("private"));
    let again = Project::from_bundle(&original.source, "").expect("valid");
    assert_eq!((again.to_json(), &again.source), (original.to_json(), &original.source));
    assert_eq!(
        Project::from_bundle(&original.source, "TAG=2").expect("valid").to_json()["services"]["web"]
            ["image"],
        "web:2"
    );
}

#[test]
fn a_viewer_sees_the_structure_and_no_free_text() {
    let shown = redact(FILE);
    assert!(
        ["image: web:${TAG}", "replicas: 2", "TOKEN: <hidden>"]
            .iter()
            .all(|line| shown.contains(line)),
        "{shown}"
    );
    for text in [
        FILE,
        "hunter2",
        "a: [hunter2",
        "services: {web: {environment: [A=hunter2], labels: {B=hunter2}}}",
    ] {
        assert!(!redact(text).contains("hunter2"), "{text}");
    }
}
