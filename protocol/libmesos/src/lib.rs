//! The native methods of the Mesos Java API.
