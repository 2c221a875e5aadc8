//! Consul's HTTP API on the keys and services of cfgstore.
