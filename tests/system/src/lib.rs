//! Support library for the whole-system tests beside it. It starts real processes (cfgstored, php, php-fpm
//! behind nginx, Apache) in temporary directories and on free ports, and kills them when the test ends.
//!
//! The tests run the programs that `scripts/build.sh` wrote to `build/`, or those in `CFGSTORE_BUILD_DIR`.
//!
//! Tests must pass on a busy machine. They wait for events with [`wait_until`], and run a load until it has
//! done enough work instead of expecting a throughput.

mod apache;
mod cluster;
mod fpm;
mod host;
mod http;
mod load;
mod netns;
mod paused_requests;
mod process;
mod remote;
mod stop;
mod tls;
mod waits;
mod zookeeper;

pub use apache::Apache;
pub use cfgstore_test_support::{
    HttpSink, Mail, Posted, SmtpSink, TIMEOUT, ci_or_long, free_port, wait_for, wait_until,
};
pub use cluster::{Calls, ClientCertificates, Cluster, Kind, Member, MemberClient, Read};
pub use fpm::{Fpm, FpmOptions};
pub use host::{Host, build_dir, client_of, etcdctl_command, foreign, succeed};
pub use http::{HttpConnection, HttpResponse};
pub use load::{Load, LoadOptions, LoadReport};
pub use netns::{Bridge, Namespace};
pub use paused_requests::PausedRequests;
pub use process::{
    Process, all_threads_in_state, children, descriptors, is_root, mappings, memory_kib, monotonic_ns,
    processes_in_group, processes_matching, sockets,
};
pub use remote::Remote;
pub use stop::StopOnDrop;
pub use tls::{Authority, TlsMode, TlsProxy};
pub use waits::{machine_pressure, waits_of};
pub use zookeeper::{Ensemble, zookeeper_mode, zookeeper_session};
