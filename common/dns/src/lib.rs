//! A DNS server for UDP and TCP.
