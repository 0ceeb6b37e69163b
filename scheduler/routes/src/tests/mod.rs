//! Tests of the table, and of what follows from it.

mod typescript;

use crate::route::Permission;
use crate::table::{WORKLOADS, all, find, platform, workloads};
use crate::types::{ErrorCode, Problem};
use crate::{members, openapi};

#[test]
fn no_route_hides_another() {
    for route in all() {
        assert_eq!(find(route.method, route.path).map(|(found, _)| found), Ok(route));
        assert_eq!(all().filter(|other| *other == route).count(), 1, "{route:?}");
    }
    let scale = workloads::SCALE_SERVICE.route();
    assert_eq!(find("POST", "/master/api/workloads/services/a/b/scale/"), Ok((scale, "a/b")));
    assert_eq!(find("POST", "/api/network"), Err(vec!["GET", "PUT"]));
    // `--firewall-rules` would not recognize this path.
    assert_eq!(find("GET", "/nodes//tokens"), Err(Vec::new()));
}

#[test]
fn agents_call_declared_paths() {
    let declared = [platform::AUTHORITY.route(), platform::JOIN.route(), platform::RENEW.route()];
    assert_eq!(
        declared.map(|route| route.path),
        [pki::api::AUTHORITY, pki::api::JOIN, pki::api::RENEW]
    );
}

#[test]
fn values_cannot_add_parameters() {
    let start =
        workloads::START_RUN.at("a?b#c%").query("arguments", &"x&y=+ ").query("dryRun", &true);
    assert_eq!(
        start.request.target(),
        "/api/workloads/jobs/a%3Fb%23c%25/start?arguments=x%26y%3D%2B%20&dryRun=true"
    );
}

#[test]
fn members_reach_only_the_routes_that_are_declared_for_them() {
    for route in all().filter(|route| !route.path.starts_with(WORKLOADS)) {
        assert_eq!(
            members::is_open(route.method, route.path),
            route.permission == Permission::Member,
            "{route:?}"
        );
    }
    for (method, path, expected) in [
        ("HEAD", "/master/state", true),
        ("PUT", "/v2/apps//a/b", true),
        ("GET", "/v1/hosts/a", true),
        ("GET", "/v1/hosts/a/b", false),
        ("POST", "/quota", false),
        ("POST", "/api/v1/scheduler", false),
        ("PUT", "/api/ingress/settings", false),
        ("GET", "/nodes/tokens", false),
        ("GET", "/ui/api/state", true),
        ("GET", "/ui/api/why-not", false),
    ] {
        assert_eq!(members::is_open(method, path), expected, "{method} {path}");
    }
}

#[test]
fn the_description_has_every_route_and_resolves_its_references() {
    let description = openapi::description("");
    for route in all() {
        let operation = &description["paths"][route.path][route.method.to_lowercase()];
        assert_eq!(operation["summary"], route.summary.trim());
    }
    let upload = &description["paths"]["/api/images/blobs/{namespace}/{blob}"]["put"];
    assert!(upload["requestBody"]["content"]["application/octet-stream"].is_object(), "{upload}");
    assert!(upload["responses"]["204"].is_object() && upload["responses"]["200"].is_null());
    let text = description.to_string();
    let references: Vec<_> =
        text.split("\"$ref\":\"#").skip(1).filter_map(|rest| rest.split('"').next()).collect();
    assert!(references.contains(&"/components/schemas/Template"));
    for reference in references {
        assert!(description.pointer(reference).is_some(), "{reference}");
    }
}

#[test]
fn plain_errors_get_codes() {
    for (status, body, code, message) in [
        (403, "denied\n", ErrorCode::Forbidden, "denied"),
        (404, "404 Not Found.", ErrorCode::UnknownRoute, "404 Not Found."),
        (404, r#"{"message": "no job"}"#, ErrorCode::NotFound, "no job"),
        (409, r#"{"message": "m", "deployments": [{"id": "d"}]}"#, ErrorCode::Locked, "m"),
        (409, r#"{"other": 1}"#, ErrorCode::Conflict, r#"{"other": 1}"#),
        (409, r#"{"code": "of-a-later-release", "message": "m"}"#, ErrorCode::Conflict, "m"),
        (503, r#"{"code": "outcome-unknown", "message": "m"}"#, ErrorCode::OutcomeUnknown, "m"),
    ] {
        let problem = Problem::read(status, body.as_bytes());
        assert_eq!((problem.code, &*problem.message), (code, message));
    }
}
