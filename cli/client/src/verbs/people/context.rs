//! `mesolith context` and `mesolith logout`: manage the saved contexts.

use std::io::{self, Write};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use contexts::{Context, ContextError, Contexts};
use routes::types::ErrorCode;
use serde::Serialize;

use crate::client::{self, Leader, OtherCluster, ServiceError};
use crate::say::{chain, say};
use crate::table::{self, Row};
use crate::verbs::block_on;

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List the contexts
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        json: table::JsonFlag,
    },
    /// Make a context the current one
    Use {
        /// Name of the context
        name: String,
    },
    /// Have no current context, so that commands use 127.0.0.1:5050 again
    Unset,
    /// Print the CA certificates of a context, for `MESOLITH_CA`, curl or a browser
    Ca {
        /// Name of the context [default: the current one]
        name: Option<String>,
    },
    /// Delete a context with its token, without revoking it
    #[command(visible_alias = "rm")]
    Remove {
        /// Name of the context
        name: String,
    },
}

#[derive(Serialize)]
struct Listed<'a> {
    name: &'a str,
    current: bool,
    principal: Option<&'a str>,
    masters: Vec<&'a str>,
}

impl Row for Listed<'_> {
    const HEADINGS: &'static [&'static str] = &["CURRENT", "NAME", "PRINCIPAL", "MASTERS"];

    fn cells(&self) -> Vec<String> {
        let (mark, principal) =
            (if self.current { "*" } else { "" }, self.principal.unwrap_or("-"));
        vec![mark.into(), self.name.into(), principal.into(), self.masters.join(",")]
    }
}

impl Verb {
    pub(super) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::List { json } => {
                let all = Contexts::load()?;
                let rows = all.contexts.iter().map(|(name, it)| Listed {
                    name,
                    current: all.current.as_ref() == Some(name),
                    principal: it.principal.as_deref(),
                    masters: it.addresses().map(String::as_str).collect(),
                });
                table::print(&rows.collect::<Vec<_>>(), json.is_set)?;
            }
            Self::Use { name } => contexts::update(|all| {
                all.select(Some(&name), &[])?;
                all.current = Some(name);
                Ok(())
            })?,
            Self::Unset => contexts::update(|all| {
                all.current = None;
                Ok(())
            })?,
            Self::Ca { name } => {
                let (name, context) = find(name.as_deref())?;
                let ca =
                    context.ca.with_context(|| format!("context {name} has no CA of its own"))?;
                writeln!(io::stdout(), "{}", ca.trim_end())?;
            }
            Self::Remove { name } => contexts::update(|all| {
                all.current.take_if(|it| *it == name);
                all.contexts.remove(&name).map(drop).ok_or(ContextError::Unknown(name))
            })?,
        }
        Ok(())
    }
}

fn find(name: Option<&str>) -> anyhow::Result<(String, Context)> {
    let all = Contexts::load()?;
    let (name, context) =
        all.select(name, &[])?.context("there is no current context; run `mesolith login`")?;
    Ok((name.to_owned(), context.clone()))
}

/// Delete the token of a context, and end the session if it came from single sign-on or a password
#[derive(Debug, Args)]
pub(crate) struct Logout {
    /// Name of the context [default: the current one]
    #[arg(long, value_name = "NAME", env = "MESOLITH_CONTEXT")]
    context: Option<String>,

    /// Also revoke a token from `mesolith token create`, which may be in use elsewhere
    #[arg(long)]
    revoke: bool,
}

impl Logout {
    pub(super) fn run(self) -> anyhow::Result<()> {
        let (name, context) = find(self.context.as_deref()).context("cannot log out")?;
        if context.token.is_none() {
            say(&format!("context {name} has no token"));
            return Ok(());
        }
        let leader = Leader::new(client::masters_of(&context));
        let ended =
            OtherCluster::of(&context, None).and_then(|it| block_on(it.scope(self.end(&leader))));
        let has_ended = |it: &anyhow::Error| ServiceError::has(it, ErrorCode::Unauthenticated);
        let note = match ended {
            Ok(note) => note,
            Err(error) if has_ended(&error) => String::new(),
            Err(error) if self.revoke => return Err(error.context("cannot revoke the token")),
            Err(error) => format!("; its token stays valid until it expires: {}", chain(&error)),
        };
        contexts::update(|all| {
            if let Some(context) = all.contexts.get_mut(&name) {
                (context.token, context.principal) = (None, None);
            }
            Ok(())
        })?;
        say(&format!("logged out of {name}{note}"));
        Ok(())
    }

    /// Revokes the token if it should be, and otherwise returns a note.
    async fn end(&self, leader: &Leader) -> anyhow::Result<String> {
        let identity = leader.call(routes::WHOAMI).await?;
        match identity.token {
            Some(token) if self.revoke || token.kind == "session" => {
                leader.call(routes::LOGOUT).await.map(|_| String::new())
            }
            Some(token) => Ok(format!(
                "; token {} stays valid until {}, or until it is revoked",
                token.id, token.expires
            )),
            None => Ok(String::new()),
        }
    }
}
