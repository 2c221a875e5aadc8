//! The guards of the console's two entrances. The tests in `core/console/web` use its page.

mod browser;
mod member;
mod ui;

use crate::support::Server;

/// The key `/shop/a` with the value `1`.
const PUT: &str = r#"{"key":"L3Nob3AvYQ==","value":"MQ=="}"#;
/// The key `/other`.
const PUT_ELSEWHERE: &str = r#"{"key":"L290aGVy","value":"MQ=="}"#;
const WATCH: &str = r#"{"create_request":{"key":"L3Nob3AvYQ=="}}"#;

/// The page's sources stand in for its build, so these tests need no Node.js.
const PAGE: (&str, &str) = (
    "CFGSTORE_CONSOLE_DIR",
    concat!(env!("CARGO_MANIFEST_DIR"), "/../console/web/static"),
);

fn cfgctl(server: &Server, line: &str) -> String {
    server.ok(&Vec::from_iter(line.split(' ').chain(["--timeout=60"])))
}

/// Adds the users `root:r` and `shop:s`. The latter has rights below `/shop/`.
fn enable_users(server: &Server) {
    for line in [
        "user add root:r",
        "user add shop:s",
        "role add shop",
        "role grant-permission shop readwrite --prefix /shop/",
        "user grant-role shop shop",
        "auth enable",
    ] {
        cfgctl(server, line);
    }
}
