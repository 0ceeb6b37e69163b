//! Chronos's API for the built-in scheduler's jobs. It has no I/O: the master passes requests in and sends responses
//! out.
//!
//! A job's task is described as a Marathon app, so both APIs validate and render containers alike. The modules are
//! layers, lowest first:
//!
//! - `schema`: the fields of a job.
//! - `definition`: turns a request's document into the scheduler's `JobSpec`.
//! - [`task`]: renders the task of an attempt.
//! - `views`, `statistics`: the bodies of responses.
//! - [`api`]: the routes.
#![forbid(unsafe_code)]

pub mod api;
mod definition;
mod schema;
mod statistics;
pub mod task;
#[cfg(test)]
mod tests;
mod views;
