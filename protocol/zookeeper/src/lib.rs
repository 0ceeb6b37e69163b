//! Leader discovery through `zk://` URLs.
