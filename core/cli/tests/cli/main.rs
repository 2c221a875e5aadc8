//! Tests `cfgctl` against real servers.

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
