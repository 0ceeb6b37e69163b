//! `build`, and the health check of an image.

use compose::{OneOff, Project, Pulling, Target};
use serde_json::{Value, json};

use crate::project;

fn load(text: &str) -> Project {
    let (_root, options) = project(&[("compose.yaml", text)]);
    Project::load(&options).expect("it loads")
}

fn container(project: &Project, target: &Target) -> Value {
    let mut workloads = project.translate(target).expect("valid").workloads;
    json!(workloads.pop().expect("a workload").template().containers[0])
}

#[test]
fn only_a_pull_policy_lets_a_registry_stand_in_for_a_build() {
    for (policy, expected) in [
        ("", Pulling::OnRequest),
        ("pull_policy: never", Pulling::Never),
        ("pull_policy: missing", Pulling::Allowed),
        ("pull_policy: if_not_present", Pulling::Allowed),
        ("pull_policy: always", Pulling::Allowed),
    ] {
        let project = load(&format!("services: {{web: {{build: ., image: site, {policy}}}}}"));
        assert_eq!(project.builds().0[0].pulling, expected, "{policy}");
    }
}

#[test]
fn a_build_becomes_flags_and_names_its_image() {
    let project = load(
        "services:\n  Web:\n    depends_on: [z]\n    platform: linux/arm64\n    build: {context: app, dockerfile: Other, target: prod, \
         args: [A=1, SET, UNSET], no_cache: true, secrets: [key], additional_contexts: {base: 'service:z'}, sbom: true}\n  \
         z: {build: ., image: 'r.example/z:1', pull_policy: build}\nsecrets: {key: {environment: SET}}",
    );
    let (builds, warnings) = project.builds();
    let names: Vec<_> = builds.iter().map(|it| (&*it.image, it.is_forced, it.pulling)).collect();
    assert_eq!(
        names,
        [("r.example/z:1", true, Pulling::OnRequest), ("shop-web", false, Pulling::Never)]
    );
    let web = &builds[1];
    assert_eq!((&web.context, &*web.dockerfile), (&format!("{}/app", project.directory), "Other"));
    assert_eq!(
        web.flags.join(" "),
        "--target=prod --build-arg=A=1 --build-arg=SET=outer --build-context=base=docker-image://r.example/z:1 \
         --no-cache --secret=id=key,env=SET --platform=linux/arm64"
    );
    assert_eq!(warnings.iter().map(|it| &*it.key).collect::<Vec<_>>(), ["services.Web.build.sbom"]);
    let run = OneOff { service: "Web".into(), name: "run-1".into(), ..OneOff::default() };
    for one_off in [None, Some(run)] {
        assert_eq!(
            container(&project, &Target { one_off, ..Target::default() })["image"]["name"],
            "shop-web"
        );
    }
}

#[test]
fn a_service_without_a_test_has_the_check_of_its_image() {
    let check = |keys: &str| {
        let project = load(&format!("services: {{web: {{image: a, {keys}}}}}"));
        container(&project, &Target::default())["healthChecks"][0].clone()
    };
    assert_eq!(check("")["probe"], json!({"image": {}}));
    let tuned = check("healthcheck: {interval: 2s, retries: 5}");
    assert_eq!((&tuned["probe"]["image"]["retries"], &tuned["interval"]), (&json!(5), &json!(2.0)));
    assert!(check("healthcheck: {test: 'true'}")["probe"]["command"].is_object());
    for keys in
        ["healthcheck: {disable: true}", "healthcheck: {test: [NONE]}", "x-mesolith: {job: true}"]
    {
        assert_eq!(check(keys), Value::Null, "{keys}");
    }
}
