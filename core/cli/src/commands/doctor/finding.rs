//! The results of an examination, and their output.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use cfgstore_common::printable;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::failure::Failure;
use crate::output::Output;
use cfgstore_site::host_server::HostServer;
use cfgstore_site::wording::{Advice, Severity, Topic};

/// The topics, in the order of the output.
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
    remedy: Option<String>,
    /// The commands to which the remedy refers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    commands: Vec<String>,
}

/// The store that a program uses.
#[derive(Serialize, Deserialize)]
pub struct Store {
    pub program: String,
    pub name: String,
    pub cluster_id: Option<u64>,
}

/// Findings, and the facts that are compared between programs.
#[derive(Default, Serialize, Deserialize)]
pub struct Report {
    findings: Vec<Finding>,
    pub stores: Vec<Store>,
    /// The version of each part.
    pub versions: BTreeMap<String, String>,
    /// What the probe for cfgctl has found.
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

    pub fn advise(&mut self, advice: Advice) {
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

    /// Marks the report on a program whose settings its own user has chosen. They could make it quote any text, and
    /// advise a command on any path.
    pub fn distrust(&mut self, program: &str) {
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

    pub fn version(&mut self, part: &str, version: &str) {
        self.versions.insert(part.to_owned(), version.to_owned());
    }

    /// Adds the report of a probe, without the findings that another probe has already made.
    pub fn extend(&mut self, other: Report) {
        // Probes measure at different moments, so measurements are in a final parenthesis, which is not compared.
        let key = |finding: &Finding| {
            let measured = finding
                .message
                .rsplit_once(" (")
                .filter(|_| finding.message.ends_with(')'));
            (
                finding.level,
                finding.check,
                measured
                    .map_or(&finding.message[..], |(subject, _)| subject)
                    .to_owned(),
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
            let mut lines: Vec<String> = self.findings.iter().map(Finding::line).collect();
            lines.push(format!(
                "problems: {problems}, warnings: {warnings}, unexamined: {unexamined}"
            ));
            output.line(&lines.join("\n"))
        };
        // A closed output would count as a success.
        if problems > 0 {
            return Ok(ExitCode::FAILURE);
        }
        printed?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Finding {
    fn line(&self) -> String {
        let [level, check] =
            [format!("{:?}", self.level), format!("{:?}", self.check)].map(|name| name.to_lowercase());
        let remedy = self.remedy.as_ref().map(|remedy| format!(" -> {remedy}"));
        let line = format!(
            "{level:<10} {check:<12} {}{}",
            self.message,
            remedy.unwrap_or_default()
        );
        let commands = self.commands.iter().map(|it| format!("\n    {}", printable(it)));
        printable(&line).into_owned() + &String::from_iter(commands)
    }
}
