//! Decides what a request or a command gets from its link.
//!
//! A test must get nothing: PHPUnit's `<env>` yields to existing variables, so it would empty the real database.
//! Only a known test runner, Composer and `CFGSTORE_LINK=off` go without a line in the log.

use std::collections::BTreeMap;
use std::ffi::CStr;
use std::path::Path;
use std::rc::Rc;
use std::{env, iter, ptr};

use cfgstore_client::{Error, ErrorKind, cause};
use cfgstore_local::links::{
    Command, Link, NO_CHILDREN, SWITCH, is_other_environment, is_test_environment, mark,
};
use ext_php_rs::ffi;
use ext_php_rs::types::ZendHashTable;

use super::inherited::AT_START;
use super::links::{Found, Links, script};
use super::{Environment, cache, config_cache, inherited, left_out, sys};
use crate::engine::{self, sapi_name, zval};
use crate::failure::Result;

const MAX_ANCESTORS: usize = 32;

/// What a request in a linked directory is.
pub enum Role {
    Web(Rc<Link>),
    Command(Rc<Link>, Command),
    /// A test or a tool. It must not find the real values in Laravel's configuration cache either.
    Excluded,
    /// Like `Excluded`, but by a guess, of which the user is told.
    Doubtful(Rc<Link>),
    /// A script of the application in this folder, which runs as if there were no link.
    Nested(Rc<Link>, Rc<Path>),
    /// A child of a linked script, with neither a link nor a `.env`. Its parent may have meant it to get a variable.
    UnlinkedChild,
    Unknown(Error),
}

impl Role {
    #[inline(never)]
    pub fn of_request(links: &mut Links) -> Option<Role> {
        if let (None, Some(error)) = (&links.setting, &links.error) {
            return script()
                .is_some_and(Path::is_file)
                .then(|| Role::Unknown(error.clone()));
        }
        let role = match sapi_name() {
            "cli" | "phpdbg" => Role::of_command(links),
            "cli-server" if is_in_test_run() => links.of_web_request().map(|_| Role::Excluded),
            _ => links.of_web_request().map(|Found { link, nested }| match nested {
                None => Role::Web(link),
                Some(folder) => Role::Nested(link, folder),
            }),
        };
        match (&links.inherited, &links.setting) {
            (Some(parent), None) if !is_switched("on") => role?.under_parent(parent, links),
            _ => role,
        }
    }

    /// Only the user knows whether a child belongs to its parent's environment, and a guess could choose a wrong database.
    #[cold]
    fn under_parent(self, parent: &Link, links: &Links) -> Option<Role> {
        let (Role::Web(link) | Role::Command(link, _)) = &self else {
            return Some(self);
        };
        let name = parent.environment();
        let (own, remedy) = match links.is_inherited(link) {
            true if matches!(&self, Role::Command(_, it) if !it.script.is_file()) => return None,
            true => ("no link".into(), "off to use its own files, or link it"),
            false if link.environment() == name => return Some(self),
            false => (
                format!("a link to {}", link.environment()),
                "on to follow that link",
            ),
        };
        let cause = cause!("this script has {own}, but its parent has cfgstore.environment={name}");
        let hint = format!("run it with `php -d cfgstore.environment={name}`, or set {SWITCH}={remedy}");
        Some(Role::Unknown(Error::new(
            ErrorKind::InvalidArgument,
            cause.hint(&hint),
        )))
    }

    fn of_command(links: &Links) -> Option<Role> {
        // SAFETY: each argument is a C string, and null follows the last.
        let arguments =
            (0..).map_while(|at| unsafe { Some(CStr::from_ptr(sys::cfg_argument(at).as_ref()?)) });
        let mut arguments = arguments.map(|it| it.to_string_lossy().into_owned());
        // PHP has resolved the script's symbolic links, such as that of a shared `vendor`.
        let typed = arguments
            .next()
            .and_then(|it| std::path::absolute(it).ok())
            .filter(|it| it.is_file());
        let script = typed.or_else(|| script().map(Into::into)).unwrap_or_default();
        let command = Command {
            script,
            arguments: arguments.collect(),
        };
        let found = links.find(&command.script);
        // A runner may be installed elsewhere.
        let concerned = || {
            let mut paths = command
                .arguments
                .iter()
                .filter_map(|it| it.rsplit('=').next())
                .chain(["."]);
            found
                .clone()
                .or_else(|| paths.find_map(|it| links.find(Path::new(it))))
        };
        if command.is_test() || is_switched("off") || (found.is_some() && is_in_test_run()) {
            exclude_children();
            return concerned()
                .filter(|_| !command.is_composer())
                .map(|_| Role::Excluded);
        }
        let guesses = !is_switched("on");
        // A site's own APP_ENV may be `testing`, and its workers pass that on.
        let asks_for_tests =
            !command.follows_changes() && requested(&command).iter().any(|it| is_test_environment(it));
        let may_be_test = found
            .as_ref()
            .is_some_and(|it| asks_for_tests || command.may_be_test(&it.1));
        if guesses && (may_be_test || command.may_be_runner()) {
            let link = concerned()?.0.link;
            exclude_children();
            return Some(Role::Doubtful(link));
        }
        if found.is_none() && AT_START.has_linked_parent && !command.is_composer() {
            let script = command.script.canonicalize().ok()?;
            let has_files = script.ancestors().any(|it| it.join(".env").is_file());
            return (!has_files).then_some(Role::UnlinkedChild);
        }
        // Laravel's scripts in Composer delete the real configuration cache.
        let (Found { link, nested }, path) = found.filter(|_| !command.is_composer())?;
        Some(match nested {
            Some(folder) => Role::Nested(link, folder),
            _ if guesses && command.is_tool(&path) => Role::Doubtful(link),
            _ => Role::Command(link, command),
        })
    }
}

fn is_switched(position: &str) -> bool {
    env::var_os(SWITCH).is_some_and(|it| it == position)
}

/// A test may start a program with an empty environment, so the switch does not suffice.
pub fn is_in_test_run() -> bool {
    let parent = |id: &u32| cfgstore_os::parent_process(*id);
    let ancestors = iter::successors(Some(std::os::unix::process::parent_id()), parent);
    is_switched("off")
        || ancestors
            .take(MAX_ANCESTORS)
            .filter_map(Command::of_process)
            .any(|it| it.is_test())
}

fn exclude_children() {
    // SAFETY: only a command gets here, before its script could start a thread.
    unsafe { env::set_var(SWITCH, "off") };
}

/// Returns the values of `APP_ENV` that a command asks for.
fn requested(command: &Command) -> Vec<String> {
    let all = command
        .environments()
        .map(str::to_owned)
        .chain(env::var("APP_ENV").ok());
    all.filter(|it| !it.is_empty()).collect()
}

/// Returns whether a file is the main class of PHPUnit 9, or of a later one. Other tools use these names too.
#[inline]
pub fn starts_phpunit(file: &[u8]) -> bool {
    (file.ends_with(b"/TextUI/Command.php") || file.ends_with(b"/TextUI/Application.php"))
        && file.windows(7).any(|it| it.eq_ignore_ascii_case(b"phpunit"))
}

impl Environment {
    /// Laravel passes its `.env` on with `putenv()`, so a link does the same.
    pub(super) fn reaches_children(&self) -> bool {
        self.is_inherited.get() == Some(true)
            || matches!(self.role.borrow().as_deref(), Some(Role::Web(link) | Role::Command(link, _)) if !link.has(NO_CHILDREN))
    }

    pub(super) fn is_linked(&self) -> bool {
        matches!(
            self.role.borrow().as_deref(),
            Some(Role::Web(_) | Role::Command(..))
        )
    }

    pub(super) fn is_linked_command(&self) -> bool {
        matches!(self.role.borrow().as_deref(), Some(Role::Command(..)))
    }

    /// Ends a script that has the variables, and turns out to run tests. It may have copied them already.
    #[cold]
    pub(super) fn refuse_tests(&self) -> Result {
        if !self.is_linked() {
            return Ok(());
        }
        let message =
            format!("cfgstore: tests must not get the linked variables; run this script with {SWITCH}=off");
        engine::warn(ffi::E_ERROR, message)
    }

    /// Returns a new array of the variables for a role, or null.
    pub(super) fn read_linked(&self, role: &Role, allowed: &str) -> Result<*mut ZendHashTable> {
        let link = match role {
            Role::Web(link) if AT_START.turns_off(link) && self.is_default_of_container(link) => {
                left_out::log_link(link, &format!("its web server has {SWITCH}=off"))?;
                return self.without_link();
            }
            Role::Web(link) | Role::Command(link, _) => link,
            Role::Excluded => return self.without_link(),
            Role::Doubtful(link) => {
                left_out::log_link(
                    link,
                    &format!("it looks like a test or a tool; to get them, set {SWITCH}=on"),
                )?;
                return self.without_link();
            }
            Role::Nested(link, folder) => {
                let why = format!("{} has its own .env, and no link of its own", folder.display());
                return left_out::log_link(link, &why).map(|()| ptr::null_mut());
            }
            Role::UnlinkedChild => {
                let line = format!(
                    "cfgstore: this script has no link, so it drops the variables of its linked parent; \
                     link its directory, or set {SWITCH}=off if it needs none"
                );
                return left_out::write(line).map(|()| ptr::null_mut());
            }
            Role::Unknown(error) => return Err(error.clone().into()),
        };
        let is_dump = matches!(role, Role::Command(_, command) if command.dumps_variables());
        let variant = self.declared.read(link, allowed, is_dump)?;
        let variables = &variant.variables;
        let stored = |name: &[u8]| zval::as_string(zval::find(zval::as_array(&variables.zval)?, name)?);
        let differs = |name: &str| is_other_environment(name, stored(b"APP_ENV").map(zval::bytes));
        if let Role::Command(_, command) = role {
            if let Some(other) = requested(command).iter().find(|it| differs(it)) {
                exclude_children();
                return self.for_other_environment(link, other);
            }
            if command.writes_app_key() && stored(b"APP_KEY").is_some() {
                left_out::write(format!(
                    "cfgstore: the stored APP_KEY outranks .env; to change it, run \
                     `php artisan key:generate --show`, and paste the key into `cfgctl env set {} APP_KEY`",
                    link.environment()
                ))?;
            }
            self.worker.watch(link, command, !variant.canaries.is_empty())?;
        // SAFETY: the result is null, or a C string that lasts until the script runs.
        } else if let Some(name) = unsafe { sys::cfg_server_app_env().as_ref().map(|it| CStr::from_ptr(it)) }
        {
            // A forgotten line in a web server's configuration must not send a site back to its defaults.
            let name = name.to_string_lossy();
            if differs(&name) && (inherited::has_shell() || is_test_environment(&name)) {
                return self.for_other_environment(link, &name);
            }
        } else if let Some(name) = &AT_START.app_env
            && self.is_default_of_container(link)
            && differs(name)
            && is_test_environment(name)
        {
            return self.for_other_environment(link, name);
        }
        cache::array_of(variables)
    }

    /// A start script can opt out of a container's link, as the container can. A directory's link names its site.
    fn is_default_of_container(&self, link: &Link) -> bool {
        link.is_of_everything() && self.links.borrow().setting.is_none()
    }

    #[cold]
    fn for_other_environment(&self, link: &Link, name: &str) -> Result<*mut ZendHashTable> {
        left_out::log_link(link, &format!("the stored APP_ENV is not {name:?}"))?;
        self.without_link()
    }

    #[cold]
    fn without_link(&self) -> Result<*mut ZendHashTable> {
        self.role.replace(Some(Rc::new(Role::Excluded)));
        let mut variables = BTreeMap::from([(config_cache::VARIABLE.into(), config_cache::PATH.into())]);
        mark::add(&mut variables);
        // $_SERVER may be older than the switch, and Symfony's Process passes on only what that has.
        variables.extend(env::var(SWITCH).map(|it| (SWITCH.into(), it)));
        cache::array_of(&cache::value_of(&variables)?)
    }
}
