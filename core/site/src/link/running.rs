//! Finds the running PHP commands, such as queue workers, that a link applies to. A command gets its variables when it
//! starts, so it may need a restart after a new link or a change.
//!
//! A *link* gives an environment's variables to the PHP scripts in a directory. Two types describe a process here:
//! [`access::Process`] is its entry in `/proc`, and [`ProcessEnv`] has its variables, by which PHP's extension decides.

use cfgstore_links::{
    Link, Links, NO_RESTART, PhpCommand, ProcessEnv, Program, ProgramFacts, Reason, Role, decide_link,
    frameworks, process,
};

use super::users::{ValueFiles, directory_owner, linked_user_ids};
use crate::access::{self, Account};

/// A running PHP command that a link applies to.
pub struct RunningCommand {
    pub link: Link,
    /// How messages name it.
    pub name: String,
    /// Whether it restarts by itself after a change.
    pub follows_changes: bool,
    /// Its process id.
    pub id: u32,
    pub user: u32,
    pub role: Role,
}

/// Returns the running commands that would get variables if they started now.
///
/// This reads neither the store nor a process's php.ini. So the list may include a command that in fact gets no
/// variables from the link: one that asks for another `APP_ENV` than the stored one, or whose php.ini names another
/// source.
pub fn find_running_commands(links: &Links) -> Vec<RunningCommand> {
    let processes = access::Process::find_by_name(|_| true);
    processes
        .iter()
        .filter_map(|process| to_linked_command(process, links))
        .collect()
}

/// Makes the decision that PHP's extension would make for this process. Returns `None` if it is no PHP command, would
/// get no variables, or belongs to a user who has nothing to do with the site.
fn to_linked_command(running: &access::Process, links: &Links) -> Option<RunningCommand> {
    let id = running.id;
    let command = match PhpCommand::of_process(id) {
        Some(command) => command,
        None if is_php_by_another_name(running) => PhpCommand::of_php_process(id)?,
        None => return None,
    };
    // Only root can read the working directory of another user's process. A script without it would be looked up in
    // this process's own directory.
    if command.script.is_relative() {
        return None;
    }

    let process = ProcessEnv::with_id(id).unwrap_or_default();
    let decision = decide_link(&ProgramFacts {
        program: Program::Command(&command),
        process: &process,
        ancestors: &|| process::ancestor_commands(id),
        links,
        has_documents: false,
    });

    let place_of_script = links.find_covering(&command.script);
    let (place, role) = match decision.reason {
        // A command under `cfgctl env run` has stored variables too, although not through the link.
        Reason::EnvRun(_) => (place_of_script.as_ref()?, Role::EnvRun),
        _ => (decision.granted_path()?, Role::of(&command, &process)),
    };
    let user = running.user()?;
    if is_unrelated_user(running, user, &place.link) {
        return None;
    }

    // Messages name the script by its path below the linked directory.
    let script = place_of_script
        .as_ref()
        .map_or(&command.script, |place| &place.rest);
    let script = script.display().to_string();
    Some(RunningCommand {
        link: place.link.clone(),
        name: format!(
            "{} (process {id})",
            frameworks::safe_display_name(&command, &script)
        ),
        follows_changes: frameworks::picks_up_changes(&command) && !place.link.has_option(NO_RESTART),
        id,
        user,
        role,
    })
}

/// Returns whether the process runs a command-line PHP under a name such as `ea-php82`. A host with several versions of
/// PHP has such names, as symbolic links or as copies.
fn is_php_by_another_name(process: &access::Process) -> bool {
    let name = process.program_name().unwrap_or_default();
    let words = Vec::from_iter(name.split(|letter: char| !letter.is_ascii_alphabetic()));
    words.contains(&"php") && !words.contains(&"fpm") && !words.contains(&"cgi")
}

/// Returns whether the process belongs to a user who has nothing to do with the site. Any user can give a process the
/// command line of a site's worker, but such a process has none of the site's values.
fn is_unrelated_user(process: &access::Process, user: u32, link: &Link) -> bool {
    let users = linked_user_ids(link);
    if users.is_empty() || users.contains(&user) || user == 0 || directory_owner(link) == Some(user) {
        return false;
    }

    // A user whom the link does not name still belongs to the site if it can read the site's values from its files.
    let account = Account {
        extra_groups: process.groups(),
        ..Account::with_id(user)
    };
    ValueFiles::for_link(link).is_some_and(|files| !files.are_readable_by(&account))
}

/// Names the commands of a link that keep their old variables after a change.
pub fn commands_without_restart(running: &[RunningCommand], link: &Link) -> Vec<String> {
    let found = running
        .iter()
        .filter(|command| command.link == *link && !command.follows_changes);
    found.map(|command| command.name.clone()).collect()
}
