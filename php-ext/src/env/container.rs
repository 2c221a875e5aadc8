//! Tells a container's entrypoint and agent what has got the variables of the container's start.

use cfgstore_usage::container::{Notes, announce};
use cfgstore_usage::notes::Fact;

use super::facts::{AT_START, has_shell};
use super::supervision::own_command;

pub fn startup() {
    // Cron passes no variables on, and `docker exec` does not go through the entrypoint.
    if AT_START.inherited.is_empty() {
        return;
    }
    let notes = Notes::read();
    if notes.entrypoint().and_then(own_command).is_none() {
        return;
    }

    let is_server = !has_shell();
    announce(None, Fact::PhpStarted { is_server });
}
