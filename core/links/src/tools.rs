//! Recognises tools such as wp-cli, and finds the site on which one is going to work.
//!
//! A *link* gives the PHP scripts in a directory the variables of an *environment*, an application's set of variables
//! in the store. A tool lies in `vendor/` or outside of the site, so its own path does not show whose variables it
//! should get. It gets those of a site only if that site's link names it, as with `tool:wp`.

use std::path::{Path, PathBuf};

use crate::frameworks::composer::{self, VENDOR};
use crate::frameworks::{self, TOOLS, Tool, laravel, test_runners};
use crate::sites::{is_in_any_site, site_files};
use crate::{Link, Links, PhpCommand, ProcessEnv, contains_ignore_case, file_name_str};

const MAX_NAME_BYTES: usize = 64;

/// Why a link cannot name a program as a tool.
#[derive(Debug)]
pub enum ToolNameError {
    /// The name is too long, or has a character that is not allowed.
    Malformed,
    /// It is the name of a test or a test runner.
    Test,
    /// It is PHP, Composer or a framework's console.
    NotATool,
}

/// Returns a tool's name from its file name: `phinx` for `phinx.php` and `phinx-0.16.phar`, and `wp` for `wp-cli.phar`.
pub fn normalize_name(file: &str) -> &str {
    let is_version = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    let name = match file.strip_suffix(".phar") {
        Some(phar) => match phar.rsplit_once('-') {
            Some((name, version)) if is_version(version) => name,
            _ => phar,
        },
        None => file.strip_suffix(".php").unwrap_or(file),
    };
    let known = TOOLS.iter().find(|tool| tool.other_names.contains(&name));
    known.map_or(name, |tool| tool.name)
}

/// Returns the name under which a link would list a command.
pub fn tool_name(command: &PhpCommand) -> &str {
    let is_wrapped = |tool: &&&Tool| {
        tool.wrapped_scripts
            .iter()
            .any(|script| command.script.ends_with(script))
    };
    TOOLS
        .iter()
        .find(is_wrapped)
        .map_or_else(|| normalize_name(command.name()), |tool| tool.name)
}

/// Validates the name of a tool that a user has typed. Returns the form for the link's `tool:NAME`, or the reason for a
/// refusal.
pub fn check_name(typed: &str) -> Result<String, ToolNameError> {
    let name = normalize_name(file_name_str(Path::new(typed)));
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if !name.starts_with(char::is_alphanumeric)
        || name.len() > MAX_NAME_BYTES
        || !name.bytes().all(is_allowed)
    {
        return Err(ToolNameError::Malformed);
    }

    // Apply the rules for commands to the name, as if a script had it.
    let command = PhpCommand {
        script: name.into(),
        ..PhpCommand::default()
    };
    if test_runners::may_start_runner(&command) || test_runners::may_be_test(&command, Path::new("")) {
        return Err(ToolNameError::Test);
    }
    if composer::is_composer(&command) || frameworks::is_console(&command) || name == "php" {
        return Err(ToolNameError::NotATool);
    }
    Ok(name.into())
}

fn known_tool(command: &PhpCommand) -> Option<&'static Tool> {
    TOOLS.into_iter().find(|tool| tool.name == tool_name(command))
}

/// Returns whether a command is one of the tools whose options we know.
pub fn is_known(command: &PhpCommand) -> bool {
    known_tool(command).is_some()
}

/// Returns whether a link names a command as a tool. The name is validated again, so that even a line that was written
/// by hand cannot name a test runner.
pub fn is_listed(command: &PhpCommand, link: &Link) -> bool {
    link.tools()
        .any(|listed| normalize_name(listed) == tool_name(command) && check_name(listed).is_ok())
}

/// Guesses whether a script is a tool, from its `path` below the linked directory. Any `.phar` or script in `vendor`
/// counts, because it may be an unknown test runner. Only Octane's servers are exempt, which run the application
/// itself.
pub(crate) fn looks_like_tool(command: &PhpCommand, path: &Path) -> bool {
    let is_in_vendor = path.iter().any(|part| part == VENDOR);
    command.name().ends_with(".phar")
        || (is_in_vendor && !contains_ignore_case(laravel::OCTANE_SERVER_SCRIPTS, command.name()))
}

/// Returns the known tools that an application has installed or configured, but that its link does not name.
pub fn find_unlisted_tools(application: &Path, link: &Link) -> Vec<&'static str> {
    let is_used = |tool: &&Tool| {
        let is_installed = application.join(VENDOR).join("bin").join(tool.name).is_file();
        (is_installed && !tool.is_library) || site_files(tool, application).next().is_some()
    };
    let used = TOOLS.into_iter().filter(is_used).map(|tool| tool.name);
    used.filter(|name| link.tools().all(|listed| normalize_name(listed) != *name))
        .collect()
}

/// Returns the path that an option such as wp's `--path` names.
pub(crate) fn site_option_path(command: &PhpCommand) -> Option<PathBuf> {
    let values = known_tool(command)?
        .site_options
        .iter()
        .flat_map(|option| command.option_values(option));
    Some(command.directory.join(values.last()?))
}

/// Returns the path that an option such as wp's `--path` names, if it lies in a site that does not have the environment
/// of this link.
pub fn other_site_in_options(command: &PhpCommand, link: &Link, links: &Links) -> Option<PathBuf> {
    let option_path = site_option_path(command)?;
    let is_other = match links.find_covering(&option_path) {
        Some(linked_path) => !linked_path.link.has_same_environment(link),
        None => is_in_any_site(&option_path),
    };
    is_other.then_some(option_path)
}

/// Returns whether an argument such as `@staging` chooses the site.
pub fn has_alias(command: &PhpCommand) -> bool {
    known_tool(command).is_some_and(|tool| tool.has_aliases) && command.subcommand().starts_with('@')
}

/// Returns a path in the site on which a tool is going to work, or `None` if only the files that it loads can tell.
pub(crate) fn find_working_site(
    command: &PhpCommand,
    process: &ProcessEnv,
    links: &Links,
) -> Option<PathBuf> {
    let is_in_site = |path: &Path| {
        // A link of `/` covers every path, and so shows no site.
        let is_linked = links
            .find_enclosing(path)
            .is_some_and(|linked_path| !linked_path.link.covers_all_scripts());
        is_linked || is_in_any_site(path)
    };

    // The clues are tried from the strongest to the weakest. First, some tools always work on the project in which they
    // are installed, and an unknown tool is assumed to do so.
    let is_in_vendor = command.script.iter().any(|part| part == VENDOR);
    let loads_own_project = known_tool(command).is_none_or(|tool| tool.loads_own_project && is_in_vendor);
    if loads_own_project && is_in_site(&command.script) {
        return Some(command.script.clone());
    }

    // Next comes what the arguments choose. Only the tool knows where an alias leads.
    if has_alias(command) {
        return None;
    }
    if let Some(option_path) = site_option_path(command) {
        // A missing path shows no site. For example, the tool expands `--path=~/blog` itself, whereas here that path
        // would seem to lie in the working directory.
        return option_path.exists().then_some(option_path);
    }

    // A parent's site outranks the working directory: `wp @staging` starts itself again without the alias, possibly in
    // production's directory.
    if process.tool_site.is_some() {
        return process.tool_site.clone();
    }
    if is_in_site(&command.directory) {
        return Some(command.directory.clone());
    }

    // cron starts a job in the user's home, so the tool's own path is the last clue.
    Some(command.script.clone())
}
