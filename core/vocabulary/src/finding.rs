//! What a check has found, and its form in a cluster's status.

use std::cmp::Reverse;

use cfgstore_proto::cfgstore::v1::{ClusterFinding, ClusterStatus};
use serde::{Deserialize, Serialize};

use crate::remedies::{FREE_SPACE, UNSTALL};
use crate::terms::{Level, Topic};
use crate::{codes, release_0_6};

/// The result of one check of `cfgctl cluster status` or `cfgctl doctor`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// A fixed word for the kind of finding, such as `no_leader`. It is empty for most findings of release 0.6.0.
    pub code: String,
    /// How severe it is.
    pub level: Level,
    /// What it is about.
    pub topic: Topic,
    /// The sentence that says what was found.
    pub message: String,
    /// A measurement or an error that may differ each time that the same thing is found, or nothing.
    pub detail: String,
    /// What to do. It is empty if all is well, or if the message says it.
    pub remedy: String,
    /// The commands to which the remedy refers. Only `cfgctl doctor` shows them.
    pub commands: Vec<String>,
}

impl Topic {
    /// Returns a finding about this topic.
    pub fn finding(self, level: Level, code: &str, message: impl Into<String>, remedy: &str) -> Finding {
        Finding {
            code: code.to_owned(),
            level,
            topic: self,
            message: message.into(),
            detail: String::new(),
            remedy: remedy.to_owned(),
            commands: Vec::new(),
        }
    }

    /// Returns a finding about something that fails now.
    pub fn problem(self, code: &str, message: impl Into<String>, remedy: &str) -> Finding {
        self.finding(Level::Problem, code, message, remedy)
    }

    /// Returns a finding that needs attention.
    pub fn warning(self, code: &str, message: impl Into<String>, remedy: &str) -> Finding {
        self.finding(Level::Warning, code, message, remedy)
    }

    /// Returns a finding about a check that could not be made.
    pub fn unexamined(self, code: &str, message: impl Into<String>, remedy: &str) -> Finding {
        self.finding(Level::Unexamined, code, message, remedy)
    }

    /// Returns a finding about something that may be intended.
    pub fn advice(self, code: &str, message: impl Into<String>, remedy: &str) -> Finding {
        self.finding(Level::Advice, code, message, remedy)
    }

    /// Returns a finding about a check that has passed.
    pub fn ok(self, code: &str, message: impl Into<String>) -> Finding {
        self.finding(Level::Ok, code, message, "")
    }
}

impl Finding {
    /// Returns the finding about a stalled member, which has reported `code` as the reason.
    pub fn of_stall(code: &str, message: String) -> Finding {
        if code == codes::DISK_FULL {
            Topic::Stall.problem(codes::DISK_FULL, message, FREE_SPACE)
        } else {
            Topic::Stall.problem(codes::STALLED, message, UNSTALL)
        }
    }

    /// Returns the findings of a status, the most urgent first.
    pub fn all_in(status: &ClusterStatus) -> Vec<Finding> {
        status.findings.iter().cloned().map(Finding::from).collect()
    }

    /// Sets [`Finding::detail`].
    pub fn with_detail(mut self, detail: impl Into<String>) -> Finding {
        self.detail = detail.into();
        self
    }

    /// Sets [`Finding::commands`].
    pub fn with_commands(self, commands: Vec<String>) -> Finding {
        Finding { commands, ..self }
    }

    /// Returns the message, followed by the detail in parentheses.
    pub fn text(&self) -> String {
        if self.detail.is_empty() {
            return self.message.clone();
        }
        format!("{} ({})", self.message, self.detail)
    }
}

impl From<Finding> for ClusterFinding {
    fn from(finding: Finding) -> ClusterFinding {
        ClusterFinding {
            level: finding.level.name(),
            topic: finding.topic.name(),
            message: finding.text(),
            remedy: finding.remedy,
            code: finding.code,
        }
    }
}

/// A level of a later version counts as advice, and its topic as that of the members.
impl From<ClusterFinding> for Finding {
    fn from(sent: ClusterFinding) -> Finding {
        let level = Level::of(&sent.level).unwrap_or(Level::Advice);
        let topic = Topic::of(&sent.topic).unwrap_or(Topic::Member);
        let code = match sent.code.as_str() {
            "" => release_0_6::code_of_finding(&sent.message),
            code => code,
        };
        topic.finding(level, code, sent.message, &sent.remedy)
    }
}

/// Gives a status its findings, the most urgent first, and its verdict.
pub fn conclude(status: ClusterStatus, mut findings: Vec<Finding>) -> ClusterStatus {
    findings.sort_by_key(|finding| Reverse(finding.level));
    ClusterStatus {
        healthy: findings.iter().all(|finding| finding.level != Level::Problem),
        findings: findings.into_iter().map(ClusterFinding::from).collect(),
        ..status
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_problem_is_unhealthy_and_comes_first() {
        let advice = Topic::Backup.advice("a", "", "");
        let warning = Topic::Token.warning("w", "", "");
        let problem = Topic::Leader.problem("p", "", "");
        for (found, is_healthy, order) in [
            (vec![], true, ""),
            (vec![advice.clone(), warning.clone()], true, "wa"),
            (vec![warning, advice, problem], false, "pwa"),
        ] {
            let status = conclude(ClusterStatus::default(), found);
            let codes = String::from_iter(Finding::all_in(&status).into_iter().map(|finding| finding.code));
            assert_eq!((status.healthy, codes.as_str()), (is_healthy, order));
        }
    }

    #[test]
    fn a_finding_of_any_version_is_read() {
        use {Level as L, Topic as T};
        let old_text = release_0_6::BACKUPS_NEVER_LEAVE;
        #[rustfmt::skip]
        let cases = [
            (["advice", "backup", "local_backups", "reworded"], (L::Advice, T::Backup, "local_backups")),
            (["advice", "backup", "", old_text], (L::Advice, T::Backup, "local_backups")),
            (["problem", "backup", "other", old_text], (L::Problem, T::Backup, "other")),
            (["warning", "token", "", "it expires"], (L::Warning, T::Token, "")),
            (["newer", "newer", "newer", ""], (L::Advice, T::Member, "newer")),
        ];
        for (fields, expected) in cases {
            let [level, topic, code, message] = fields.map(str::to_owned);
            let read = Finding::from(ClusterFinding {
                level,
                topic,
                code,
                message,
                remedy: String::new(),
            });
            assert_eq!((read.level, read.topic, read.code.as_str()), expected);
        }
    }
}
