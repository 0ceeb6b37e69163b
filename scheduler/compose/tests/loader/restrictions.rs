//! A setting that restricts or protects is honored or rejected, unless the deployed release has ignored it.

use compose::{Application, Project, Target, Workload};
use scheduler_core::template::{Mount, MountSource};
use serde_json::json;

use crate::translation::translate;

/// Translates a service with further keys, which are in line 4.
fn web(keys: &str, is_lenient: bool) -> Result<Application, String> {
    let text = format!(
        "services:\n  web:\n    image: a\n    {keys}\nsecrets: {{key: {{file: a}}}}\nconfigs: {{site: {{content: a}}}}"
    );
    translate(&text, &Target { is_lenient, ..Target::default() })
}

fn workload(keys: &str, is_lenient: bool) -> Workload {
    let mut workload = web(keys, is_lenient).expect(keys).workloads.remove(0);
    let store = |upload: &compose::Upload| {
        let (path, source) = (upload.target.clone(), MountSource::File(String::new()));
        Ok::<_, ()>(Mount { path, source, read_only: true, mode: None, owner: None })
    };
    workload.mount_uploads(store).expect("stored");
    workload
}

#[test]
fn secrets_and_configs_have_their_owner_and_mode() {
    for (keys, strict, lenient) in [
        (
            "uid: '999', gid: '70', mode: 0600",
            json!([0o600, {"uid": 999, "gid": 70}]),
            json!([null, null]),
        ),
        ("gid: '70'", json!([null, {"gid": 70}]), json!([null, null])),
        ("uid: '0', mode: 0400", json!([0o400, {"uid": 0}]), json!([0o400, null])),
        ("mode: 0440", json!([0o440, null]), json!([0o440, null])),
    ] {
        for entry in ["secrets: [{source: key", "configs: [{source: site"] {
            let found = [false, true].map(|is_lenient| {
                let workload = workload(&format!("{entry}, {keys}}}]"), is_lenient);
                let mount = &workload.template().containers[0].mounts[0];
                json!([mount.mode, mount.owner])
            });
            assert_eq!([&found[0], &found[1]], [&strict, &lenient], "{entry}, {keys}");
        }
    }
    let error = web("secrets: [{source: key, uid: postgres}]", false).expect_err("a name");
    assert_eq!(error, "compose.yaml:4: services.web.secrets[0].uid: expected a numeric id");
}

/// Other bytes would make an unchanged project a new release.
#[test]
fn a_lenient_release_stores_its_source_unchanged() {
    let text = "services: {web: {image: a}}".to_owned();
    let project = Project::from_text(&text, Some("shop".into()), "").expect("it loads");
    assert!(json!(project.release_source(true)).get("is_strict").is_none());
    assert!(project.release_source(false).is_strict);
    assert!(project.source.has_texts([&text]) && !project.source.has_texts([&format!("{text} #")]));
}
