//! The ingress: an HTTP proxy, the process that it runs in, and the certificates that it serves.
//!
//! The modules are layers, lowest first:
//!
//! - [`password`], [`config`], [`report`]: what a proxy receives and returns. Proxies of different releases exchange them.
//! - [`statistics`], [`api`]: the sum of the reports, and the bodies of the masters' routes.
//! - [`certificates`], [`acme`]: signing, checking and ordering certificates.
//! - [`proxy`]: serves connections.
//! - [`process`]: runs a proxy beside an agent, and replaces it without closing its sockets.
#![forbid(unsafe_code)]
#![cfg_attr(not(feature = "proxy"), allow(dead_code, reason = "clients use only the types"))]

#[cfg(feature = "proxy")]
pub mod acme;
pub mod api;
#[cfg(feature = "proxy")]
pub mod certificates;
pub mod config;
pub mod password;
#[cfg(feature = "proxy")]
pub mod process;
#[cfg(feature = "proxy")]
pub mod proxy;
pub mod report;
pub mod requests;
pub mod statistics;
