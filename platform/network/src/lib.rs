//! A host's part of the cluster network.
