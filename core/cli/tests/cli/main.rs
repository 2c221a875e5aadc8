//! Tests `cfgctl` against real servers.

#[allow(dead_code, reason = "these tests only delay requests")]
#[path = "../../../client/tests/client/support/proxy.rs"]
mod proxy;
#[allow(dead_code, reason = "a part is used here")]
#[path = "../../../../tests/src/sink.rs"]
mod sink;
mod support;

mod browse;
mod cfgctl;
mod change;
mod console;
mod documents;
mod files;
mod history;
mod hosts;
mod keys;
mod migrate;
mod operate;
mod paths;
mod replaced;
mod schema;
mod snapshot;
mod tls;
mod users;
