//! The HTTP proxy of the ingress, and its ACME client.
