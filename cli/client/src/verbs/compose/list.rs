//! `mesolith compose ls`, and the flags that it shares with `ps`.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::process::ExitCode;

use clap::Args;
use serde::Serialize;

use super::project::ProjectFlags;
use super::{records, stored};
use crate::client::Leader;
use crate::plain::plain;
use crate::table::{self, JsonFlag, Row, or_dash};

#[derive(Debug, Args)]
pub(super) struct ListFlags {
    /// Format of the output; json is one array
    #[arg(long, default_value = "table", value_parser = ["table", "json"])]
    format: String,

    #[command(flatten)]
    json: JsonFlag,

    /// Has no effect: stopped services and ended jobs are always listed
    #[arg(long = "all", short = 'a')]
    _all: bool,
}

impl ListFlags {
    pub(super) fn print<R: Row>(&self, rows: &[R]) -> anyhow::Result<ExitCode> {
        table::print(rows, self.json.is_set || self.format == "json")?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Prints one name per line.
pub(super) fn print_names<'a>(
    mut names: impl Iterator<Item = &'a str>,
) -> anyhow::Result<ExitCode> {
    names.try_for_each(|it| writeln!(io::stdout(), "{}", plain(it)))?;
    Ok(ExitCode::SUCCESS)
}

/// List the projects: the groups of services and jobs that -p and --namespace can name
#[derive(Debug, Args)]
pub(super) struct Ls {
    /// Print only the names
    #[arg(long, short)]
    quiet: bool,

    #[command(flatten)]
    output: ListFlags,
}

#[derive(Serialize)]
struct Line {
    name: String,
    namespace: Option<String>,
    /// The number of services in each state, and that of the jobs.
    status: BTreeMap<String, usize>,
}

impl Row for Line {
    const HEADINGS: &'static [&'static str] = &["NAME", "NAMESPACE", "STATUS"];

    fn cells(&self) -> Vec<String> {
        let counts: Vec<_> =
            self.status.iter().map(|(state, count)| format!("{state}({count})")).collect();
        vec![
            self.name.clone(),
            or_dash(self.namespace.as_deref().unwrap_or_default()),
            counts.join(", "),
        ]
    }
}

impl Ls {
    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        let (services, jobs) =
            (leader.call(routes::SERVICES).await?.services, leader.call(routes::JOBS).await?.jobs);
        let of_services = services
            .iter()
            .map(|it| (it.id.trim_start_matches('/').split('/'), it.state.to_string()));
        let of_jobs = jobs.iter().map(|it| (it.name.split('.'), "jobs".to_owned()));
        let mut groups: BTreeMap<(Option<&str>, &str), BTreeMap<String, usize>> = BTreeMap::new();
        for (segments, state) in of_services.chain(of_jobs) {
            let (namespace, name) = match segments.collect::<Vec<_>>()[..] {
                [name, _] => (None, name),
                [namespace, name, _] if ![records::IMAGES, stored::HOMES].contains(&name) => {
                    (Some(namespace), name)
                }
                _ => continue,
            };
            if flags.namespace.as_deref().is_none_or(|it| it == namespace.unwrap_or(name)) {
                *groups.entry((namespace, name)).or_default().entry(state).or_default() += 1;
            }
        }
        let lines = groups.into_iter().map(|((namespace, name), status)| Line {
            name: name.replace("--", "_"),
            namespace: namespace.map(str::to_owned),
            status,
        });
        let lines: Vec<_> = lines.collect();
        if self.quiet {
            print_names(lines.iter().map(|it| it.name.as_str()))
        } else {
            self.output.print(&lines)
        }
    }
}
