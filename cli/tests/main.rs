//! End-to-end tests of the binary with real masters and agents, linked as one program to save build time.

mod exposure;
mod held;
mod library;
mod local;
mod replay;
mod support;
mod teardown;
mod tls;
