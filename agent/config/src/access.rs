//! Authentication and authorization flags.

use std::path::PathBuf;

use clap::Args;
use protocol::access::OperatorFlags;

/// The agent's credential, and the authentication and authorization of its clients.
#[derive(Debug, Clone, PartialEq, Args)]
pub struct AccessFlags {
    /// JSON file with the credential that the agent uses to authenticate to the masters:
    /// {"principal":"agent","secret":"…"}
    #[arg(long, env = "MESOLITH_CREDENTIAL", value_name = "FILE")]
    pub credential: Option<PathBuf>,

    /// JSON file with the credentials accepted for HTTP authentication:
    /// {"credentials":[{"principal":"ops","secret":"…"}]}
    #[arg(
        long,
        alias = "http_credentials",
        env = "MESOLITH_HTTP_CREDENTIALS",
        value_name = "FILE"
    )]
    pub http_credentials: Option<PathBuf>,

    /// Operator authentication and ACLs
    #[command(flatten)]
    pub operators: OperatorFlags,
}

impl AccessFlags {
    /// Lists the flags for `/flags`.
    pub fn shown(&self) -> Vec<(&'static str, String)> {
        let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
        let own = [
            ("credential", path(&self.credential)),
            ("http_credentials", path(&self.http_credentials)),
        ];
        let own = own.into_iter().filter_map(|(name, value)| Some((name, value?)));
        own.chain(self.operators.shown()).collect()
    }
}
