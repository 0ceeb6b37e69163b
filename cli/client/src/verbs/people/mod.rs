//! The commands for signing in, contexts, tokens and single sign-on.

mod browser;
mod context;
mod login;
mod sso;
mod token;
mod whoami;

use std::process::ExitCode;

use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum People {
    Login(Box<login::Login>),
    Logout(context::Logout),
    Whoami(whoami::Whoami),
    /// List, select and remove the clusters that `login` has saved
    #[command(subcommand)]
    Context(context::Verb),
    Token(token::Token),
    Sso(Box<sso::Sso>),
}

impl People {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Login(verb) => verb.run(),
            Self::Logout(verb) => verb.run(),
            Self::Whoami(verb) => verb.run(),
            Self::Context(verb) => verb.run(),
            Self::Token(verb) => verb.run(),
            Self::Sso(verb) => verb.run(),
        }?;
        Ok(ExitCode::SUCCESS)
    }
}
