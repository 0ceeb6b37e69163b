//! The flags of the ingress's proxy.

use std::net::IpAddr;
use std::num::NonZeroU16;

use clap::Args;
use serde::Serialize;

/// How this agent runs its proxy. The masters decide whether it does, and on which ports.
#[derive(Debug, Clone, PartialEq, Eq, Args, Serialize)]
pub struct IngressFlags {
    /// IP address on which the ingress serves HTTP and HTTPS. Default: all addresses, or --ip if that is a loopback
    /// address
    #[arg(long, env = "MESOLITH_INGRESS_ADDRESS", value_name = "IP", help_heading = "Ingress")]
    pub ingress_address: Option<IpAddr>,

    /// Number of threads that serve the ingress's requests. Default: the number of CPUs, but at most 8
    #[arg(long, env = "MESOLITH_INGRESS_THREADS", value_name = "NUMBER", help_heading = "Ingress")]
    pub ingress_threads: Option<NonZeroU16>,
}
