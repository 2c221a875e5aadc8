//! Delivery statistics of notification rules.

use std::collections::BTreeMap;
use std::sync::Mutex;

use cfgstore_common::IgnorePoison;

/// Statistics by rule name. Empty unless this member is the leader.
#[derive(Debug, Default)]
pub(crate) struct Stats(Mutex<BTreeMap<String, RuleStats>>);

/// Statistics of one rule since this member started to serve it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RuleStats {
    /// Messages delivered.
    pub deliveries: u64,
    /// Attempts that failed.
    pub failures: u64,
    /// Why the last attempt failed; `None` if it did not.
    pub last_error: Option<String>,
}

impl Stats {
    pub fn update(&self, name: &str, change: impl FnOnce(&mut RuleStats)) {
        let mut rules = self.0.lock().ignore_poison();
        if let Some(stats) = rules.get_mut(name) {
            return change(stats);
        }
        change(rules.entry(name.to_owned()).or_default());
    }

    pub fn of(&self, name: &str) -> RuleStats {
        let rules = self.0.lock().ignore_poison();
        rules.get(name).cloned().unwrap_or_default()
    }

    pub fn retain(&self, keep: impl Fn(&str) -> bool) {
        let mut rules = self.0.lock().ignore_poison();
        rules.retain(|name, _| keep(name));
    }
}
