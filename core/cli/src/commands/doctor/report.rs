//! The report of `cfgctl doctor`, and its output.
//!
//! Each program on the host is examined by a probe, which sends its own report as JSON. These are merged into one.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use cfgstore_common::printable;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::failure::Failure;
use crate::output::Output;
use cfgstore_site::host_server::HostServer;
use cfgstore_site::wording::{DoctorLine, Severity, Topic};

/// The section of the report to which a finding belongs. The findings are printed in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Check {
    Store,
    Php,
    Python,
    Server,
    Permissions,
    Mirror,
    Cluster,
    Certificates,
    Space,
    Versions,
    Service,
}

/// The severity of a finding. `Unexamined` means that doctor could not check it. Only a `Problem` fails the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    Ok,
    Unexamined,
    Warning,
    Problem,
}

#[derive(Serialize, Deserialize)]
struct Finding {
    level: Level,
    check: Check,
    message: String,
    /// The advice to the user. It is `None` at the level `Ok`.
    remedy: Option<String>,
    /// The commands to which the remedy refers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    commands: Vec<String>,
}

/// The store that a program uses.
#[derive(Serialize, Deserialize)]
pub struct ProgramStore {
    pub program: String,
    /// The store's directory or addresses, as messages name it.
    pub name: String,
    /// The id of the store's cluster, or `None` if the store has not reported one.
    pub cluster_id: Option<u64>,
}

/// Findings, and the facts that are compared between programs.
#[derive(Default, Serialize, Deserialize)]
pub struct Report {
    findings: Vec<Finding>,
    pub stores: Vec<ProgramStore>,
    /// The version of each part of the installation, such as cfgctl or a member, by the part's name.
    pub versions: BTreeMap<String, String>,
    /// This host's server, if the probe for cfgctl has found one.
    #[serde(skip)]
    pub local_server: Option<HostServer>,
}

impl Report {
    pub fn ok(&mut self, check: Check, message: String) {
        self.findings.push(Finding {
            level: Level::Ok,
            check,
            message,
            remedy: None,
            commands: Vec::new(),
        });
    }

    pub fn unexamined(&mut self, check: Check, message: String, remedy: &str) {
        self.add(Level::Unexamined, check, message, remedy);
    }

    pub fn warning(&mut self, check: Check, message: String, remedy: &str) {
        self.add(Level::Warning, check, message, remedy);
    }

    pub fn problem(&mut self, check: Check, message: String, remedy: &str) {
        self.add(Level::Problem, check, message, remedy);
    }

    pub fn add(&mut self, level: Level, check: Check, message: String, remedy: &str) {
        self.add_with_commands(level, check, message, remedy, Vec::new());
    }

    pub fn add_with_commands(
        &mut self,
        level: Level,
        check: Check,
        message: String,
        remedy: &str,
        commands: Vec<String>,
    ) {
        self.findings.push(Finding {
            level,
            check,
            message,
            remedy: Some(remedy.to_owned()),
            commands,
        });
    }

    /// Adds a finding that comes from the examination of PHP in `cfgstore_site`.
    pub fn add_site_finding(&mut self, advice: DoctorLine) {
        let check = match advice.topic {
            Topic::Php => Check::Php,
            Topic::Store => Check::Store,
            Topic::Versions => Check::Versions,
        };
        let level = match advice.severity {
            Severity::Ok => return self.ok(check, advice.message),
            Severity::Unexamined => Level::Unexamined,
            Severity::Warning => Level::Warning,
            Severity::Problem => Level::Problem,
        };
        self.add(level, check, advice.message, &advice.remedy);
    }

    /// Removes the remedies and commands from the report on `program`, whose settings another user controls. By crafted
    /// settings, that user could make the report quote any text, or advise root to run a command on any path.
    pub fn strip_remedies(&mut self, program: &str) {
        for finding in &mut self.findings {
            finding.commands.clear();
            if let Some(remedy) = &mut finding.remedy {
                *remedy = "its user has chosen its settings, so run `cfgctl doctor` as that user".into();
                if !finding.message.contains(program) {
                    finding.message = format!("{program}: {}", finding.message);
                }
            }
        }
    }

    pub fn record_version(&mut self, part: &str, version: &str) {
        self.versions.insert(part.to_owned(), version.to_owned());
    }

    /// Adds the report of a probe, without the findings that another probe has already made.
    pub fn extend(&mut self, other: Report) {
        let key = |finding: &Finding| {
            (
                finding.level,
                finding.check,
                finding.without_measurements().to_owned(),
            )
        };
        let known: BTreeSet<_> = self.findings.iter().map(key).collect();
        let new = other
            .findings
            .into_iter()
            .filter(|finding| !known.contains(&key(finding)));
        self.findings.extend(new);
        self.stores.extend(other.stores);
        self.versions.extend(other.versions);
    }

    pub fn print(mut self, output: &mut Output) -> Result<ExitCode, Failure> {
        self.findings.sort_by_key(|finding| finding.check);
        let count = |level| self.findings.iter().filter(|found| found.level == level).count();
        let [problems, warnings, unexamined] = [Level::Problem, Level::Warning, Level::Unexamined].map(count);

        let printed = if output.is_json() {
            output.json(&json!({
                "findings": self.findings,
                "problems": problems,
                "warnings": warnings,
                "unexamined": unexamined,
            }))
        } else {
            let mut lines: Vec<String> = self.findings.iter().map(Finding::to_line).collect();
            lines.push(format!(
                "problems: {problems}, warnings: {warnings}, unexamined: {unexamined}"
            ));
            output.line(&lines.join("\n"))
        };

        // Problems are checked before `printed`, because the error of a closed pipe ends a command successfully.
        if problems > 0 {
            return Ok(ExitCode::FAILURE);
        }
        printed?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Finding {
    /// Returns the message without its final parenthesis: "the mirror is current (revision 7)" gives "the mirror is
    /// current". Measurements belong in that parenthesis, so that two probes which find the same thing at different
    /// moments are recognised as duplicates.
    fn without_measurements(&self) -> &str {
        match self.message.rsplit_once(" (") {
            Some((subject, _)) if self.message.ends_with(')') => subject,
            _ => &self.message,
        }
    }

    fn to_line(&self) -> String {
        let level = format!("{:?}", self.level).to_lowercase();
        let check = format!("{:?}", self.check).to_lowercase();
        let remedy = self.remedy.as_ref().map(|remedy| format!(" -> {remedy}"));
        let line = format!(
            "{level:<10} {check:<12} {}{}",
            self.message,
            remedy.unwrap_or_default()
        );
        let commands = self
            .commands
            .iter()
            .map(|command| format!("\n    {}", printable(command)));
        printable(&line).into_owned() + &String::from_iter(commands)
    }
}
