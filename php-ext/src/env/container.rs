//! Tells a container's entrypoint and its agent which variables the configuration of its PHP uses.
//!
//! The entrypoint passes the stored variables to its command once, at the container's start. A web server's requests
//! follow later changes. But a `${NAME}` in an ini file keeps the old value, so the host's status must know about it.

use std::fs;

use cfgstore_link_values::notes::{ContainerFact, Notes, save_facts};
use cfgstore_os::process_and_ancestors;

use super::expanded;
use super::facts::{STARTUP_ENV, is_cli_or_cli_server};
use super::supervision::find_entrypoint_child;

/// Each variable takes one note, and the container has room for 1,024 notes.
const MAX_EXPANDED_NAMES: usize = 256;
/// The names of web servers' processes begin with one of these.
const WEB_SERVERS: [&str; 6] = ["apache2", "frankenphp", "httpd", "lsphp", "php-cgi", "php-fpm"];

/// Runs at module startup. It does nothing unless this PHP descends from the entrypoint, and has its variables.
pub fn startup() {
    // A job of cron has none of the entrypoint's variables, because cron passes none on.
    if STARTUP_ENV.inherited.is_empty() {
        return;
    }
    let notes = Notes::of_container();
    let Some(entrypoint) = notes.entrypoint_pid() else {
        return;
    };
    // This process does not descend from the entrypoint, as under `docker exec`.
    if find_entrypoint_child(entrypoint).is_none() {
        return;
    }

    let ancestor_ids = process_and_ancestors(std::process::id()).skip(1);
    let ancestor_programs = Vec::from_iter(
        ancestor_ids
            .take_while(|process| *process != entrypoint)
            .map(program_name),
    );
    let has_ancestor = |program: &str| ancestor_programs.iter().any(|name| name.starts_with(program));

    // A command below a web server was started by a request, which has passed the stored values on.
    let is_server = !is_cli_or_cli_server();
    if !is_server && WEB_SERVERS.into_iter().any(has_ancestor) {
        return;
    }

    // Only the facts that have changed are written, so that an ordinary start waits for no lock.
    let mut new_facts = Vec::new();

    // Below `cfgctl env run --watch` nothing stays old, because that starts its program again with new values.
    if !has_ancestor("cfgctl") {
        // A `.user.ini` is read only later, so a hook reports its variables then.
        super::user_ini::startup();
        let names = expanded::find_expanded_variables()
            .into_iter()
            .take(MAX_EXPANDED_NAMES);
        for name in names.filter(|name| !notes.expanded_variables().any(|known| known == name)) {
            new_facts.push(ContainerFact::Expanded { name });
        }
    }

    if !new_facts.is_empty() {
        // A failure must not keep PHP from starting.
        let _ = save_facts(None, new_facts);
    }
}

fn program_name(process: u32) -> String {
    fs::read_to_string(format!("/proc/{process}/comm")).unwrap_or_default()
}
