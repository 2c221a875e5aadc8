//! Remembers the roles of the access rules from one start to the next.
//!
//! A rule's mirror and saved copies outlast the server, and the rule goes on reading them while the store says nothing
//! about its roles, as during a join or after a restore. So they must not outlast one of those roles.

use std::io;

use cfgstore_os::data_dir::LAST_RULES;

use super::rule::Rule;
use super::shared::SharedHost;

/// Each further line of the file is `NAME=ROLE,…`.
const HEADER: &str = "cfgstore rules 1";

/// The text of the file. It is empty if the last server had no rules, or was of version 0.6.0.
pub(super) struct LastRules(String);

impl LastRules {
    pub fn read(host: &SharedHost) -> LastRules {
        let path = host.layout.paths.data_dir().join(LAST_RULES);
        LastRules(std::fs::read_to_string(path).unwrap_or_default())
    }

    /// Returns whether a rule lacks a role that it had.
    pub fn has_lost_role(&self, rule: &Rule) -> bool {
        let mut lines = self.0.lines();
        if lines.next().is_some_and(|header| header != HEADER) {
            return true;
        }
        let former = lines.find_map(|line| line.strip_prefix(&rule.name)?.strip_prefix('='));
        former.is_some_and(|roles| {
            roles
                .split(',')
                .any(|role| rule.roles.iter().all(|own| own != role))
        })
    }

    /// Replaces the file, if the host has rules and they have changed.
    pub fn update(self, host: &SharedHost) -> io::Result<()> {
        let to_line = |rule: &Rule| format!("{}={}\n", rule.name, rule.roles.join(","));
        let lines = Vec::from_iter(host.rules.iter().map(|rule| to_line(rule)));
        let text = format!("{HEADER}\n{}", lines.concat());
        if lines.is_empty() || text == self.0 {
            return Ok(());
        }
        let path = host.layout.paths.data_dir().join(LAST_RULES);
        cfgstore_os::replace_file(&path, text.as_bytes(), 0o600)
    }
}
