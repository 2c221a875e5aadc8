//! The sentences with which the extension tells a user about a problem with a request's variables.
//!
//! Most functions return a whole line for PHP's log. `cfgstore_links` words the decision about who gets variables.
//!
//! A *link* gives the PHP scripts in a directory the variables of an *environment*, an application's set of variables
//! in the store. Most doc comments below describe the situation that the returned line reports.

use std::io;
use std::path::Path;
use std::time::Duration;

use cfgstore_config_cache::Error as CacheError;
use cfgstore_link_values::wording::{OWN_CACHE_ADVICE, edit_advice};
use cfgstore_links::{Link, SWITCH_VARIABLE, log_line};

use super::Misconfiguration;
use super::edited_file::Refusal;
use super::worker::Reaction;

impl Misconfiguration {
    /// Returns the cause and its remedy. The line in the log names the link or the setting before them.
    pub(super) fn message(self) -> &'static str {
        match self {
            Misconfiguration::SetByFastcgi => {
                "the FastCGI parameters PHP_VALUE and PHP_ADMIN_VALUE cannot set it, because php-fpm would keep \
                 the setting for other sites; use php_admin_value in a pool for this site"
            }
            Misconfiguration::StoreChosenByRequest => {
                ".user.ini, .htaccess and FastCGI parameters cannot choose its store, keyring or login; \
                 move these settings to php.ini or php_admin_value"
            }
            Misconfiguration::LoadedTooLate => {
                "a pool has loaded the extension too late; put extension=cfgstore.so into php.ini"
            }
            Misconfiguration::InvalidChildrenSetting => "cfgstore.env_children must be on or off",
            Misconfiguration::ChildrenWithThreads => {
                "cfgstore.env_children needs a PHP without threads; turn it off, and pass getenv() to proc_open()"
            }
        }
    }
}

/// A script that has the variables has begun to load PHPUnit.
pub fn tests_refused(link: &Link) -> String {
    let cause = format!(
        "tests must not get the linked variables of {}",
        link.environment()
    );
    log_line(&cause, &format!("run this script with {SWITCH_VARIABLE}=off"))
}

/// A command has waited in vain for its container's entrypoint.
pub fn container_not_ready() -> String {
    log_line(
        "this container has not got its variables yet",
        "its log says what it waits for",
    )
}

/// Says why a request lacks a variable with a reserved name.
pub fn reserved_name(name: &str) -> String {
    format!("{name} is reserved; run `cfgctl env allow` or `cfgctl env unset`")
}

/// Says why a request lacks the value that the web server's process has for a variable.
pub fn differs_from_server(name: &str) -> String {
    format!("the web server's own {name} differs from the stored one; remove one of them")
}

/// `artisan key:generate` writes a key into `.env`, where it has no effect.
pub fn app_key_overridden(environment: &str) -> String {
    let remedy = format!(
        "to change it, keep the present key in APP_PREVIOUS_KEYS, run `php artisan key:generate --show`, and paste the key into `cfgctl env set {environment} APP_KEY`"
    );
    log_line("the stored APP_KEY outranks .env", &remedy)
}

/// A script has edited these variables in a dotenv file, which its link outranks.
pub fn edit_overridden(link: &Link, file: &Path, names: &[&str]) -> String {
    let environment = link.environment();
    let cause = format!(
        "this edit of {} has no effect, because {environment} outranks it: {}",
        file.display(),
        names.join(", ")
    );
    log_line(&cause, &edit_advice(environment, &file.to_string_lossy()))
}

/// A web request has written a dotenv file in a way that cannot apply, so its write fails.
pub fn edit_refused(link: &Link, file: &Path, refusal: &Refusal) -> String {
    let environment = link.environment();
    let in_store = format!(
        "change it with `cfgctl env set {environment} NAME`, or leave it to the file with `cfgctl env unset {environment} NAME`"
    );
    let (reason, remedy) = match refusal {
        Refusal::NotEditable(names) => (
            format!(
                "no edit changes a secret, APP_ENV or an overridden variable of {environment}: {}",
                names.join(", ")
            ),
            in_store.as_str(),
        ),
        Refusal::Computed(names) => (
            format!(
                "these values run a command or refer to an unknown variable: {}",
                names.join(", ")
            ),
            in_store.as_str(),
        ),
        Refusal::Protected(names) => (
            format!(
                "these variables of {environment} are protected: {}",
                names.join(", ")
            ),
            "propose the change with `cfgctl env set --propose`",
        ),
        Refusal::UnknownProtection(error) => (
            format!(
                "the store does not say whether {environment} is protected: {}",
                error.message
            ),
            "",
        ),
        Refusal::Overruled { names, cleaned } => (
            format!(
                "it repeats earlier edits that {environment} has overruled: {}",
                names.join(", ")
            ),
            if cleaned.is_some() {
                "the file no longer has them, so reload the page, and save again"
            } else {
                "delete their lines from the file, and save again"
            },
        ),
        Refusal::NotRecorded(error) => (
            format!("the edit cannot be recorded in that file: {error}"),
            "keep it writable for this user",
        ),
    };
    log_line(
        &format!("the write of {} is refused, because {reason}", file.display()),
        remedy,
    )
}

/// Laravel loads a configuration cache that its link does not know.
pub fn unexpected_cache_loaded(link: &Link, file: &Path) -> String {
    let cause = format!(
        "Laravel loads {}, which no change of {} reaches",
        file.display(),
        link.environment()
    );
    log_line(&cause, OWN_CACHE_ADVICE)
}

/// `config:cache` cannot write the file that asks for a new cache.
pub fn marker_not_written(marker: &Path, error: &io::Error) -> String {
    let cause = format!(
        "Laravel's configuration is not cached anew, because {} cannot be written: {error}",
        marker.display()
    );
    log_line(&cause, "run this command as a user who may write there")
}

/// An application's requests run without a cached configuration.
pub fn not_cached(application: &Path, error: &CacheError) -> String {
    let cause = format!(
        "Laravel's configuration in {} is not cached, because {error}",
        application.display()
    );
    log_line(&cause, error.hint())
}

/// An application's requests keep an older configuration, because its dotenv file gives no new one.
pub fn older_cache_kept(dotenv: &Path, error: &CacheError) -> String {
    let cause = format!(
        "Laravel keeps its configuration from before the last edit of {}, because {error}",
        dotenv.display()
    );
    log_line(&cause, error.hint())
}

/// The variables of this long-running command have changed.
pub fn variables_changed(link: &Link, reaction: Reaction) -> String {
    let outcome = match reaction {
        Reaction::Restart => "restarts with the new ones",
        Reaction::Exit => "stops, so that Horizon starts it with the new ones",
        Reaction::ContinueWithoutPcntl => {
            "keeps the old ones until you restart it, because its PHP lacks pcntl"
        }
        Reaction::Continue => "keeps the old ones until you restart it",
    };
    let name = link.environment();
    let id = std::process::id();
    log_line(
        &format!("the variables of {name} have changed; process {id} {outcome}"),
        "",
    )
}

/// A worker has failed soon after its restart for a change.
pub fn worker_tries_again(link: &Link, pause: Duration) -> String {
    let cause = format!(
        "process {} has failed with the new variables of {}, and tries again in {}s, or when they change",
        std::process::id(),
        link.environment(),
        pause.as_secs()
    );
    log_line(&cause, "")
}

/// A container's worker cannot stop between two jobs.
pub fn worker_without_pcntl() -> String {
    warning(
        "without PHP's extension pcntl, this worker follows no change of its variables, and a stop cuts its job short",
        "add `RUN docker-php-ext-install pcntl` to the image",
    )
}

/// A worker has stopped for a change, and its command cannot be executed again.
pub fn restart_failed(error: &io::Error) -> String {
    log_line(&format!("this worker cannot restart: {error}"), "start it again")
}

fn warning(cause: &str, remedy: &str) -> String {
    log_line(&format!("warning: {cause}"), remedy)
}
