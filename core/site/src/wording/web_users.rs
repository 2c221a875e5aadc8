//! The sentences about the users of web servers: their admission, and what a link takes from them.

use std::fmt::{self, Display, Formatter};

use cfgstore_client::{Error, ErrorKind, cause, shell_word};
use cfgstore_common::{join_abbreviated, printable};
use cfgstore_links::web_users::{GROUP, MAX_USERS, PATH, USUAL_NAMES};

use crate::access::Process;
use crate::link::{Admission, AdmitError, GroupUser, LostKeys, TrialFailure};

/// Returns the command that admits a web server's user, and takes it out of the administrators' group.
pub(super) fn admit_command(user: &str) -> String {
    format!("sudo cfgctl env admit {}", shell_word(user))
}

fn list_processes(processes: &[Process]) -> String {
    let describe = |process: &Process| format!("{} {}", printable(&process.name), process.id);
    join_abbreviated(processes.iter().map(describe))
}

impl Display for LostKeys {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let LostKeys {
            user, environment, ..
        } = self;
        match &self.example {
            Some(key) => write!(
                out,
                "the web server's user {user} loses the keys of {environment}, such as {}",
                printable(key)
            )?,
            None => write!(
                out,
                "the web server's user {user} loses the variables and other keys of {environment}"
            )?,
        }
        write!(
            out,
            ", because its links will name only other users; to keep them, add --unix-user {}",
            shell_word(user)
        )
    }
}

impl GroupUser {
    /// Says which right the user has that a new installation would not give it.
    pub fn cause(&self) -> String {
        let name = &self.name;
        if self.is_member {
            return format!(
                "the web server's user {name} is in the group {GROUP}, which administers the store"
            );
        }
        format!(
            "the web server's user {name} has left the group {GROUP}, but running programs still have it ({})",
            list_processes(&self.programs)
        )
    }

    /// Returns the advice that announces [`GroupUser::command`].
    pub fn remedy(&self) -> &'static str {
        if self.is_member {
            "this command gives it the ordinary keys and its sites' variables, and then takes it out of the group \
             without a failed request:"
        } else {
            "restart its queue workers and daemons; this command replaces the workers of php-fpm, nginx and Apache:"
        }
    }

    pub fn command(&self) -> String {
        admit_command(&self.name)
    }
}

impl Admission {
    fn environments_with_rotation(&self, has_succeeded: bool) -> String {
        let matching = self
            .rotations
            .iter()
            .filter(|(_, result)| **result == has_succeeded);
        join_abbreviated(matching.map(|(name, _)| name.to_string()))
    }

    /// Returns the warning about the programs that keep the group until they are restarted.
    pub fn warning(&self) -> Option<String> {
        if self.remaining.is_empty() {
            return None;
        }
        Some(format!(
            "these programs of {} keep the group {GROUP} until you restart them: {}",
            self.user,
            list_processes(&self.remaining)
        ))
    }
}

impl Display for Admission {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let [own, closed] =
            [&self.own, &self.closed].map(|names| join_abbreviated(names.iter().map(ToString::to_string)));
        write!(out, "Admitted {} as a web server's user.", self.user)?;
        if !self.own.is_empty() {
            write!(out, "\nIt reads the variables of {own}.")?;
        }
        if !self.closed.is_empty() {
            write!(
                out,
                "\nIt has no keys of {closed}, whose links name only other users."
            )?;
        }
        if self.has_left_group {
            write!(out, "\nIt has left the group {GROUP}.")?;
        }
        if !USUAL_NAMES.contains(&self.user.as_str()) {
            write!(
                out,
                "\nIt also writes the keys outside all sites. If its sites need only their own, link them with \
                 --unix-user {}, and delete its line in {PATH}.",
                shell_word(&self.user)
            )?;
        }
        let rotated = self.environments_with_rotation(true);
        if !rotated.is_empty() {
            write!(out, "\nThe data keys of {rotated} were rotated.")?;
        }
        let unrotated = self.environments_with_rotation(false);
        if !unrotated.is_empty() {
            write!(
                out,
                "\nIt may still know the data keys of {unrotated}. Run `cfgctl env rotate` for each, on a member."
            )?;
        }
        Ok(())
    }
}

impl AdmitError {
    pub(crate) fn for_user(self, user: &str) -> Error {
        let kind = match self {
            AdmitError::ServerDown | AdmitError::TrialFailed(_) => ErrorKind::Unavailable,
            AdmitError::ListFailed(_) | AdmitError::Program(_) => ErrorKind::Internal,
            _ => ErrorKind::InvalidArgument,
        };
        let user = shell_word(user);
        let message = match self {
            AdmitError::NoGroup => cause!("this host has no unix group {GROUP}")
                .hint("first give the server a user of its own, as in docs/other/local-access.md"),
            AdmitError::NoLocalUser => cause!("/etc/passwd has no user {user}")
                .hint("for a user from a directory service, use `cfgctl env link ENVIRONMENT DIR --unix-user USER`"),
            AdmitError::NeedsNoAdmission => cause!("{user} is root, or has {GROUP} as its primary group")
                .hint("run the web server as a user with a group of its own"),
            AdmitError::TooManyUsers => cause!("{PATH} has {MAX_USERS} users already")
                .hint("name the user of a single site with `cfgctl env link ENVIRONMENT DIR --unix-user USER`"),
            AdmitError::ListFailed(error) => cause!("cannot add {user} to {PATH}: {error}"),
            AdmitError::ServerDown => cause!("nothing was changed, because this host's cfgstored does not answer")
                .hint("start it, and repeat the command"),
            AdmitError::GroupRule { rules } => {
                cause!("nothing was changed, because {user} has its rights from the access rule for the group {GROUP}")
                    .hint(format!("add a rule user:{user}=ROLES to {}, and restart cfgstored", rules.display()))
            }
            AdmitError::UnlinkedPool { pool, environment } => {
                cause!("nothing was changed, because {pool} would lose {environment}, which it has from cfgstore.environment")
                    .hint(format!("first run `sudo cfgctl env link {environment} DIR --unix-user {user}` for the pool's site"))
            }
            AdmitError::FileOfGroup(file) => {
                cause!("nothing was changed, because {user} can read {} only through the group {GROUP}", file.display())
                    .hint("let it read that file, and enter its folder, without the group")
            }
            AdmitError::TrialFailed(failure) => cause!("{user} is listed in {PATH}, but its groups stay as they are, because {failure}")
                .hint("finish the upgrade of this host's server and of all members, see `cfgctl doctor`, and repeat the command"),
            AdmitError::Program(error) => cause!("{user} is admitted, but may still have the group {GROUP}: {error}")
                .hint(format!("run `gpasswd -d {user} {GROUP}`, and restart its programs")),
        };
        Error::new(kind, message)
    }
}

impl Display for TrialFailure {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            TrialFailure::Call(error) => write!(out, "its call fails without the group {GROUP}: {error}"),
            TrialFailure::Role => out.write_str("it gets no ordinary keys yet"),
            TrialFailure::Mirror => out.write_str("it has no mirror of its own yet"),
            TrialFailure::SavedCopy(environment) => write!(out, "it has no saved copy of {environment} yet"),
        }
    }
}
