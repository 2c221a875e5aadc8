//! Tests of the server through its public interfaces. They share one binary to save link time.

mod agent;
mod binary;
mod bounded;
mod common;
mod election;
mod etcd;
mod etcdctl;
mod first_copy;
mod first_members;
#[path = "../../../../tests/src/free_port.rs"]
mod free_port;
mod gateway;
mod gateway_etcd;
mod hash_kv;
mod history;
mod hooks;
mod http;
mod http_client;
mod kv;
mod leaderless;
mod lease;
mod lifecycle;
mod lock;
mod maintenance;
mod members;
mod metrics;
mod minor_services;
mod mirror;
mod misbehaving_clients;
mod remote;
mod remote_failures;
mod schemas;
mod streams;
mod watch;
mod watch_limits;
mod watch_random;
