//! Flags for secret resolution and executor authentication.

use std::path::PathBuf;

use clap::Args;
use serde::Serialize;

use crate::listing;

/// The secret resolver and executor authentication.
#[derive(Debug, Clone, PartialEq, Args, Serialize)]
pub struct SecretFlags {
    /// Resolver for secret references: a module, a directory of files named `<name>` or `<name>/<key>`, or a program that takes
    /// the name and optional key as arguments and prints the secret
    #[arg(long, env = "MESOLITH_SECRET_RESOLVER", value_name = "PATH")]
    #[serde(serialize_with = "listing::path")]
    pub secret_resolver: Option<PathBuf>,

    /// File with the key that signs executor authentication tokens (JWT). Executors receive their token in
    /// `MESOS_EXECUTOR_AUTHENTICATION_TOKEN`
    #[arg(
        long,
        env = "MESOLITH_JWT_SECRET_KEY",
        alias = "executor-secret-key",
        value_name = "FILE"
    )]
    #[serde(serialize_with = "listing::path")]
    pub jwt_secret_key: Option<PathBuf>,

    /// Reject executor calls without a valid token. Requires --jwt-secret-key
    #[arg(long, env = "MESOLITH_AUTHENTICATE_HTTP_EXECUTORS")]
    pub authenticate_http_executors: bool,
}
