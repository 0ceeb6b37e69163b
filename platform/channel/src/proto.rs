//! The messages that are generated from `proto/`. They are private, so they can grow.
#![allow(unreachable_pub, clippy::all, clippy::pedantic, reason = "generated code")]

include!(concat!(env!("OUT_DIR"), "/mesolith.agents.channel.rs"));
