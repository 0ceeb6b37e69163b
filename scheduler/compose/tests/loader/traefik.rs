//! The file that replaces Docker's socket for Traefik.

use compose::{Source, Target};
use serde_json::{Value, json};

use crate::translation::translate;

fn routes(flags: &str, keys: &str) -> Result<Value, String> {
    let proxy = format!(
        "image: a, command: --providers.docker {flags}, volumes: ['/run/docker.sock:/run/docker.sock']"
    );
    let text = format!("services: {{proxy: {{{proxy}}}, web: {{image: a, {keys}}}}}");
    let proxy = translate(&text, &Target::default())?.workloads.remove(0);
    let Source::Content(file) = &proxy.uploads[0].source else { panic!("it is a path") };
    Ok(serde_json::from_str(file).expect("JSON"))
}

#[test]
fn a_service_has_the_defaults_of_the_docker_provider() {
    let expected = json!({"http": {
        "routers": {"web-shop": {"rule": "Host(`web-shop`)", "service": "web-shop"}},
        "services": {"web-shop": {"loadBalancer": {"servers": [{"url": "http://web:80"}]}}},
    }});
    assert_eq!(routes("", "expose: [443], ports: ['1:80']"), Ok(expected));
    assert_eq!(routes("", "expose: [80], labels: [traefik.enable=false]"), Ok(json!({})));
    assert_eq!(routes("--providers.docker.exposedByDefault=false", "expose: [80]"), Ok(json!({})));
}

#[test]
fn what_the_file_cannot_express_is_an_error() {
    for (flags, label, expected) in [
        ("--providers.docker.constraints=a", "enable=false", "with this flag"),
        ("--providers.file.directory=/a", "enable=false", "with this flag"),
        ("", "enable=true", "add it to `expose`"),
        ("", "frontend.rule=a", "this label"),
        ("", "http.routers.a.tls.domains[99999999].main=a", "this label"),
        ("", "http.services.a.loadbalancer.sticky.cookie=true", "this label"),
    ] {
        let error = routes(flags, &format!("labels: ['traefik.{label}']")).expect_err(label);
        assert!(error.contains(expected), "{error}");
    }
}
