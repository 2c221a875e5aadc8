//! Prints the results of `cfgctl env link`, `unlink`, `links` and `admit`, as text or as JSON.
//!
//! A link gives the variables of an environment in the store to the PHP scripts in a directory.

use std::collections::BTreeMap;

use std::collections::BTreeSet;
use std::path::PathBuf;

use cfgstore_common::join_abbreviated;
use cfgstore_join::pb::UsageFinding;
use cfgstore_links::Link;
use cfgstore_os::User;
use cfgstore_site::clean::RestoredFiles;
use cfgstore_site::link::{Admission, LinkChangeError, Unlinked, WrittenLinks};
use cfgstore_site::wording::list_paths;
use serde_json::json;

use super::{to_strings, usage_finding_json};
use crate::failure::Failure;
use crate::output::Output;

const NAMES_PER_LINE: usize = 5;

/// Prints the new links, of which there is at least one. `covered` has the folders to which each link applies at
/// present, such as the releases of an application. The JSON always has them, and the text only with
/// `lists_covered_folders`.
pub fn print_linked(
    written_links: &WrittenLinks,
    covered: &[Vec<PathBuf>],
    lists_covered_folders: bool,
    output: &mut Output,
) -> Result<(), Failure> {
    let links = &written_links.lines.new;
    let mut lines = Vec::new();
    for (link, folders) in links.iter().zip(covered) {
        let earlier = written_links.lines.replaced_link(link).map(Link::environment);
        let instead = match earlier {
            Some(earlier) if earlier != link.environment() => format!(" instead of {earlier}"),
            _ => String::new(),
        };
        lines.push(format!(
            "Linked {} to {}{instead}.",
            link.directory.display(),
            link.environment()
        ));

        if lists_covered_folders && folders[..] != [link.directory.clone()] {
            let folders = if folders.is_empty() {
                "no folder".into()
            } else {
                list_paths(folders)
            };
            lines.push(format!("At present, that covers {folders}."));
        }
    }
    lines.extend(describe_tools_and_users(&links[0]));

    let warnings = [
        to_strings(&written_links.warnings),
        to_strings(&written_links.exposures),
    ]
    .concat();
    let users = links[0]
        .users()
        .map(|(name, writes)| json!({"name": name, "writes": writes}));
    let json = json!({
        "directory": links[0].directory,
        "environment": links[0].environment(),
        "warnings": warnings,
        "directories": Vec::from_iter(links.iter().map(|link| &link.directory)),
        "covers": Vec::from_iter(covered.iter().flatten().map(|folder| folder.display().to_string())),
        "tools": Vec::from_iter(links[0].tools()),
        "unix_users": Vec::from_iter(users),
    });
    output.print(lines.join("\n"), json)?;
    print_warnings(&warnings, output);
    Ok(())
}

fn describe_tools_and_users(link: &Link) -> Vec<String> {
    let mut lines = Vec::new();
    let tools = Vec::from_iter(link.tools());
    if !tools.is_empty() {
        lines.push(format!(
            "These tools get the variables too: {}.",
            tools.join(", ")
        ));
    }

    let describe = |(name, writes)| format!("{name}{}", if writes { " (may change them)" } else { "" });
    let users = Vec::from_iter(link.users().map(describe));
    if !users.is_empty() {
        lines.push(format!(
            "These unix users can read the variables: {}.",
            users.join(", ")
        ));
    }
    lines
}

/// Lists the variables that `--restore-files` has written to each file. With `--json`, it only warns, because the
/// command's one line of output is that of [`print_unlinked`].
pub fn print_restored_files(files: &RestoredFiles, output: &mut Output) -> Result<(), Failure> {
    for (file, restored) in files {
        if !output.is_json() {
            output.line(&file.display().to_string())?;
            for (verb, names) in [("replace", &restored.replaced), ("add    ", &restored.added)] {
                for chunk in Vec::from_iter(names.iter().cloned()).chunks(NAMES_PER_LINE) {
                    output.line(&format!("  {verb}  {}", chunk.join(" ")))?;
                }
            }
        }
        if let Some(readers) = &restored.created_for {
            let others = readers.iter().map(|user| format!(", {}", User::name_of(*user)));
            output.warn(&format!(
                "warning: {} is new, and readable only for its owner{}; let the site's other users read it, and let deployments keep it",
                file.display(),
                String::from_iter(others)
            ));
        }
        if restored.exposes_secrets {
            output.warn(&format!(
                "warning: {} has secrets again, and stays readable for all users of this machine",
                file.display()
            ));
        }
    }
    Ok(())
}

/// Prints a removed link. The site now gets the environment of a link further up, if there is one, or its own files.
pub fn print_unlinked(unlinked: &Unlinked, output: &mut Output) -> Result<(), Failure> {
    let link = &unlinked.link;
    print_warnings(&to_strings(&unlinked.warnings), output);
    if link.caches_config() && unlinked.outer_environment.is_none() {
        output.warn(
            "run `php artisan config:cache` as the site's user, so that Laravel has its own cache again",
        );
    }

    let source = unlinked.outer_environment.as_deref().unwrap_or("its own files");
    output.print(
        format!(
            "Unlinked {} from {}. Its variables now come from {source}.",
            link.directory.display(),
            link.environment()
        ),
        json!({"directory": link.directory, "environment": link.environment()}),
    )
}

pub fn print_admission(admission: &Admission, output: &mut Output) -> Result<(), Failure> {
    let warnings = Vec::from_iter(admission.warning());
    let json = json!({
        "user": admission.user,
        "environments": Vec::from_iter(admission.own.iter().map(|name| name.as_str())),
        "left_group": admission.has_left_group,
        "rotated": BTreeMap::from_iter(admission.rotations.iter().map(|(name, is_rotated)| (name.as_str(), is_rotated))),
        "warnings": warnings,
    });
    output.print(admission.to_string(), json)?;
    print_warnings(&warnings, output);
    Ok(())
}

/// Prints why the links were not changed, and returns the command's failure.
pub fn report_refusal(refused: LinkChangeError, output: &mut Output) -> Failure {
    for finding in &refused.failing {
        output.warn(&finding.to_string());
    }
    print_warnings(&to_strings(&refused.warnings), output);
    Failure::from(*refused.error)
}

fn print_warnings(warnings: &[String], output: &mut Output) {
    for warning in warnings {
        output.warn(&format!("warning: {warning}"));
    }
}

/// A link with its state on this host, for `cfgctl env links`.
pub struct LinkRow<'a> {
    pub link: &'a Link,
    /// The running commands that keep their old values after a change, and so must be restarted.
    pub not_following: Vec<String>,
    /// The reasons why its site may lack the stored values.
    pub findings: Vec<UsageFinding>,
}

pub fn print_links(links: &[LinkRow<'_>], output: &mut Output) -> Result<(), Failure> {
    if output.is_json() {
        let object = |entry: &LinkRow<'_>| {
            json!({
                "directory": entry.link.directory,
                "environment": entry.link.environment(),
                "options": Vec::from_iter(entry.link.options()),
                "not_following": entry.not_following,
                "findings": Vec::from_iter(entry.findings.iter().map(usage_finding_json)),
            })
        };
        return Ok(output.json(&json!({"links": Vec::from_iter(links.iter().map(object))}))?);
    }
    if links.is_empty() {
        return Ok(
            output.line("This host has no links. Add one with `cfgctl env setup` or `cfgctl env link`.")?
        );
    }

    let header = ["DIRECTORY", "ENVIRONMENT", "OPTIONS", "RESTART AFTER A CHANGE"].map(String::from);
    let row = |entry: &LinkRow<'_>| {
        [
            entry.link.directory.display().to_string(),
            entry.link.environment().into(),
            Vec::from_iter(entry.link.options()).join(" "),
            join_abbreviated(entry.not_following.clone()),
        ]
    };
    output.table("", [header].into_iter().chain(links.iter().map(row)))?;

    // Several links of one environment have the same findings, which are printed once.
    let mut paragraphs = BTreeSet::new();
    for LinkRow { link, findings, .. } in links {
        for UsageFinding {
            state,
            message,
            next_step,
            ..
        } in findings
        {
            paragraphs.insert(format!(
                "\n{} is {state} here: {message}\n  next: {next_step}",
                link.environment()
            ));
        }
    }
    Ok(paragraphs
        .iter()
        .try_for_each(|paragraph| output.line(paragraph))?)
}
