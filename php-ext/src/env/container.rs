//! Tells a container's entrypoint and agent what has got the variables of the container's start.

use std::fs;

use cfgstore_link_usage::container::{Notes, announce_from_php};
use cfgstore_link_usage::notes::Fact;
use cfgstore_os::lineage;

use super::expanded;
use super::facts::{AT_START, has_shell};
use super::supervision::own_command;

/// Each takes a note, of which the page has 1,024.
const MAX_NAMES: usize = 256;
/// The starts of their processes' names.
const WEB_SERVERS: [&str; 6] = ["apache2", "frankenphp", "httpd", "lsphp", "php-cgi", "php-fpm"];

pub fn startup() {
    // Cron passes no variables on.
    if AT_START.inherited.is_empty() {
        return;
    }
    let notes = Notes::read();
    let Some(entrypoint) = notes.entrypoint() else {
        return;
    };
    if own_command(entrypoint).is_none() {
        return;
    }

    let ancestors = lineage(std::process::id()).skip(1);
    let ancestors = Vec::from_iter(
        ancestors
            .take_while(|process| *process != entrypoint)
            .map(name_of),
    );
    let is_below = |program: &str| ancestors.iter().any(|name| name.starts_with(program));

    // A request passes the stored values on.
    let is_server = !has_shell();
    if !is_server && WEB_SERVERS.into_iter().any(is_below) {
        return;
    }

    // Only news is written, so that an ordinary start waits for no lock.
    let mut news = Vec::new();
    if notes.was_last_php_a_server() != Some(is_server) {
        news.push(Fact::PhpStarted { is_server });
    }

    // `cfgctl env run --watch` starts its program again with new values.
    if !is_below("cfgctl") {
        super::user_ini::startup();
        let names = expanded::names().into_iter().take(MAX_NAMES);
        for name in names.filter(|name| !notes.expanded().any(|known| known == name)) {
            news.push(Fact::Expanded { name });
        }
    }

    if !news.is_empty() {
        let _ = announce_from_php(news);
    }
}

fn name_of(process: u32) -> String {
    fs::read_to_string(format!("/proc/{process}/comm")).unwrap_or_default()
}
