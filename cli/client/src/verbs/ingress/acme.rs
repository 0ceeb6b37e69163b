//! `mesolith ingress acme`: accepts the terms of an ACME server, or stops using it.

use std::path::PathBuf;

use anyhow::{Context, ensure};
use clap::{Args, Subcommand};
use ingress::api;

use crate::client::Leader;
use crate::say::say;

#[derive(Debug, Subcommand)]
pub(super) enum Acme {
    /// Order and renew the certificates of all public host names
    Enable(Enable),
    /// Stop contacting the server. Its certificates are served until they expire
    Disable,
}

#[derive(Debug, Args)]
pub(super) struct Enable {
    /// Accept the server's terms of service; those of Let's Encrypt are at <https://letsencrypt.org/repository/>
    #[arg(long)]
    accept_terms: bool,

    /// Contact address of the account
    #[arg(long, value_name = "ADDRESS")]
    email: Option<String>,

    /// URL of the server's directory [default: Let's Encrypt]
    #[arg(long, value_name = "URL")]
    directory: Option<String>,

    /// Kind of certificate to order, such as `shortlived` at Let's Encrypt [default: the server's]
    #[arg(long, value_name = "NAME")]
    profile: Option<String>,

    /// PEM file with the CA that verifies a private server [default: the public CAs and those of the leader's host]
    #[arg(long, value_name = "FILE")]
    server_ca: Option<PathBuf>,

    /// Key id of an external account binding, which some CAs require
    #[arg(long, value_name = "ID", requires = "eab_key_file")]
    eab_id: Option<String>,

    /// File with the MAC key of that binding, in base64url
    #[arg(long, value_name = "FILE", requires = "eab_id")]
    eab_key_file: Option<PathBuf>,
}

impl Acme {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<()> {
        let Self::Enable(it) = self else {
            return leader.call(routes::DISABLE_ACME).await.context("cannot disable ACME");
        };
        ensure!(
            it.accept_terms,
            "cannot enable ACME: read the terms of service of {}, and pass --accept-terms",
            it.directory
                .as_deref()
                .unwrap_or("Let's Encrypt (https://letsencrypt.org/repository/)")
        );
        let body = api::Acme {
            accept_terms: true,
            directory: it.directory,
            email: it.email,
            profile: it.profile,
            roots: it.server_ca.as_deref().map(crate::client::read_pem).transpose()?,
            external_id: it.eab_id,
            external_key: it.eab_key_file.as_deref().map(crate::client::read_small).transpose()?,
        };
        leader.call(routes::ENABLE_ACME.with(&body)).await.context("cannot enable ACME")?;
        say(
            "the leader now orders certificates for all public host names; see `mesolith ingress show`",
        );
        Ok(())
    }
}
