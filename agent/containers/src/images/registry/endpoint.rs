//! Selects the URL and TLS settings of a repository.

use std::net::IpAddr;
use std::time::Duration;

use agent_config::image_reference::Reference;
use agent_config::images::ImageFlags;
use http::Method;
use ipnet::IpNet;
use reqwest::Request;
use tokio::time::timeout;
use url::Url;

use crate::download::client::HttpClient;
use crate::images::ImageError;

pub(crate) const DOCKER_HUB: [&str; 3] = ["registry-1.docker.io", "docker.io", "index.docker.io"];
/// A plaintext server may not respond to a TLS handshake at all.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns `<registry>/v2/<repository>` and its client. As in Docker, an insecure registry is tried with unverified TLS
/// first and plain HTTP second.
pub(super) async fn resolve(
    flags: &ImageFlags,
    default: &str,
    reference: &Reference,
    web: &HttpClient,
) -> Result<(Url, HttpClient), ImageError> {
    let mut url = repository(default, reference)?;
    let has_scheme = reference.registry.is_none() && default.contains("://");
    let is_loopback = is_listed(&url, &["localhost", "127.0.0.0/8", "::1/128"].map(String::from));
    let is_insecure =
        is_listed(&url, &flags.docker_insecure_registries) || (!has_scheme && is_loopback);
    let web = web
        .for_registry(&flags.docker_certs_dir.join(url.authority()), is_insecure, is_loopback)
        .map_err(ImageError::Fetch)?;
    if is_insecure && !has_scheme && url.scheme() == "https" {
        let mut root = url.clone();
        root.set_path("/v2/");
        let probe = timeout(PROBE_TIMEOUT, web.send(Request::new(Method::GET, root))).await;
        if !matches!(probe, Ok(Ok(_))) {
            let _ = url.set_scheme("http");
        }
    }
    Ok((url, web))
}

/// Returns whether a host or URL names Docker Hub.
pub(crate) fn is_docker_hub(registry: &str) -> bool {
    let host = registry.split_once("://").map_or(registry, |(_, host)| host);
    DOCKER_HUB.contains(&host.trim_end_matches('/'))
}

fn is_listed(url: &Url, entries: &[String]) -> bool {
    let host = url.host_str().unwrap_or_default();
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>().ok();
    entries.iter().any(|entry| match entry.parse::<IpNet>() {
        Ok(subnet) => address.is_some_and(|it| subnet.contains(&it)),
        Err(_) => entry == host || entry == url.authority(),
    })
}

fn repository(default: &str, reference: &Reference) -> Result<Url, ImageError> {
    let registry = reference.registry.as_deref().unwrap_or(default).trim_end_matches('/');
    // As in Mesos, port 80 means plain HTTP.
    let implied = if registry.ends_with(":80") { "http" } else { "https" };
    let (scheme, host) = registry.split_once("://").unwrap_or((implied, registry));
    let (is_hub, name) = (DOCKER_HUB.contains(&host), &reference.repository);
    let host = if is_hub { DOCKER_HUB[0] } else { host };
    let owner = if is_hub && !name.contains('/') { "library/" } else { "" };
    Url::parse(&format!("{scheme}://{host}/v2/{owner}{name}"))
        .map_err(|error| ImageError::Fetch(format!("invalid registry '{registry}': {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_resolve_to_repository_urls() {
        let hub = "https://registry-1.docker.io";
        for (default, name, expected) in [
            (hub, "busybox", "https://registry-1.docker.io/v2/library/busybox"),
            (hub, "docker.io/a/b", "https://registry-1.docker.io/v2/a/b"),
            (hub, "notdocker.io/a", "https://notdocker.io/v2/a"),
            ("http://r.example:5000/", "busybox", "http://r.example:5000/v2/busybox"),
            (hub, "r.example:80/a", "http://r.example/v2/a"),
        ] {
            let url = repository(default, &Reference::parse(name).expect("a name"));
            assert_eq!(url.expect("a URL").as_str(), expected);
        }
    }

    #[test]
    fn insecure_registries_match_by_host_port_or_subnet() {
        let entries = ["localhost", "r.example:5000", "10.0.0.0/8"].map(String::from);
        let found = ["localhost:1", "r.example:5000", "10.1.2.3", "localhost.example", "r.example"]
            .map(|host| {
                is_listed(&Url::parse(&format!("https://{host}")).expect("a URL"), &entries)
            });
        assert_eq!(found, [true, true, true, false, false]);
    }
}
