//! The report of `cfgctl doctor`, and its output.
//!
//! Each program on the host is examined by a probe, which sends its own report as JSON. These are merged into one.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use cfgstore_common::printable;
use cfgstore_site::host_server::HostServer;
use cfgstore_vocabulary::{Finding, Level, Topic};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::output::Output;

/// The name of each section of the report, by its main topic, in the order of the output.
const SECTIONS: [(Topic, &str); 11] = [
    (Topic::Store, "store"),
    (Topic::Php, "php"),
    (Topic::Python, "python"),
    (Topic::Server, "server"),
    (Topic::Rights, "permissions"),
    (Topic::Mirror, "mirror"),
    (Topic::Cluster, "cluster"),
    (Topic::Certificate, "certificates"),
    (Topic::Space, "space"),
    (Topic::Versions, "versions"),
    (Topic::Service, "service"),
];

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
    pub fn add(&mut self, finding: Finding) {
        self.findings.push(finding);
    }

    /// Removes the remedies and commands from the report on `program`, whose settings another user controls. By crafted
    /// settings, that user could make the report quote any text, or advise root to run a command on any path.
    pub fn strip_remedies(&mut self, program: &str) {
        for finding in &mut self.findings {
            finding.commands.clear();
            if finding.level == Level::Ok {
                continue;
            }
            finding.remedy = "its user has chosen its settings, so run `cfgctl doctor` as that user".into();
            if !finding.text().contains(program) {
                finding.message = format!("{program}: {}", finding.message);
            }
        }
    }

    pub fn record_version(&mut self, part: &str, version: &str) {
        self.versions.insert(part.to_owned(), version.to_owned());
    }

    /// Adds the report of a probe, without the findings that another probe has already made. Their details may differ,
    /// because the probes look at different moments.
    pub fn extend(&mut self, other: Report) {
        let key = |finding: &Finding| (finding.level, section_of(finding), finding.message.clone());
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
        self.findings
            .sort_by_key(|finding| SECTIONS.iter().position(|(_, name)| *name == section_of(finding)));
        let count = |level| self.findings.iter().filter(|found| found.level == level).count();
        let [problems, warnings, unexamined] = [Level::Problem, Level::Warning, Level::Unexamined].map(count);

        let printed = if output.is_json() {
            output.json(&json!({
                "findings": Value::from_iter(self.findings.iter().map(to_json)),
                "problems": problems,
                "warnings": warnings,
                "unexamined": unexamined,
            }))
        } else {
            let mut lines: Vec<String> = self.findings.iter().map(to_line).collect();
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

/// The topics without a section of their own come from the cluster's status.
fn section_of(finding: &Finding) -> &'static str {
    let own = SECTIONS.iter().find(|(topic, _)| *topic == finding.topic);
    own.map_or("cluster", |(_, name)| name)
}

fn remedy_of(finding: &Finding) -> Option<&str> {
    if finding.level == Level::Ok {
        return None;
    }
    Some(&finding.remedy)
}

fn to_json(finding: &Finding) -> Value {
    let mut json = json!({
        "level": finding.level,
        "check": section_of(finding),
        "message": finding.text(),
        "remedy": remedy_of(finding),
    });
    if !finding.commands.is_empty() {
        json["commands"] = json!(finding.commands);
    }
    json
}

fn to_line(finding: &Finding) -> String {
    let level = finding.level.name();
    let section = section_of(finding);
    let remedy = remedy_of(finding).map(|remedy| format!(" -> {remedy}"));
    let line = format!(
        "{level:<10} {section:<12} {}{}",
        finding.text(),
        remedy.unwrap_or_default()
    );
    let commands = finding
        .commands
        .iter()
        .map(|command| format!("\n    {}", printable(command)));
    printable(&line).into_owned() + &String::from_iter(commands)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_that_differs_only_in_its_detail_is_a_repetition() {
        let current = |message, detail| Topic::Mirror.ok("mirror_current", message).with_detail(detail);
        for (second, count) in [
            (current("a is current", "revision 8"), 1),
            (current("b is current", "revision 7"), 2),
            (Topic::Mirror.warning("mirror_current", "a is current", ""), 2),
        ] {
            let mut report = Report::default();
            report.add(current("a is current", "revision 7"));
            let mut other = Report::default();
            other.add(second);
            report.extend(other);
            assert_eq!(report.findings.len(), count);
        }
    }

    #[test]
    fn a_line_has_the_section_of_its_topic() {
        for (finding, line) in [
            (
                Topic::Rights.ok("a", "m").with_detail("d"),
                "ok         permissions  m (d)",
            ),
            (
                Topic::Stall.problem("a", "m", "r"),
                "problem    cluster      m -> r",
            ),
        ] {
            assert_eq!(to_line(&finding), line);
        }
    }
}
