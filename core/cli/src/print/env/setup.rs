//! Prints the plan and the result of `cfgctl env setup`.

use std::collections::BTreeSet;
use std::path::PathBuf;

use cfgstore_client::environments::VariableResult;
use cfgstore_common::join_abbreviated;
use cfgstore_os::User;
use cfgstore_site::link::LinkVerdict;
use cfgstore_site::php::jobs;
use cfgstore_site::setup::{ConfigMismatch, MovedSite, NextStep, SetupPlan, SetupWarning};
use cfgstore_site::wording::{list_paths, name_of_framework};
use serde_json::json;

use super::to_strings;
use crate::failure::Failure;
use crate::output::Output;
use crate::print::warnings;

const WORDS_PER_LINE: usize = 5;

/// Prints the plan. Before linking, the move checks the application by loading its configuration. `check_users` are the
/// unix users as whom that check runs, and are empty if the application will not be run.
pub fn print_plan(
    plan: &SetupPlan,
    imported: &[VariableResult],
    check_users: &BTreeSet<String>,
    output: &mut Output,
) -> Result<(), Failure> {
    let site = &plan.site;
    let names = |are_secret: bool| {
        let variables = imported.iter().filter(|variable| variable.secret == are_secret);
        Vec::from_iter(variables.map(|variable| variable.name.as_str()))
    };
    let secret_names = names(true);
    let plain_names = names(false);
    let check = if check_users.is_empty() {
        "compare the files with the store, without running the application".into()
    } else {
        format!(
            "load the configuration with and without the link, as {}",
            join_abbreviated(check_users.clone())
        )
    };

    if output.is_json() {
        let users = users_with_tasks(plan)
            .into_iter()
            .map(|(name, tasks)| json!({"name": name, "tasks": tasks}));
        return Ok(output.json(&json!({
            "environment": site.environment,
            "framework": site.framework.key(),
            "reader": site.reader,
            "files": site.real_files,
            "encrypted": secret_names,
            "plain": plain_names,
            "directories": site.directories,
            "users": Vec::from_iter(users),
            "tools": plan.link.tools,
            "options": plan.link.enabled_flags(),
            "check": check,
            "searched": searched_places(plan),
        }))?);
    }

    let plain = if site.is_importing {
        wrap_words(&plain_names)
    } else {
        vec![format!("nothing, because {} has its variables", site.environment)]
    };
    let sections = [
        ("framework", vec![name_of_framework(site.framework).to_owned()]),
        ("files", path_lines(&site.real_files)),
        ("encrypt", wrap_words(&secret_names)),
        ("import", plain),
        ("link", path_lines(&site.directories)),
        ("users", user_lines(plan)),
        ("left out", left_out_servers(plan)),
        ("tools", plan.link.tools.clone()),
        ("options", wrap_words(&plan.link.enabled_flags())),
        ("searched", searched_places(plan)),
        ("check", vec![check]),
    ];

    // Only the first line of a section has its title.
    let rows = sections.into_iter().flat_map(|(mut title, lines)| {
        lines
            .into_iter()
            .map(move |line| [std::mem::take(&mut title).to_owned(), line])
    });
    Ok(output.table("", rows)?)
}

/// Says where the plan has looked for the site's jobs, and for variables that its web server sets.
fn searched_places(plan: &SetupPlan) -> Vec<String> {
    let places = plan.searched_config_paths();
    let of_servers = if places.is_empty() {
        "no web server's variables, because none has its settings in a usual place".into()
    } else {
        format!("for variables: the pools, and {}", list_paths(&places))
    };
    vec![format!("for jobs: {}", jobs::SEARCHED_PLACES), of_servers]
}

/// Returns the name of each unix user who needs the variables, with the tasks that this user runs for the site.
fn users_with_tasks(plan: &SetupPlan) -> Vec<(String, BTreeSet<String>)> {
    let users = plan.users.iter();
    users
        .map(|(uid, tasks)| {
            (
                User::name_of(*uid),
                tasks.iter().map(ToString::to_string).collect(),
            )
        })
        .collect()
}

fn user_lines(plan: &SetupPlan) -> Vec<String> {
    let describe = |(name, tasks)| format!("{name} ({})", Vec::from_iter(tasks).join(", "));
    let mut lines = Vec::from_iter(users_with_tasks(plan).into_iter().map(describe));
    if !lines.is_empty() {
        lines.push("Add any other with --unix-user, or its commands will fail.".into());
    }
    lines
}

/// Names the PHP servers that the plan does not count as serving the site.
fn left_out_servers(plan: &SetupPlan) -> Vec<String> {
    if plan.servers.left_out.is_empty() {
        return Vec::new();
    }
    let names = join_abbreviated(plan.servers.left_out.iter().map(|server| server.name.clone()));
    vec![format!("{names}; if one serves this site, name it with --pool")]
}

fn path_lines(all: &[PathBuf]) -> Vec<String> {
    all.iter().map(|path| path.display().to_string()).collect()
}

fn wrap_words(words: &[&str]) -> Vec<String> {
    words.chunks(WORDS_PER_LINE).map(|line| line.join(" ")).collect()
}

/// The problems that a dry run has found.
pub struct DryRunFindings {
    /// The findings about the planned link.
    pub verdict: LinkVerdict,
    /// The reason for which the proof would stop the move.
    pub mismatch: Option<ConfigMismatch>,
    /// The warnings from comparing the site with the variables that it would get.
    pub warnings: Vec<SetupWarning>,
}

/// Prints the end of a dry run. `findings` is `None` if this user cannot read the environment's values.
pub fn print_dry_run_findings(findings: Option<&DryRunFindings>, output: &mut Output) -> Result<(), Failure> {
    let mut unchecked = "whether PHP gets the variables, and what the application makes of them";
    if let Some(findings) = findings {
        let mut obstacles = to_strings(&findings.verdict.failing);
        obstacles.extend(findings.mismatch.as_ref().map(ToString::to_string));
        warnings(&Vec::from_iter(
            obstacles
                .iter()
                .map(|obstacle| format!("this would stop the move: {obstacle}")),
        ));
        warnings(&findings.verdict.warnings);
        warnings(&findings.warnings);
    } else {
        unchecked = "anything that needs the stored values, which this user cannot read here";
    }

    if !output.is_json() {
        output.line(&format!("Not checked in a dry run: {unchecked}."))?;
    }
    Ok(())
}

/// The result of a finished move.
pub struct MoveOutcome {
    pub site: MovedSite,
    pub next_steps: Vec<NextStep>,
}

/// Prints the warnings, the result and the numbered next steps of a finished move.
pub fn print_move_outcome(
    plan: &SetupPlan,
    outcome: &MoveOutcome,
    output: &mut Output,
) -> Result<(), Failure> {
    let all_warnings = [
        to_strings(&outcome.site.links.warnings),
        to_strings(&outcome.site.warnings),
    ]
    .concat();
    warnings(&all_warnings);

    let exposures = outcome.site.links.exposures.iter();
    let mut steps = Vec::from_iter(
        exposures.map(|exposure| format!("Keep the sites private, and safe from changes: {exposure}")),
    );
    steps.extend(to_strings(&outcome.next_steps));

    let checked = outcome.site.report.checked.to_string();
    let arrival = &outcome.site.report.arrival;
    let mut text = format!(
        "\nLinked {} to {}. {checked}\n{arrival}",
        plan.site.root.display(),
        plan.site.environment
    );
    if !steps.is_empty() {
        text += "\n\nNext:";
    }
    for (step, number) in steps.iter().zip(1..) {
        text += &format!("\n{number}. {step}");
    }
    output.print(
        text,
        json!({"linked": true, "checked": checked, "change": arrival.key(), "change_checked": arrival.to_string(), "warnings": all_warnings, "next_steps": steps}),
    )
}
