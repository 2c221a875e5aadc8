//! Tells a container's entrypoint and agent what has got the variables of the container's start.

use std::fs;

use cfgstore_os::lineage;
use cfgstore_usage::container::{Notes, announce};
use cfgstore_usage::notes::Fact;

use super::expanded;
use super::facts::{AT_START, has_shell};
use super::supervision::own_command;

/// Each takes a note, of which the page has 1,024.
const MAX_NAMES: usize = 256;

pub fn startup() {
    // Cron passes no variables on, and `docker exec` does not go through the entrypoint.
    if AT_START.inherited.is_empty() {
        return;
    }
    let notes = Notes::read();
    let Some(command) = notes.entrypoint().and_then(own_command) else {
        return;
    };

    let is_server = !has_shell();
    announce(None, Fact::PhpStarted { is_server });

    if !is_below_env_run(command) {
        let names = expanded::names().into_iter().take(MAX_NAMES);
        for name in names.filter(|name| !notes.expanded().any(|known| known == name)) {
            announce(None, Fact::Expanded { name });
        }
    }
}

/// With `--watch`, that stays the parent of its program, and starts it again with new values.
fn is_below_env_run(command: u32) -> bool {
    let is_cfgctl =
        |process: u32| fs::read(format!("/proc/{process}/comm")).is_ok_and(|name| name == b"cfgctl\n");
    let mut ancestors = lineage(std::process::id()).take_while(|process| *process != command);
    is_cfgctl(command) || ancestors.any(is_cfgctl)
}
