//! Flags about secrets: those of tasks, and that by which executors prove who they are.

use std::path::PathBuf;

use clap::Args;

/// Where secrets come from.
#[derive(Debug, Clone, PartialEq, Args)]
pub struct SecretFlags {
    /// Where the secrets are that tasks name and do not hold: a directory with a file `<name>` or `<name>/<key>` for
    /// each, or a program that is run with the name, and the key if there is one, and prints the secret
    #[arg(long, env = "MESOLITH_SECRET_RESOLVER", value_name = "PATH")]
    pub secret_resolver: Option<PathBuf>,

    /// File with the key that signs the tokens (JWT) by which executors prove who they are. They find theirs in
    /// `MESOS_EXECUTOR_AUTHENTICATION_TOKEN`
    #[arg(
        long,
        env = "MESOLITH_JWT_SECRET_KEY",
        alias = "executor-secret-key",
        value_name = "FILE"
    )]
    pub jwt_secret_key: Option<PathBuf>,

    /// Whether calls of executors without such a token are refused
    #[arg(long, env = "MESOLITH_AUTHENTICATE_HTTP_EXECUTORS")]
    pub authenticate_http_executors: bool,
}

impl SecretFlags {
    /// The flags as Mesos's `/flags` shows them.
    pub fn shown(&self) -> Vec<(&'static str, String)> {
        let mut flags =
            vec![("authenticate_http_executors", self.authenticate_http_executors.to_string())];
        let optional = [
            ("jwt_secret_key", self.jwt_secret_key.as_ref()),
            ("secret_resolver", self.secret_resolver.as_ref()),
        ];
        let set = optional.into_iter().filter_map(|(name, path)| Some((name, path?)));
        flags.extend(set.map(|(name, path)| (name, path.display().to_string())));
        flags
    }
}
