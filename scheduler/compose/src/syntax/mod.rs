//! The small languages inside a Compose file, each as a function of text.

pub(crate) mod dotenv;
pub(crate) mod growth;
pub(crate) mod paths;
pub(crate) mod scalar;
pub(crate) mod units;
pub(crate) mod variables;
pub(crate) mod words;
