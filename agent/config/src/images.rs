//! Container image flags.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use agent_shim::container::image_root::Backend;
use clap::{Args, ValueEnum};
use protocol::json::from_slice;
use protocol::v1;
use serde::{Serialize, Serializer};
use serde_json::Value;

use crate::image_reference::Reference;
use crate::listing::{self, listed_as};
use crate::registry_auth::Logins;

/// Image sources and image garbage collection.
#[derive(Debug, Clone, PartialEq, Args, Serialize)]
pub struct ImageFlags {
    /// Default image source: a registry URL, or a directory of archives (`<name>:<tag>.tar`) and OCI layouts
    #[arg(long, env = "MESOLITH_DOCKER_REGISTRY", default_value = "https://registry-1.docker.io", value_parser = parse_registry)]
    pub docker_registry: String,

    /// Registry credentials in the format of `docker login`, as a file path or JSON:
    /// `{"auths":{"r.example":{"auth":"dXNlcjpwYXNzd29yZA=="}}}`
    #[arg(long, env = "MESOLITH_DOCKER_CONFIG", value_parser = parse_logins, hide_env_values = true)]
    pub docker_config: Option<DockerConfig>,

    /// Directory with a subdirectory for each registry `host[:port]`, holding CAs (`*.crt`) and a client certificate
    /// (`*.cert` and `*.key`)
    #[arg(long, value_name = "DIR", default_value = "/etc/docker/certs.d")]
    #[serde(serialize_with = "listing::path")]
    pub docker_certs_dir: PathBuf,

    /// Comma-separated registries (`host[:port]` or CIDR) that may use unverified TLS or plain HTTP, in addition to
    /// loopback addresses
    #[arg(long, value_name = "HOSTS", value_delimiter = ',')]
    pub docker_insecure_registries: Vec<String>,

    /// Remove unused images when the free fraction of the disk falls below the headroom. A file path or JSON:
    /// `{"image_disk_headroom":0.1,"image_disk_watch_interval":{"nanoseconds":3600000000000},"excluded_images":[]}`.
    /// Default: images are removed only when the disk is nearly full
    #[arg(
        long,
        env = "MESOLITH_IMAGE_GC_CONFIG",
        value_name = "JSON",
        value_parser = parse_gc
    )]
    pub image_gc_config: Option<ImageGc>,

    /// Backend that creates root filesystems from images. Default: `overlay` if the host supports it, otherwise `copy`
    #[arg(
        long,
        env = "MESOLITH_IMAGE_PROVISIONER_BACKEND",
        value_name = "overlay|copy|bind",
        value_parser = parse_backend
    )]
    #[serde(serialize_with = "backend_name")]
    pub image_provisioner_backend: Option<Backend>,
}

/// See [`ImageFlags::docker_config`].
#[derive(Debug, Clone, PartialEq)]
pub enum DockerConfig {
    /// Read before every pull.
    File(PathBuf),
    /// Given inline.
    Text(Logins),
}

/// See [`ImageFlags::image_gc_config`].
#[derive(Debug, Clone, PartialEq)]
pub struct ImageGc {
    text: String,
    /// Fraction of the disk to keep free.
    pub headroom: f64,
    pub watch_interval: Duration,
    /// Images that are never removed.
    pub excluded: Vec<String>,
}

impl ImageFlags {
    /// Returns the selected provisioner backend.
    pub fn backend(&self) -> Backend {
        self.image_provisioner_backend.unwrap_or_default()
    }
}

#[expect(
    clippy::ref_option,
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference to the field"
)]
fn backend_name<S: Serializer>(backend: &Option<Backend>, to: S) -> Result<S::Ok, S::Error> {
    backend.as_ref().map(listing::choice).serialize(to)
}

listed_as!(ImageGc => |gc| gc.text.clone());
listed_as!(DockerConfig => |config| match config {
    DockerConfig::File(path) => path.display().to_string(),
    // The debug format has no passwords.
    DockerConfig::Text(logins) => format!("{logins:?}"),
});

fn parse_logins(text: &str) -> Result<DockerConfig, String> {
    let text = text.strip_prefix("file://").unwrap_or(text);
    if text.starts_with('/') {
        let read = fs::read(text).map_err(|error| error.to_string())?;
        return Logins::parse(&read).map(|_| DockerConfig::File(text.into()));
    }
    Logins::parse(text.as_bytes()).map(DockerConfig::Text)
}

fn parse_backend(text: &str) -> Result<Backend, String> {
    if text == "aufs" {
        return Err("current kernels do not support this backend; use overlay".to_owned());
    }
    Backend::from_str(text, false)
}

fn parse_registry(text: &str) -> Result<String, String> {
    match text.split_once("://") {
        None | Some(("http" | "https", _)) => Ok(text.to_owned()),
        Some((scheme, _)) => {
            Err(format!("unsupported scheme {scheme}: expected http, https or a directory"))
        }
    }
}

pub fn parse_gc(text: &str) -> Result<ImageGc, String> {
    let read = text.starts_with('/').then(|| protocol::text_file::read(text)).transpose();
    let read = read.map_err(|error| format!("cannot read the value: {error}"))?;
    let text = read.as_deref().unwrap_or(text);
    let document: Value = serde_json::from_str(text).map_err(|error| error.to_string())?;
    let headroom = document.get("image_disk_headroom").map_or(Some(0.1), Value::as_f64);
    let interval = &document["image_disk_watch_interval"]["nanoseconds"];
    let interval = if interval.is_null() { Some(3_600_000_000_000) } else { interval.as_u64() };
    let excluded = document["excluded_images"].as_array().into_iter().flatten();
    let name = |image: &Value| {
        let image: v1::Image = from_slice(image.to_string().as_bytes())
            .map_err(|error| format!("'excluded_images': {error}"))?;
        let name = image.docker.ok_or("only images of type DOCKER can be excluded")?.name;
        Reference::parse(&name).ok_or_else(|| format!("invalid image name '{name}'"))?;
        Ok(name)
    };
    Ok(ImageGc {
        text: text.to_owned(),
        headroom: headroom
            .filter(|share| (0.0..=1.0).contains(share))
            .ok_or("'image_disk_headroom' must be between 0 and 1")?,
        watch_interval: interval
            .filter(|interval| *interval > 0)
            .map(Duration::from_nanos)
            .ok_or("'image_disk_watch_interval' must be a positive number of nanoseconds")?,
        excluded: excluded.map(name).collect::<Result<_, String>>()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_gc_config_is_parsed_and_validated() {
        let gc = parse_gc("{}").expect("every field has a default");
        assert_eq!((gc.headroom, gc.watch_interval), (0.1, Duration::from_secs(3600)));
        let gc = parse_gc(
            r#"{"image_disk_headroom":0.5,"image_disk_watch_interval":{"nanoseconds":1000},
                "excluded_images":[{"type":"DOCKER","docker":{"name":"a:1"}}]}"#,
        );
        let gc = gc.expect("valid");
        assert_eq!((gc.headroom, gc.watch_interval), (0.5, Duration::from_micros(1)));
        assert_eq!(gc.excluded, ["a:1"]);
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        fs::write(&file, &gc.text).expect("written");
        assert_eq!(parse_gc(&file.path().to_string_lossy()), Ok(gc));
        for invalid in [
            "",
            r#"{"image_disk_headroom":2}"#,
            r#"{"image_disk_watch_interval":{"nanoseconds":0}}"#,
            r#"{"excluded_images":["a"]}"#,
            r#"{"excluded_images":[{"type":"DOCKER","docker":{"name":"a b"}}]}"#,
            r#"{"excluded_images":[{"type":"APPC","appc":{"name":"a"}}]}"#,
        ] {
            parse_gc(invalid).expect_err(invalid);
        }
    }
}
