//! What the tests of several crates share. Nothing here needs a runtime, so both blocking and asynchronous tests
//! can use it.

mod etcd;
mod free_port;
mod proxy;
mod sink;
mod size;
mod wait;

pub use etcd::{Etcd, etcd_command, etcdctl, options_for};
pub use free_port::free_port;
pub use proxy::{Loss, Proxy};
pub use sink::{HttpSink, Mail, Posted, SmtpSink};
pub use size::ci_or_long;
pub use wait::{TIMEOUT, wait_for, wait_until};
