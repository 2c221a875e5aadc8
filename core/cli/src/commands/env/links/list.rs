//! `cfgctl env links`.

use std::collections::BTreeSet;

use cfgstore_common::listed;
use cfgstore_links::file::{parse, path, read};
use cfgstore_links::{Link, Links};
use serde_json::json;

use crate::arguments::Connection;
use crate::clients;
use crate::failure::Failure;
use crate::output::Output;
use crate::time::seconds;
use crate::views::links::{Examiner, not_following, running};
use crate::views::usage::{HostUsage, environment_of, php_of_host, to_json, without_extension};

pub fn run(connection: &Connection, examiner: Examiner, output: &mut Output) -> Result<(), Failure> {
    let all = Links::new(parse(&read(&path())?));
    if all.is_empty() {
        return output.print(
            "This host has no links. Add one with `cfgctl env setup` or `cfgctl env link`.".into(),
            json!({"links": []}),
        );
    }
    let (commands, programs) = (running(&all), php_of_host(examiner, seconds(connection.timeout)));
    let usage = clients::options(connection, false)
        .ok()
        .and_then(|it| HostUsage::find(&it, &commands));
    let findings = |link: &Link| {
        let mut found = without_extension(&programs, link);
        if let Some((usage, name)) = usage.as_ref().zip(environment_of(link)) {
            found.extend(usage.findings(&name, all.lines()));
        }
        found
    };
    let facts = all
        .lines()
        .iter()
        .map(|it| (it, Vec::from_iter(it.options()), not_following(&commands, it)));
    if output.is_json() {
        let links = Vec::from_iter(facts.map(|(it, options, commands)| {
            let findings = Vec::from_iter(findings(it).iter().map(to_json));
            json!({"directory": it.directory, "environment": it.environment(), "options": options, "not_following": commands, "findings": findings})
        }));
        return Ok(output.json(&json!({"links": links}))?);
    }
    let rows = facts.map(|(it, options, commands)| {
        [
            it.directory.display().to_string(),
            it.environment().into(),
            options.join(" "),
            listed(commands),
        ]
    });
    let head = ["DIRECTORY", "ENVIRONMENT", "OPTIONS", "RESTART AFTER A CHANGE"].map(String::from);
    output.table("", [head].into_iter().chain(rows))?;
    let mut lines = BTreeSet::new();
    for link in all.lines() {
        let name = link.environment();
        lines.extend(findings(link).iter().map(|it| {
            format!(
                "\n{name} is {} here: {}\n  next: {}",
                it.state, it.message, it.next_step
            )
        }));
    }
    Ok(lines.iter().try_for_each(|it| output.line(it))?)
}
