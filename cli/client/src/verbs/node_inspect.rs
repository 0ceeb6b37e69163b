//! `mesolith node inspect`: shows what the agents observe of their hosts.

use std::fmt;

use anyhow::{Context, ensure};
use clap::Args;
use host_record::{DataPath, ObservedHost, Record};
use serde::Serialize;

use super::connection::Masters;
use super::details::fields;
use crate::table;

/// Show what the agents observe of their hosts: tools, swap, ports, routes, disk space and inodes
#[derive(Debug, Args)]
pub(super) struct Inspect {
    /// The hostname of an agent [default: all]
    name: Option<String>,
    #[command(flatten)]
    json: table::JsonFlag,
    #[command(flatten)]
    masters: Masters,
}

impl Inspect {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let leader = self.masters.leader();
        let hosts = match &self.name {
            Some(name) => leader.call(routes::HOSTS.query("name", name)).await,
            None => leader.call(routes::HOSTS).await,
        };
        let hosts = hosts.context("cannot inspect the hosts")?;
        if let Some(name) = &self.name {
            ensure!(
                !hosts.is_empty(),
                "cannot inspect '{name}': no agent has this hostname; see `mesolith agent list`"
            );
        }
        Ok(table::print_report(&Report(hosts), self.json.is_set)?)
    }
}

#[derive(Serialize)]
struct Report(Vec<ObservedHost>);

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, host) in self.0.iter().enumerate() {
            let mut lines = vec![("Host", host.name.clone())];
            match &host.record {
                Some(record) => lines.extend(describe(record)),
                None => lines.push(("Record", "none; the agent is disconnected".into())),
            }
            f.write_str(if index == 0 { "" } else { "\n\n" })?;
            fields(
                f,
                &lines.iter().map(|(name, value)| (*name, value.as_str())).collect::<Vec<_>>(),
            )?;
        }
        Ok(())
    }
}

fn describe(record: &Record) -> Vec<(&'static str, String)> {
    let tools = record
        .tools
        .iter()
        .map(|(name, version)| format!("{name} {version}").trim_end().to_owned());
    let encryption =
        record.encryption_obstacle().map_or("possible".into(), |it| format!("impossible: {it}"));
    let mut lines = vec![
        ("System", format!("Linux {} on {}", record.kernel, record.architecture)),
        ("Memory", format!("{} MB, and {} MB of swap", record.memory_mb, record.swap_mb)),
        ("Tools", join(tools)),
        ("Encryption", encryption),
        ("TCP ports", join(&record.ports)),
        ("Routes", join(&record.routes)),
    ];
    lines.extend(record.data_paths.iter().map(|path| ("Data", usage(path))));
    lines.extend(record.shortfalls.iter().map(|it| ("Shortfall", it.to_string())));
    lines
}

fn usage(DataPath { path, fault, size_mb, free_mb, inodes, free_inodes, .. }: &DataPath) -> String {
    match (fault, inodes) {
        (Some(fault), _) => format!("{path}: {fault}"),
        (None, 0) => format!("{path}: {free_mb} of {size_mb} MB free"),
        (None, _) => {
            format!("{path}: {free_mb} of {size_mb} MB and {free_inodes} of {inodes} inodes free")
        }
    }
}

fn join(items: impl IntoIterator<Item = impl ToString>) -> String {
    items.into_iter().map(|it| it.to_string()).collect::<Vec<_>>().join(", ")
}
