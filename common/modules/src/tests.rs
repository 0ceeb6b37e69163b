//! Tests of manifests and supervision. The live scenarios cover calls to real modules.

use std::fs;
use std::os::unix::fs::symlink;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::{Authenticators, Authorizer, ManifestFlags, Modules, manifest};

fn flags(manifest: &str) -> ManifestFlags {
    ManifestFlags {
        modules: Some(manifest.to_owned()),
        modules_dir: None,
        module_timeout: Duration::from_secs(5),
    }
}

fn declare(file: &str, name: &str) -> String {
    let module = json!({"name": name, "parameters": [{"key": "k", "value": "v"}]});
    json!({"libraries": [{"file": file, "modules": [module]}]}).to_string()
}

#[test]
fn relative_paths_start_at_the_manifest() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = |name| directory.path().join(name);
    symlink("/bin/true", path("program")).expect("linked");
    fs::write(path("b.json"), declare("program", "second")).expect("written");
    fs::write(path("a"), declare("program", "first")).expect("written");
    let one = flags(&format!("file://{}", path("b.json").display()));
    let found = manifest::load(&one).expect("valid");
    assert_eq!((&found[0].executable, found[0].parameters["k"].as_str()), (&path("program"), "v"));

    let modules_dir = Some(directory.path().to_owned());
    let all = manifest::load(&ManifestFlags { modules_dir: modules_dir.clone(), ..flags("") })
        .expect("valid");
    assert_eq!(all.iter().map(|it| it.name.as_str()).collect::<Vec<_>>(), ["first", "second"]);
    let error = manifest::load(&ManifestFlags { modules_dir, ..one }).expect_err("a duplicate");
    assert!(error.to_string().contains("'second' is declared twice"), "{error}");
}

#[test]
fn invalid_manifests_are_explained() {
    for (text, expected) in [
        (declare("/usr/lib/libfoo.so", "foo"), "libfoo.so is a C++ library"),
        (declare("libfoo.so.1", "foo"), "is a C++ library"),
        (declare("foo", "foo").replace("file", "name"), "libfoo.so is a C++ library"),
        (declare("/no/such/file", "foo"), "No such file"),
        (declare("/", "foo"), "not an executable file"),
        (declare("/bin/true", "a,b"), "invalid module name"),
        (r#"{"library":[]}"#.to_owned(), "unknown field `library`"),
        ("{".to_owned(), "EOF"),
        ("/dev/zero".to_owned(), "larger than 1 MiB"),
    ] {
        let error = manifest::load(&flags(&text)).expect_err(&text).to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_check_reports_undeclared_names() {
    let single_objects = declare("/bin/true", "known").replace(['[', ']'], "");
    let problems = flags(&single_objects).check(&[("hooks", "known"), ("allocator", "typo")]);
    assert!(
        matches!(&problems[..], [only] if only.to_string().starts_with("--allocator: 'typo'")),
        "{problems:?}"
    );
}

#[test]
fn stock_and_default_names_need_no_process() {
    let name = "org_apache_mesos_FixedResourceEstimator";
    let modules =
        Modules::start(&flags(&declare("libfixed_resource_estimator.so", name))).expect("valid");
    assert!(!modules.contains(name));
    assert!(Authorizer::select(&modules, "authorizer", "local").expect("built in").is_none());
    let basic = Authenticators::select(&modules, "http-authenticators", &["basic".to_owned()]);
    basic.expect("built in");
}

#[test]
fn a_failing_module_is_reported_and_restarted() {
    let modules = Modules::start(&flags(&declare("/bin/false", "broken"))).expect("valid");
    let error = |name| modules.select("hooks", name, "Hook").expect_err(name).to_string();
    assert!(error("broken").contains("exit status: 1"), "{}", error("broken"));
    assert!(error("other").contains("declared: broken"), "{}", error("other"));
    let began = Instant::now();
    loop {
        let mut metrics = protocol_server::metrics::Metrics::default();
        modules.add_metrics(&mut metrics);
        if metrics.values().any(|(name, value)| name == "modules/broken/restarts" && value >= 2.0) {
            break;
        }
        assert!(began.elapsed().as_secs() < 100, "the module was not restarted");
        std::thread::sleep(Duration::from_millis(20));
    }
}
