//! The sentences for the findings about links, which `cfgctl env link`, `unlink`, `status` and `doctor` print. Most
//! name a problem, and after a semicolon what to do about it.
//!
//! A *link* gives an environment's variables to the PHP scripts in a directory. `link/finding.rs` defines the findings.

use std::fmt::{self, Display, Formatter};
use std::path::PathBuf;

use cfgstore_client::{Error, ErrorKind, cause, shell_word};
use cfgstore_common::join_abbreviated;
use cfgstore_import::DOTENV_DUMP;
use cfgstore_join::pb::UsageFinding;
use cfgstore_link_values::edited_laggard;
use cfgstore_link_values::wording::{
    IGNORED_EDIT, describe_laggard, edit_advice, outdated_finding, unknown_finding, warning_finding,
};
use cfgstore_links::resolve::ForeignSymlink;

use super::php::{ENABLE, RUN_AS_ROOT_HINT};
use super::{list_names, list_paths};
use crate::link::{
    CacheAdvice, DeletionAdvice, IneffectiveEdit, LinkCheckFailed, LinkFinding, PropagationBlocker,
    ServedRequest, UserAccessError, ValueNote,
};

const LINK_EACH_COPY_HINT: &str =
    "link each copy by its real path, or deploy to releases/ beside a symlink named current";

impl Display for LinkFinding {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        out.write_str(&describe_finding(self))
    }
}

#[rustfmt::skip]
#[expect(clippy::too_many_lines, reason = "it is a table with one sentence for each finding")]
fn describe_finding(finding: &LinkFinding) -> String {
    use LinkFinding::*;

    match finding {
        // The result of trying the link as one PHP program.
        Works { program, environment } =>
            format!("{program} gets the variables of {environment}"),
        OutrankedBySetting { program, source } =>
            format!("{program} ignores the link until you remove {source}"),
        CannotReadLinks { program, file } =>
            format!("{program} cannot read {file}; open it and its directory to all users"),
        HiddenPassword { program } =>
            format!("{program} could not be checked, because php.ini hides its password"),
        NoCopy { program } =>
            format!("{program} has neither a mirror nor a saved copy, so it fails while its store does not answer"),
        ReadFailed { program, error } =>
            format!("{program} cannot get the variables: {error}"),
        NoAccess { program, environment, user } =>
            format!("{program} cannot get the variables, because it has no access to {environment}; if it serves this site, link it with --unix-user {user}"),
        NotChecked { program } =>
            format!("{program} could not be checked; {RUN_AS_ROOT_HINT}"),
        UnreadableDotenv { program, file, names } =>
            format!("{program} cannot read {file}, and so lacks {}; let its user read that file", list_names(names)),
        Note(note) => note.to_string(),

        // This host's servers and its command line.
        LinkObstacle(obstacle) => obstacle.to_string(),
        NoCommandLine =>
            format!("found no `php` that loads the extension, which commands and workers need; {ENABLE}"),
        ServerNotChecked { server } =>
            format!("the settings of {server} could not be checked; request a page of the site"),
        NoPoolOfUsers =>
            "no running pool has one of the link's users; if this host serves the site's pages, add the user of its pool with --unix-user".into(),
        UnknownPool(name) =>
            format!("no running php-fpm has a pool named {name}"),

        // The application's folders.
        MissingDirectory => "the directory does not exist".into(),
        LeavesSite(symlink) =>
            format!("it does not cover that target, because {symlink}; {}", ForeignSymlink::ADVICE),
        NotCompared((file, reason)) =>
            format!("{} was not compared with the store, because {reason}; if it is this site's file, give `cfgctl env link` a user that reads it with --unix-user", file.display()),
        IsDocumentRoot(copy) =>
            format!("{} lacks the application's commands; link the directory above it", copy.display()),
        CoversNestedApplications { environment, folders } =>
            format!("{environment} also overrides the .env of the applications in {}; import and link those first, or move them", list_paths(folders)),
        SkipsNestedApplications(folders) =>
            format!("the link leaves out the applications in {}; each keeps its own .env", list_paths(folders)),
        CoversForeignCopies(folders) =>
            format!("the link would also cover {}, whose files have other secrets or another database; link those first, or move them", list_paths(folders)),
        PatternCoversForeign(folders) =>
            format!("the * would cover {}, whose files have other secrets or another database; if those are other sites, name each directory instead", list_paths(folders)),
        UnlinkedCopies { folders, symlink } =>
            format!("the copies in {} have no link; name those too, or link {} instead", list_paths(folders), symlink.display()),
        MissedCopies { folders, symlink } =>
            format!("commands in {} would lack this link until {} points there; {LINK_EACH_COPY_HINT}", list_paths(folders), symlink.display()),
        CoversOnlyTarget { symlink, environment, pattern: Some(pattern) } => format!(
            "the link covers only the target of {}; if deployments switch that to a new folder beside it, their commands there get no variables, so run `sudo cfgctl env setup {} {} --link {}`",
            symlink.display(), shell_word(environment), shell_word(symlink), shell_word(pattern)
        ),
        CoversOnlyTarget { symlink, pattern: None, .. } =>
            format!("the link covers only the target of {}; if deployments switch that, {LINK_EACH_COPY_HINT}", symlink.display()),
        DifferentSites { other } => describe_different_sites(other.as_ref()),
        InnerLinkLacksTools(directory) =>
            format!("{} has its own link, without these tools; name that directory too", directory.display()),

        // The application's files.
        Overwriting(sentence) | UnlistedTools(sentence) | DotenvDisplaced(sentence) | IgnoredLines(sentence) => sentence.clone(),
        ChoosesStore(file) =>
            format!("{} chooses a store; move that setting to php.ini or the pool", file.display()),
        CodeigniterPrefersFile =>
            "CodeIgniter prefers a line of .env to a stored 0 or empty value; `env setup` and `env clean` remove all imported lines".into(),
        LeftoverSecrets { file, names, deletion } =>
            format!("{} still holds {}; {}", file.display(), names.join(", "), describe_deletion_advice(*deletion)),
        CacheHoldsCredentials { files, is_kept, caches_config } => describe_cached_secrets(files, *is_kept, *caches_config),

        // The application's values before and after the link.
        OverridesServer { environment, place, names } =>
            format!("{environment} would override what {place} sets for {}; store those values with `cfgctl env set`, or remove them there", list_names(names)),
        EmptySecrets { environment, names } =>
            format!("these secrets are empty in {environment}, but not in the application's files: {}; set or import them", list_names(names)),
        OtherValues { environment, names } =>
            format!("{environment} has other values than the application's files for {}", list_names(names)),
        ReadByBuild { environment, names } =>
            format!("the front end's build still reads {} from .env; build with: cfgctl env run {environment} -- npm run build", list_names(names)),
        LostValues { old, new, names } =>
            format!("the application had these variables from {old}, and they are empty or missing in {new}: {}; set them, or link {old} again", list_names(names)),
        ReplacedValues { old, new, names } =>
            format!("{new} has other values than {old} for {}", list_names(names)),
        OutranksFile { environment, file, names } =>
            format!("a script that loads {} itself now gets {} from {environment} instead", file.display(), list_names(names)),
        OutranksMoreFiles { environment, count } =>
            format!("{environment} also replaces values in {count} further dotenv files"),

        // The site's users and processes.
        UsersMayLackAccess(error) =>
            format!("the link's unix users may lack their access: {error}"),
        UserMayKeepAccess(error) =>
            format!("a unix user may have kept its access: {error}"),
        UsersKeepAccess(error) =>
            format!("its unix users keep their access, because {error}"),
        LostAccess { user, environment, is_rotated: true, .. } =>
            format!("the unix user {user} has lost its access to {environment} through a link, and the encryption key was rotated; change the passwords that it may have read"),
        LostAccess { user, environment, is_immediate, .. } => {
            let verb = if *is_immediate { "has lost" } else { "loses, once cfgstored starts," };
            format!("the unix user {user} {verb} its access to {environment} through a link, but the encryption key could not be rotated from here; run `cfgctl env rotate {environment}` as an administrator, and change the passwords")
        }
        KeepsAccess { user, directory } =>
            format!("the unix user {user} keeps its access through the link of {}", directory.display()),
        HadNoUser(user) =>
            format!("the link had no unix user {user}"),
        UserCouldNotRead { user, environment, directory, files } => format!(
            "the unix user {user} gets the secrets of {environment}, although it cannot read {}; unless it runs this site, repeat `cfgctl env link` for {} with --no-unix-user {}, and change the secrets",
            list_paths(files), shell_word(directory), shell_word(user)
        ),
        SavedCopyRemains { environment, error } =>
            format!("the saved copy of {environment} remains until cfgstored removes it: {error}"),
        CommandsNotListed(error) =>
            format!("other hosts will not learn of the commands that began before the link: {error}"),
        CommandsPredateLink(commands) =>
            format!("restart the commands that began before the link: {}", list_names(commands)),
        CommandsNotRestarting(commands) =>
            format!("a change does not restart {}", list_names(commands)),
        KeepsValues { message, environment, next_step } =>
            format!("{message} from {environment}; {next_step}"),

        // The checks of `env unlink`, after which the application returns to its dotenv files.
        OuterLinkApplies { environment, directory } =>
            format!("the application would get {environment} from the link of {}; remove that link first", directory.display()),
        ReleasesLackValues(copies) =>
            format!("the files in {} lack stored variables, so do not return to such a release", list_paths(copies)),
        FilesLackValues { copy, environment, names, directory: Some(directory) } => format!(
            "the files in {} have another value or none for {}; to write those of {environment} into them, run `sudo cfgctl env unlink {} --restore-files`",
            copy.display(), list_names(names), shell_word(directory)
        ),
        FilesLackValues { copy, environment, names, directory: None } => format!(
            "{} has no dotenv file, so nothing shows that it would still get {}; put the values of `cfgctl env export {environment} --host-copy` where the application had them, and add --force",
            copy.display(), list_names(names)
        ),
        CannotReadFile { programs, file } =>
            format!("{} cannot read {file}; give the application's users access to it", list_names(programs)),
        DumpInOpcache =>
            format!("reload php-fpm, because opcache may still have an earlier {DOTENV_DUMP}"),
        OldConfigCache(copy) =>
            format!("Laravel would return to an old configuration cache; run `php artisan config:clear` in {}, as the site's user", copy.display()),
    }
}

/// Words [`LinkFinding::DifferentSites`]. `other` is a directory whose files differ, or `None` if only the directories'
/// earlier links do.
fn describe_different_sites(other: Option<&PathBuf>) -> String {
    let evidence = match other {
        Some(other) => format!(
            "the files of {} have other secrets or another database",
            other.display()
        ),
        None => "only some of them are linked to another environment".into(),
    };
    format!(
        "these directories may be different sites, because {evidence}; link each on its own, and put a * in quotes"
    )
}

fn describe_deletion_advice(deletion: DeletionAdvice) -> &'static str {
    match deletion {
        DeletionAdvice::Safe => "you can delete those lines",
        DeletionAdvice::FileIsForOtherAppEnv => {
            "another APP_ENV gets no linked variables, so delete those only if nothing loads this file"
        }
        DeletionAdvice::NeededByTools => "keep those until the link names your tools",
        DeletionAdvice::NeededByDump => {
            "keep those if you dump the files, because lines that are not stored refer to them"
        }
        DeletionAdvice::OtherValue => {
            "the environment has other values, so delete those only if nothing needs them"
        }
        DeletionAdvice::NotStored => "the environment lacks those",
    }
}

/// Words the warning about Laravel's own cache `files`. `is_kept` says that the link keeps using them, and
/// `caches_config` that it has a cache of its own instead.
fn describe_cached_secrets(files: &[PathBuf], is_kept: bool, caches_config: bool) -> String {
    let advice = if is_kept {
        "run `php artisan config:cache` now and after each change, and then restart the queue workers"
    } else if caches_config {
        "it is no longer used, so delete it with `php artisan config:cache`"
    } else {
        "it is no longer used, so run `php artisan config:clear`"
    };
    let place = if files.len() > 1 && !is_kept {
        " in each of these releases"
    } else {
        ""
    };
    format!(
        "Laravel's cache still holds credentials, in {}; {advice}{place}, as the site's user",
        list_paths(files)
    )
}

impl Display for ValueNote {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            ValueNote::SavedWhileLocked { environment } => write!(
                out,
                "the values come from this host's saved copy, because the secrets of {environment} are locked; run `cfgctl env unlock FILE`"
            ),
            ValueNote::FromEarlierStore { environment } => write!(
                out,
                "the values are those of this host's earlier store, because the present one does not give it {environment}"
            ),
            ValueNote::Saved {
                environment,
                revision,
            } => write!(
                out,
                "the values come from this host's saved copy of revision {revision}, until cfgstored serves {environment} again"
            ),
            ValueNote::Overridden { environment, names } => {
                let names = if names.is_empty() {
                    "some variables".into()
                } else {
                    list_names(names)
                };
                write!(
                    out,
                    "this host overrides {names}, until you run `sudo cfgctl env override {environment} --remove`"
                )
            }
        }
    }
}

impl Display for CacheAdvice {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            CacheAdvice::AddOption => out.write_str(
                "Laravel now reads config/ in each request, which can double the time of a small one; repeat this command with --cache-config to get the speed of config:cache, with live values",
            ),
            CacheAdvice::RunConfigCache(application) => write!(
                out,
                "to turn the cache on, run `php artisan config:cache` in {}, and in each deployment, as the site's user",
                application.display()
            ),
        }
    }
}

impl Display for PropagationBlocker {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            PropagationBlocker::KeptCache(directory) => write!(
                out,
                "if {} has a configuration cache, it gets this only after `php artisan config:cache` there, and a restart of its workers",
                directory.display()
            ),
            PropagationBlocker::BrokenFile(file) => write!(
                out,
                "Laravel cannot load {}, so its requests fail from now on; correct that file",
                cfgstore_common::printable(&file.to_string_lossy())
            ),
        }
    }
}

impl Display for ServedRequest {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let server = cfgstore_common::printable(&self.server);
        write!(
            out,
            "{server} answered a linked request {}s ago",
            self.age.as_secs()
        )
    }
}

impl IneffectiveEdit {
    /// Returns the finding or warning for `cfgctl env status`.
    pub fn describe(&self, name: &cfgstore_client::environment::Name) -> UsageFinding {
        let environment = name.as_str();
        match self {
            IneffectiveEdit::Applied { file, names } => describe_laggard(name, &edited_laggard(file, names)),
            IneffectiveEdit::Ignored { file, names } => warning_finding(
                IGNORED_EDIT,
                format!(
                    "these lines of {} are ignored, because {environment} has other values: {}",
                    file.display(),
                    names.join(", ")
                ),
                &format!(
                    "delete an outdated line. Otherwise {}",
                    edit_advice(environment, &file.to_string_lossy())
                ),
            ),
            IneffectiveEdit::Hidden { site, names } => outdated_finding(
                "hidden_change",
                format!(
                    "a change of {} may not reach {}, which had that value from elsewhere when `env setup` tried one",
                    cfgstore_common::printable(&names.join(", ")),
                    site.display()
                ),
                "correct that, and repeat `sudo cfgctl env setup` for the site",
            ),
            IneffectiveEdit::NotCompared { file } => warning_finding(
                "not_compared",
                format!(
                    "{} was not compared with {environment}, because this user cannot read it",
                    file.display()
                ),
                RUN_AS_ROOT_HINT,
            ),
        }
    }
}

impl From<LinkCheckFailed> for Error {
    fn from(failure: LinkCheckFailed) -> Error {
        let hint = if failure.is_denied {
            "name only this site's own users with --unix-user, or its pool with --pool. The other pools are then left out"
        } else if failure.is_setup {
            "correct that, and repeat this command; if it concerns other sites, name this one's pool with --pool"
        } else {
            "correct that; if it concerns other sites, name this one's pool with --pool, or add --force"
        };
        let hint = hint.to_owned() + &describe_pool_choices(&failure.pool_choices);
        let message = cause!("nothing was linked, because the application could fail").hint(hint);
        Error::new(ErrorKind::InvalidArgument, message)
    }
}

/// Lists the possible values of `--pool`, as the continuation of a hint.
fn describe_pool_choices(choices: &[(String, String)]) -> String {
    if choices.is_empty() {
        return String::new();
    }
    let describe = |(pool, value): &(String, String)| format!("`--pool {}` for {pool}", shell_word(value));
    format!(". Use {}", join_abbreviated(choices.iter().map(describe)))
}

impl From<UserAccessError> for Error {
    fn from(error: UserAccessError) -> Error {
        let kind = match error {
            UserAccessError::NotApplied { .. } => ErrorKind::Unavailable,
            _ => ErrorKind::InvalidArgument,
        };
        let message = match error {
            UserAccessError::NoHostServer => cause!("a link's unix users need this host's own cfgstored")
                .hint("start it, and run the command without a login or the endpoints of members"),
            UserAccessError::ListHidden => {
                cause!("this host's cfgstored does not take unix users from this command").hint("use sudo")
            }
            UserAccessError::ListUnreadable(path, error) => cause!("cannot read {}: {error}", path.display()),
            UserAccessError::ListUnwritable(path, error) => {
                cause!("cannot write {}: {error}", path.display())
            }
            UserAccessError::LimitExceeded(limit) => cause!("nothing was changed, because {limit}")
                .hint("remove one with --no-unix-user, or use another host"),
            UserAccessError::NotApplied { server_error } => {
                let reason = if server_error.is_empty() {
                    "it has not read their list"
                } else {
                    &server_error
                };
                cause!("cfgstored has not applied the link's unix users: {reason}")
                    .hint("see `cfgctl doctor` and the server's log")
            }
            UserAccessError::SavedCopyNotRemoved { user, error } => cause!(
                "cannot remove the copy of {} that was saved for {}: {error}",
                user.environment,
                user.name
            ),
        };
        Error::new(kind, message)
    }
}

/// Says that a linked directory leads to a place where PHP gets no stored variables.
pub fn describe_uncovered_target(symlink: &ForeignSymlink) -> UsageFinding {
    let message = format!("the site runs on its own files, because {symlink}");
    unknown_finding("foreign_symlink", message, ForeignSymlink::ADVICE)
}
