//! `mesolith image`: sends images into the cluster, so that it needs no registry.

use std::io::{self, IsTerminal, Write};
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, anyhow, ensure};
use clap::{Args, Subcommand};
use images::api;
use images::builder::Builder;
use images::pack::{Local, cluster_name};
use platform_state::images::{REGISTRY, Reference};
use serde::Serialize;

use super::{Masters, block_on};
use crate::client::Leader;
use crate::say::say;
use crate::table::{self, Row};

const EXAMPLES: &str = "\
Services and jobs refer to a pushed image as mesolith.internal/NAME. The first segment of a name
with a slash is its namespace.

Examples:
  docker build -t shop/web:1 . && mesolith image push shop/web:1
  mesolith service run shop/web --image mesolith.internal/shop/web:1
  mesolith image push ./web.tar.gz shop/web:2";

/// Push images into the cluster, instead of a registry
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Image {
    #[command(flatten)]
    masters: Masters,

    /// Put NAMESPACE/ before the names that do not start with it, and list only its images
    #[arg(long, global = true, env = "MESOLITH_NAMESPACE", value_name = "NAME")]
    namespace: Option<String>,

    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    Push(Push),
    /// List the pushed images, with the number of hosts that have each
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        json: table::JsonFlag,
    },
    /// Remove tags that no service or job uses. An image is deleted once no rollback needs it
    #[command(visible_alias = "rm")]
    Remove {
        /// Image name, such as shop/web:1
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

/// Send the layers that the cluster lacks, and print the image's name with its id
#[derive(Debug, Args)]
struct Push {
    /// Image of docker, podman or buildah; or the path of an archive or OCI layout, or - for stdin
    source: String,

    /// Name on the cluster, such as shop/web:1 [default: the image's own]
    name: Option<String>,

    #[command(flatten)]
    builder: BuilderFlag,
}

/// The flag that selects the builder.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(super) struct BuilderFlag {
    /// Program that builds or has the image: docker, podman or buildah [default: the first that works]
    #[arg(long, env = "MESOLITH_BUILDER", value_name = "PROGRAM")]
    pub(super) builder: Option<Builder>,
}

impl Image {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let (leader, namespace) = (&self.masters.leader(), self.namespace.as_deref());
        block_on(Box::pin(async {
            match self.verb {
                Verb::Push(verb) => verb
                    .run(leader, namespace)
                    .await
                    .with_context(|| format!("cannot push {}", verb.source))?,
                Verb::List { json } => {
                    list(leader, namespace, json.is_set).await.context("cannot list images")?;
                }
                Verb::Remove { names } => {
                    let names = names
                        .iter()
                        .map(|it| checked_name(it, namespace))
                        .collect::<anyhow::Result<Vec<_>>>();
                    for name in names.context("cannot remove the image")? {
                        leader
                            .call(routes::REMOVE_IMAGE.at(&name))
                            .await
                            .context("cannot remove the image")?;
                        say(&format!("removed the image {name}"));
                    }
                }
            }
            Ok(ExitCode::SUCCESS)
        }))
    }
}

impl Push {
    async fn run(&self, leader: &Leader, namespace: Option<&str>) -> anyhow::Result<()> {
        let (source, path) = (self.source.as_str(), Path::new(&self.source));
        let given = self.name.as_deref().map(|it| checked_name(it, namespace)).transpose()?;
        let select = |it: &str| {
            given.as_deref().is_some_and(|name| {
                name == cluster_name(it, namespace) || it == Reference::split(name).tag
            })
        };
        // The directory `web` is usually the context of the image `web`.
        let is_saved = path.exists() && !path.is_dir() || path.join("index.json").exists();
        let (image, own_name) = if source == "-" {
            ensure!(!io::stdin().is_terminal(), "pipe `docker save` to this command");
            (Local::read(io::stdin().lock(), select)?, None)
        } else if is_saved || source.starts_with(['.', '/']) {
            (Local::open(path, select)?, None)
        } else {
            let builder = self.builder.builder.or_else(|| Builder::with_image(source));
            let builder = builder.context(
                "it is no file, and none of docker, podman and buildah has such an image",
            )?;
            (builder.export(source)?, Some(source))
        };
        let name = if let Some(name) = given {
            name
        } else {
            let own = own_name.or(image.name.as_deref());
            checked_name(
                own.context("the image has no name; give one as the second argument")?,
                namespace,
            )?
        };
        Ok(writeln!(io::stdout(), "{}", push(leader, &name, &image).await?)?)
    }
}

/// Returns the name on the cluster for a local one.
pub(super) fn checked_name(local: &str, namespace: Option<&str>) -> anyhow::Result<String> {
    let name = cluster_name(local, namespace);
    Reference::split(&name).check().map_err(|cause| anyhow!("invalid name '{name}': {cause}"))?;
    Ok(name)
}

/// Pushes an image with a report on stderr, and returns the name by which a definition refers to exactly that image.
pub(super) async fn push(leader: &Leader, name: &str, image: &Local) -> anyhow::Result<String> {
    let report =
        |digest: &str, bytes| say(&format!("sending layer {} ({})", short(digest), size(bytes)));
    let sent = Box::pin(leader.push_image(name, image, report)).await?;
    let (count, bytes) = (image.push.layers.len(), size(sent.bytes));
    say(&format!("pushed {name}: sent {} of {count} layers, {bytes}", sent.layers));
    let (own, others) = (&image.architecture, &sent.architectures);
    if !own.is_empty() && !others.is_empty() && !others.contains(own) {
        say(&format!(
            "warning: the image is for {own}, but the hosts are {}; build it with --platform linux/{}",
            others.join(" and "),
            others[0]
        ));
    }
    if sent.hosts < 2 {
        say(
            "the image is on only one host, and gets a second copy once an agent on another host can store it",
        );
    }
    Ok(format!("{REGISTRY}/{name}@{}", image.push.id))
}

async fn list(leader: &Leader, namespace: Option<&str>, json: bool) -> anyhow::Result<()> {
    let mut images = leader.call(routes::IMAGES).await?.images;
    images.retain(|it| {
        namespace.is_none_or(|own| platform_state::images::namespace_of(&it.name) == own)
    });
    Ok(table::print(&images.into_iter().map(ImageRow).collect::<Vec<_>>(), json)?)
}

fn short(digest: &str) -> String {
    format!("{:.12}", digest.trim_start_matches("sha256:"))
}

fn size(bytes: u64) -> String {
    let unit =
        [("GiB", 30), ("MiB", 20), ("KiB", 10)].into_iter().find(|(_, bits)| bytes >> bits > 0);
    unit.map_or(format!("{bytes} B"), |(unit, bits)| {
        format!("{:.1} {unit}", bytes as f64 / f64::from(1_u32 << bits))
    })
}

#[derive(Serialize)]
struct ImageRow(api::Image);

impl Row for ImageRow {
    const HEADINGS: &'static [&'static str] =
        &["NAME", "TAG", "ID", "SIZE", "HOSTS", "PUSHED", "USED BY"];

    fn cells(&self) -> Vec<String> {
        let api::Image { name, tag, id, bytes, hosts, pushed_at, used_by, .. } = &self.0;
        let (tag, users) = (
            table::or_dash(tag.as_deref().unwrap_or_default()),
            table::or_dash(&used_by.join(", ")),
        );
        vec![
            format!("{REGISTRY}/{name}"),
            tag,
            short(id),
            size(*bytes),
            hosts.to_string(),
            pushed_at.clone(),
            users,
        ]
    }
}
