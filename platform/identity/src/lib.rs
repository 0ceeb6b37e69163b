//! Access tokens and single sign-on.
//!
//! The modules are layers, lowest first:
//!
//! - [`token`]: the text of a token, and its verification against the state.
//! - [`session`]: how a browser keeps a token.
//! - [`api`]: the bodies of `/api/auth`, which the master and its clients share.
//! - [`oidc`]: the master's client of an OIDC provider.
#![forbid(unsafe_code)]

pub mod api;
pub mod oidc;
pub mod session;
pub mod token;
