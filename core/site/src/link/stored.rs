//! What `cfgctl env link`, `env explain` and `doctor` find out about links.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_check::{is_at_least, is_recent};
use cfgstore_client::blocking::Mode;
use cfgstore_client::environment::Name;
use cfgstore_client::{Address, Error, ErrorKind, Options, Result, cause};
use cfgstore_links::deployment::{copies, fixed_part, live_first};
use cfgstore_links::{
    Command, Facts, Link, Links, NO_RESTART, Process, Program, Reason, Role, decide, dotenv, frameworks,
    is_application, process,
};
use cfgstore_local::environment::{Basis, Resolved, Variables};
use cfgstore_local::{SILENT_MS, Source};
use cfgstore_os::User;
use cfgstore_saved::Lack;
use serde::{Deserialize, Serialize};

/// A search in an application skips these folders, and reads at most so many others.
const WITHOUT_APPLICATIONS: [&str; 6] = [".git", "node_modules", "storage", "tests", "var", "vendor"];
const MAX_SEARCHED_FOLDERS: usize = 5_000;

type TryLinks = fn(&[Link], &Links, &[String], Duration) -> Vec<Verdict>;

/// The ways to examine this host's PHP. `doctor` implements them, and no other command may import it.
#[derive(Clone, Copy)]
pub struct Examiner {
    /// Tries some of the links as the host's PHP programs, or as the named pools, and returns a verdict for each.
    pub links: TryLinks,
    /// Asks a command-line PHP, with these options, for its settings. The error says why it could not be asked.
    pub command_line: fn(&Path, &[&str], Duration) -> std::result::Result<Php, String>,
    /// Returns the running web servers and their pools, or only the named pool.
    pub servers: fn(Option<&str>, Duration) -> Vec<Php>,
    /// Returns what some PHP code prints, or why it has failed.
    pub run: fn(&Script<'_>) -> std::result::Result<String, String>,
}

/// PHP code that runs as a site's user, and with the settings of its web server as far as those are known.
pub struct Script<'a> {
    pub code: &'a str,
    pub user: u32,
    pub server: Option<&'a Php>,
    pub directory: &'a Path,
    /// The value of `cfgstore.environment`.
    pub environment: &'a str,
    pub variables: BTreeMap<String, String>,
    pub limit: Duration,
}

/// A pool of php-fpm.
#[derive(Clone)]
pub struct Pool {
    pub master: u32,
    pub directives: BTreeMap<String, String>,
}

/// What matters to links about one PHP program or pool.
#[derive(Clone, Default)]
pub struct Php {
    pub name: String,
    pub pool: Option<Pool>,
    /// The user of its workers.
    pub user: Option<u32>,
    /// Why it ignores links.
    pub obstacle: Option<String>,
    /// The version of its extension, if that is known.
    pub version: Option<String>,
    /// Whether a running server has an extension from before [`knows_new_options`].
    pub lacks_new_options: bool,
    /// Its settings, without the prefix `cfgstore.`.
    pub settings: BTreeMap<String, String>,
    /// What a pool sets with `env[NAME]`.
    pub variables: BTreeMap<String, String>,
    /// The store that its settings choose, if they do.
    pub store: Option<Options>,
}

impl Php {
    /// Returns `false` if the link names its users, and this server has another one.
    pub fn may_run(&self, link: &Link) -> bool {
        let users = named_users(link);
        users.is_empty() || self.user.is_none_or(|it| users.contains(&it))
    }
}

/// Returns whether an extension of this version obeys `tool:NAME` and `cache-config`, and finds the mirror of a site's user.
pub fn knows_new_options(version: &str) -> bool {
    is_at_least(version, [0, 5])
}

/// Returns the live copy of a link's directory, if that is a Laravel application.
pub fn live_laravel(directory: &Path) -> Option<PathBuf> {
    live_first(directory)
        .next()
        .filter(|it| frameworks::laravel::is_in_use(it))
}

pub fn ignores_cache_config(program: &str) -> String {
    format!("{program} has an extension that is too old for cache-config, and ignores it")
}

/// Returns the names and values of Apache's `SetEnv NAME value` in a file.
pub fn set_by_apache(text: &str) -> BTreeMap<String, String> {
    let assignment = |line: &str| {
        let (directive, rest) = line.trim().split_once([' ', '\t'])?;
        let (name, value) = rest.trim().split_once([' ', '\t']).unwrap_or((rest, ""));
        let unquoted = |text: &str| text.trim().trim_matches(['"', '\'']).to_owned();
        directive
            .eq_ignore_ascii_case("SetEnv")
            .then(|| (unquoted(name), unquoted(value)))
    };
    text.lines().filter_map(assignment).collect()
}

/// What a link means for the programs of this host. Each item is a sentence.
#[derive(Default, Serialize, Deserialize)]
pub struct Verdict {
    pub working: Vec<String>,
    pub failing: Vec<String>,
    pub warnings: Vec<String>,
    /// The sentences of [`describe_basis`].
    pub notes: Vec<String>,
    /// Whether the store refuses a program.
    pub is_denied: bool,
    /// The users of all running pools.
    #[serde(skip)]
    pub pool_users: BTreeSet<u32>,
    /// The lines of dotenv files that an existing link outranks.
    pub ignored: Vec<String>,
    /// Each program with a dotenv file that it may not read, which matters once the link is gone.
    pub unreadable: Vec<(String, String)>,
    /// The names that a program gets from the environment, and its `APP_ENV`.
    pub stored: Option<(Vec<String>, Option<String>)>,
    /// The pools and files of the web server, with the variables that each sets. A link outranks them.
    #[serde(skip)]
    pub overridden: Vec<(String, BTreeMap<String, String>)>,
}

/// Returns the existing users that a link names.
pub fn named_users(link: &Link) -> BTreeSet<u32> {
    link.users().filter_map(|(name, _)| User::id_of(name)).collect()
}

/// Returns the owner of a link's directory, who runs deployments and cron jobs.
pub fn owner(link: &Link) -> Option<u32> {
    fixed_part(&link.directory).metadata().ok().map(|it| it.uid())
}

/// Reads an environment as PHP does. It also demands the encryption key, which the first secret will need.
pub fn read(options: Options, name: &Name) -> Result<Resolved> {
    read_and_describe(options, name).map(|it| it.0)
}

/// Returns a sentence for each way in which a program's values may differ from the store's.
pub fn describe_basis(name: &Name, basis: &Basis, variables: &Variables) -> Vec<String> {
    let mut notes = Vec::new();
    if let Basis::Saved(saved) = basis {
        notes.push(match saved.stands_in {
            Some(Lack::MasterKey) => format!("the values come from this host's saved copy, because the secrets of {name} are locked; run `cfgctl env unlock FILE`"),
            Some(Lack::Environment) => format!("the values are those of this host's earlier store, because the present one does not give it {name}"),
            None => format!("the values come from this host's saved copy of revision {}, until cfgstored serves {name} again", saved.revision),
        });
    }
    if !variables.overridden.is_empty() {
        let names = cfgstore_common::listed(variables.overridden.clone());
        notes.push(format!(
            "this host overrides {names}, until you run `sudo cfgctl env override {name} --remove`"
        ));
    }
    notes
}

/// Like [`read`], with the sentences of [`describe_basis`].
pub fn read_and_describe(mut options: Options, name: &Name) -> Result<(Resolved, Vec<String>)> {
    if let Address::Members(members) = options.address {
        options.address = Address::Agent(members);
    }
    let read = move || {
        let (timeout, mut source) = (
            options.call_timeout,
            Source::with_options(options, Mode::NoThread)?,
        );
        let basis = source.basis_of(name)?;
        if source.heartbeat().silent_ms < SILENT_MS
            && let Ok(Some(agent)) = source.client(timeout)?.agent_status()
            && !is_recent(&agent.version)
        {
            let message = cause!(
                "this host runs cfgstored {}, which is too old for links",
                agent.version
            );
            return Err(Error::new(
                ErrorKind::Unsupported,
                message.hint("upgrade and restart it"),
            ));
        }
        let variables = source.variables_in(&basis, name);
        let lacks_grant = match &variables {
            Ok(variables) => variables.keyring.is_none(),
            Err(error) => error.kind == ErrorKind::Denied,
        };
        if lacks_grant {
            // The members offer no key that they have lost.
            if variables.is_ok()
                && let Ok(status) = source.client(timeout)?.run(async |client| client.status().await)
                && let Some(locked) = status
                    .warnings
                    .into_iter()
                    .find(|it| it.code == Some(cfgstore_client::ErrorCode::SecretsLocked))
                && locked.message.contains(name.as_str())
            {
                return Err(Error::new(ErrorKind::Sealed, locked.message));
            }
            let hint = format!(
                "an administrator runs `cfgctl env grant {name} --host NAME`, with --role for an access rule, or names a site's user with `cfgctl env link ENV DIR --unix-user USER`"
            );
            return Err(Error::new(
                ErrorKind::Denied,
                cause!("{name} is not granted here").hint(hint),
            ));
        }
        let variables = variables?.overridden_by(&source.overrides(name)?)?;
        let notes = describe_basis(name, &basis, &variables);
        Ok((variables.resolve(|_, _| None)?, notes))
    };
    // A blocking client cannot run on the thread of a runtime.
    std::thread::scope(|scope| scope.spawn(read).join().expect("reading does not panic"))
}

/// Visits some folders, and those below each one for which `visit` returns true. It enters no symbolic link.
pub fn search(roots: impl IntoIterator<Item = PathBuf>, mut visit: impl FnMut(&Path) -> bool) {
    let roots = Vec::from_iter(roots);
    let mut waiting = VecDeque::from(roots.clone());
    for _ in 0..MAX_SEARCHED_FOLDERS {
        let Some(folder) = waiting.pop_front() else { break };
        if !visit(&folder) || folder.is_symlink() {
            continue;
        }
        for entry in folder.read_dir().into_iter().flatten().flatten() {
            let path = entry.path();
            let may_hold_pages = entry
                .file_type()
                .is_ok_and(|kind| kind.is_dir() || kind.is_symlink() && path.join("index.php").is_file());
            if may_hold_pages
                && !roots.contains(&path)
                && !WITHOUT_APPLICATIONS.iter().any(|it| path.ends_with(it))
            {
                waiting.push_back(path);
            }
        }
        waiting.truncate(MAX_SEARCHED_FOLDERS);
    }
}

/// The applications below a link that have their own dotenv file, but no link of their own.
#[derive(Default)]
pub struct InnerApplications {
    /// These get the outer one's variables.
    pub covered: Vec<String>,
    /// The link ends at these.
    pub spared: Vec<String>,
}

pub fn inner_applications(link: &Link, all: &Links) -> InnerApplications {
    let mut inner = InnerApplications::default();
    // A container's link of everything is meant for all its applications.
    if link.is_of_everything() {
        return inner;
    }
    let own = copies(&link.directory);
    search(own.clone(), |folder| {
        let name = folder.display().to_string();
        if folder.is_symlink() {
            if all.around(folder).is_some_and(|it| it.nested.is_some()) {
                inner.spared.push(name);
            }
            return false;
        }
        if own.contains(folder) || !dotenv::exists_in(folder) || !is_application(folder) {
            return true;
        }
        match all.covering(&folder.join("index.php")) {
            Some(place) if place.link == *link => inner.covered.push(name),
            Some(_) => {}
            None => inner.spared.push(name),
        }
        false
    });
    inner
}

/// A PHP command that runs under a link.
pub struct RunningCommand {
    pub link: Link,
    pub name: String,
    pub follows_changes: bool,
    pub id: u32,
    pub role: Role,
}

/// Returns the running commands that would get variables if they started now.
///
/// It needs no store, and cannot see a process's php.ini. So it also lists one that asks for another `APP_ENV`, or that
/// has its variables from a setting.
pub fn running(links: &Links) -> Vec<RunningCommand> {
    let entries = Path::new("/proc").read_dir().into_iter().flatten().flatten();
    let ids = entries.filter_map(|it| it.file_name().to_str()?.parse().ok());
    ids.filter_map(|id| running_command(id, links)).collect()
}

fn running_command(id: u32, links: &Links) -> Option<RunningCommand> {
    let command = Command::of_process(id)?;
    let process = Process::with_id(id).unwrap_or_default();
    let decision = decide(&Facts {
        program: Program::Command(&command),
        process: &process,
        ancestors: &|| process::ancestors(id),
        links,
        has_documents: false,
    });
    let own = links.covering(&command.script);
    let (place, role) = match decision.reason {
        // It has stored variables too, although not through the link.
        Reason::EnvRun(_) => (own.as_ref()?, Role::EnvRun),
        _ => (decision.granted()?, Role::of(&command, &process)),
    };
    let script = own
        .as_ref()
        .map_or(&command.script, |it| &it.rest)
        .display()
        .to_string();
    Some(RunningCommand {
        link: place.link.clone(),
        name: format!("{} (process {id})", frameworks::public_name(&command, &script)),
        id,
        role,
        follows_changes: frameworks::follows_changes(&command) && !place.link.has(NO_RESTART),
    })
}

/// Names those of a link that keep their variables after a change.
pub fn not_following(running: &[RunningCommand], link: &Link) -> Vec<String> {
    let found = running
        .iter()
        .filter(|it| it.link == *link && !it.follows_changes);
    found.map(|it| it.name.clone()).collect()
}
