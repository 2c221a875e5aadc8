//! The sentences of the warning that a unix user can read the secrets of other sites, with the commands that end this.

use std::fmt::{self, Display, Formatter};

use cfgstore_client::shell_word;
use cfgstore_common::join_abbreviated;
use cfgstore_links::{KEEP_CONFIG_CACHE, Link, NO_CHILDREN, NO_RESTART};
use cfgstore_os::group_name;

use super::web_users::admit_command;
use crate::link::{AccessRoute, ExcessAccess, Exposure, RemedyStep, WebServer};

impl Exposure {
    /// Returns the first half of the warning: what the user can do, and why.
    pub fn cause(&self) -> String {
        let excess_access = match &self.excess_access {
            ExcessAccess::ReadsSecrets(environments) => {
                format!(
                    "can read the secrets of {}",
                    join_abbreviated(environments.clone())
                )
            }
            ExcessAccess::HasAllRights => "has all of this host's rights in the store".into(),
        };
        let reason = match &self.route {
            AccessRoute::RunsServer => "it runs cfgstored".into(),
            AccessRoute::UnnamedLinks => "a link without a unix user serves the web server's user".into(),
            AccessRoute::Rule { .. } => "its access rule admits it".into(),
            AccessRoute::Group {
                gid, is_member: true, ..
            } => format!("it is in the group {}", group_name(*gid)),
            AccessRoute::Group { gid, .. } => {
                format!("its running programs are in the group {}", group_name(*gid))
            }
        };
        let program = match self.web_server {
            None => "PHP",
            Some(WebServer::Apache) => "Apache, which follows the sites' symlinks,",
            Some(WebServer::Nginx) => "nginx, which follows the sites' symlinks,",
        };
        format!(
            "the user {} runs {program} and {excess_access}, because {reason}",
            self.user
        )
    }

    /// Returns the second half of the warning, which says how to end the exposure. The text may announce the
    /// [`Exposure::commands`], which must then follow it.
    pub fn remedy(&self) -> String {
        match &self.route {
            AccessRoute::RunsServer => {
                "run the store as a service with its own user, as in docs/other/local-access.md".into()
            }
            AccessRoute::Rule { rules } => format!(
                "give it a narrower role in {}, or add --unix-user to the link of each site that it serves",
                rules.display()
            ),
            AccessRoute::UnnamedLinks => {
                "name the users of each such site with `sudo cfgctl env link ENV DIR --unix-user USER`".into()
            }
            AccessRoute::Group { .. } if self.is_ended_by_admission() => {
                "this command leaves it the ordinary keys, and the variables of the links that name it or nobody:".into()
            }
            AccessRoute::Group { steps, .. } if steps.is_empty() => "restart them".into(),
            AccessRoute::Group { own_environments, .. }
                if self.web_server.is_some() && own_environments.is_empty() =>
            {
                "the web server needs no access to the store, and these commands take it away:".into()
            }
            AccessRoute::Group { own_environments, .. } => {
                let kept = if own_environments.is_empty() {
                    "no access to the store".into()
                } else {
                    format!("access only to {}", join_abbreviated(own_environments.clone()))
                };
                format!(
                    "if its code reads other keys with Cfgstore\\Client, leave it in the group. Otherwise, link any other site \
                     that it serves with --unix-user {}, run the commands below, and restart its queue workers. After \
                     these commands it has {kept}:",
                    shell_word(&self.user)
                )
            }
        }
    }

    /// Returns the shell commands that take the user out of the server's group. There are none for other causes.
    pub fn commands(&self) -> Vec<String> {
        let AccessRoute::Group { gid, steps, .. } = &self.route else {
            return Vec::new();
        };
        let user = shell_word(&self.user);
        let command = |step: &RemedyStep| match step {
            RemedyStep::Admit => admit_command(&self.user),
            RemedyStep::AddToLink(link) => format!("{} --unix-user {user}", relink_command(link)),
            RemedyStep::LeaveGroup => format!("sudo gpasswd -d {user} {}", shell_word(group_name(*gid))),
            // SIGQUIT lets this user's workers finish their requests. A reload of php-fpm would by default end the
            // requests of every site at once.
            RemedyStep::EndWorkers { masters } => {
                let masters = Vec::from_iter(masters.iter().map(u32::to_string)).join(",");
                format!("sudo pkill -QUIT -u {user} -P {masters} php")
            }
            RemedyStep::Reload(WebServer::Apache) => "sudo apachectl graceful".into(),
            RemedyStep::Reload(WebServer::Nginx) => "sudo nginx -s reload".into(),
        };
        steps.iter().map(command).collect()
    }
}

/// Returns the command that makes the same link again. It names the options that a repeated link would otherwise lose.
fn relink_command(link: &Link) -> String {
    let options = [KEEP_CONFIG_CACHE, NO_RESTART, NO_CHILDREN]
        .into_iter()
        .filter(|option| link.has_option(option));
    format!(
        "sudo cfgctl env link {} {}{}",
        shell_word(link.environment()),
        shell_word(&link.directory),
        String::from_iter(options.map(|option| format!(" --{option}"))),
    )
}

impl Display for Exposure {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        write!(out, "{}; {}", self.cause(), self.remedy())?;
        self.commands()
            .iter()
            .try_for_each(|command| write!(out, "\n    {command}"))
    }
}
