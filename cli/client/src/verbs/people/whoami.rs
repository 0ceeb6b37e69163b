//! `mesolith whoami`: shows the principal that the cluster sees.

use std::fmt;

use anyhow::Context;
use clap::Args;
use identity::api::Identity;
use serde::Serialize;

use crate::client;
use crate::table;
use crate::verbs::details::fields;
use crate::verbs::{Masters, block_on};

/// Show the context, the principal with its groups and namespaces, and when its token expires
#[derive(Debug, Args)]
pub(crate) struct Whoami {
    #[command(flatten)]
    masters: Masters,

    #[command(flatten)]
    json: table::JsonFlag,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Report {
    #[serde(flatten)]
    identity: Identity,
    context: Option<String>,
    masters: Vec<String>,
    ca_hash: Option<String>,
}

impl Whoami {
    pub(super) fn run(self) -> anyhow::Result<()> {
        let leader = self.masters.leader();
        let report = block_on(Box::pin(async {
            Ok(Report {
                identity: leader.call(routes::WHOAMI).await?,
                context: client::selected_context().map(|it| it.0.clone()),
                masters: leader.addresses().await?.iter().map(ToString::to_string).collect(),
                ca_hash: leader
                    .call(routes::AUTHORITY)
                    .await
                    .ok()
                    .and_then(|it| client::ca_hash(&it.trusted)),
            })
        }));
        Ok(table::print_report(
            &report.context("cannot identify the principal")?,
            self.json.is_set,
        )?)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Identity { principal, administrator, groups, namespaces, token } = &self.identity;
        let namespaces: Vec<_> =
            namespaces.iter().map(|(name, level)| format!("{name} ({level})")).collect();
        let token =
            token.as_ref().map(|it| format!("{} ({}), expires {}", it.id, it.kind, it.expires));
        fields(
            f,
            &[
                (
                    "Principal",
                    principal.as_deref().unwrap_or("none: the cluster requires no login"),
                ),
                ("Administrator", if *administrator { "yes" } else { "no" }),
                ("Groups", &groups.join(", ")),
                ("Namespaces", &namespaces.join(", ")),
                ("Token", &token.unwrap_or_default()),
                ("Context", self.context.as_deref().unwrap_or_default()),
                ("Masters", &self.masters.join(",")),
                ("CA hash", self.ca_hash.as_deref().unwrap_or_default()),
            ],
        )
    }
}
