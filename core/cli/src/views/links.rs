//! What `cfgctl env link` and `cfgctl doctor` find out about links.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};

use cfgstore_check::is_recent;
use cfgstore_client::blocking::Mode;
use cfgstore_client::environment::Name;
use cfgstore_client::{Address, Error, ErrorKind, Options, Result, cause};
use cfgstore_local::Source;
use cfgstore_local::environment::Resolved;
use cfgstore_local::links::{self, Command, Link, NO_RESTART};
use serde::{Deserialize, Serialize};

/// The search for inner applications skips these folders, and reads at most so many others.
const WITHOUT_APPLICATIONS: [&str; 6] = [".git", "node_modules", "storage", "tests", "var", "vendor"];
const MAX_SEARCHED_FOLDERS: usize = 5_000;

/// What a link means for the programs of this host. Each item is a sentence.
#[derive(Default, Serialize, Deserialize)]
pub struct Verdict {
    pub working: Vec<String>,
    pub failing: Vec<String>,
    pub warnings: Vec<String>,
    /// Each program with a dotenv file that it may not read, which matters once the link is gone.
    pub unreadable: Vec<(String, String)>,
    /// The pools and files of the web server, with the variables that each sets. A link outranks them.
    #[serde(skip)]
    pub overridden: Vec<(String, BTreeMap<String, String>)>,
}

/// Reads an environment as PHP does. It also demands the encryption key, which the first secret will need.
pub fn read(mut options: Options, name: &Name) -> Result<Resolved> {
    if let Address::Members(members) = options.address {
        options.address = Address::Agent(members);
    }
    let read = move || {
        let (timeout, mut source) = (
            options.call_timeout,
            Source::with_options(options, Mode::NoThread)?,
        );
        source.newest()?;
        if let Some(agent) = source
            .client(timeout)?
            .agent_status()?
            .filter(|it| !is_recent(&it.version))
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
        let resolved = source.environment(name, |_, _| None);
        let lacks_grant = match &resolved {
            Ok(_) => source.environment_keyring(name)?.is_none(),
            Err(error) if error.kind == ErrorKind::Sealed => source.environment_keyring(name)?.is_none(),
            Err(error) => error.kind == ErrorKind::Denied,
        };
        if lacks_grant {
            let hint = format!(
                "an administrator runs `cfgctl env grant {name} --host NAME`, with --role for an access rule"
            );
            return Err(Error::new(
                ErrorKind::Denied,
                cause!("{name} is not granted here").hint(hint),
            ));
        }
        resolved
    };
    // A blocking client cannot run on the thread of a runtime.
    std::thread::scope(|scope| scope.spawn(read).join().expect("reading does not panic"))
}

/// Returns the part of a link's directory above its releases.
pub fn fixed_part(directory: &Path) -> PathBuf {
    directory.iter().take_while(|it| *it != "*").collect()
}

pub fn children(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    directory
        .read_dir()
        .into_iter()
        .flatten()
        .flatten()
        .map(|it| it.path())
}

/// Returns the symbolic link that deployments may switch, and the application's path below it.
pub fn switch(directory: &Path) -> Option<(PathBuf, PathBuf)> {
    let fixed = fixed_part(directory);
    if fixed != directory {
        let rest = directory.iter().skip(fixed.iter().count() + 1);
        let current = fixed.with_file_name("current");
        return (current.canonicalize().ok()?.parent()? == fixed).then(|| (current, rest.collect()));
    }
    let current = directory.join("current");
    let symlink = current
        .ancestors()
        .find(|it| (it.ends_with("current") || *it == directory) && it.is_symlink())?;
    Some((
        symlink.into(),
        directory.iter().skip(symlink.iter().count()).collect(),
    ))
}

/// Returns the target of a symbolic link, and the folders beside that.
pub fn beside(symlink: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    children(&symlink.join("..").canonicalize().unwrap_or_default())
        .filter(|it| it.is_dir() && !it.is_symlink())
}

/// Returns the directories that may hold a copy of the application.
pub fn copies(directory: &Path) -> BTreeSet<PathBuf> {
    let fixed = fixed_part(directory);
    let rest = PathBuf::from_iter(directory.iter().skip(fixed.iter().count() + 1));
    let mut all = match fixed == directory {
        true => Vec::from_iter(children(&fixed.join("releases")).chain([fixed.join("current"), fixed])),
        false => Vec::from_iter(children(&fixed).map(|it| it.join(&rest))),
    };
    if let Some((symlink, rest)) = switch(directory) {
        all.extend(beside(&symlink).filter_map(|it| links::after_switch(&symlink.join(&rest), &it)));
    }
    all.iter().flat_map(|it| it.canonicalize()).collect()
}

/// Returns the current copy, and then the others from the newest on.
pub fn live_first(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    // `switch` knows neither a `current` that is a real folder, nor one that leads into a release.
    let current = fixed_part(directory)
        .ancestors()
        .take(2)
        .find_map(|it| it.join("current").canonicalize().ok());
    let current = switch(directory)
        .and_then(|it| it.0.canonicalize().ok())
        .or(current);
    let mut all = Vec::from_iter(copies(directory));
    all.sort_by_key(|it| {
        (
            current.as_ref().is_some_and(|current| it.starts_with(current)),
            it.as_os_str().len(),
        )
    });
    all.into_iter().rev()
}

/// Finds the applications below a link that have their own dotenv file, but no link. Returns those that the
/// link covers, and those that it spares.
pub fn inner_applications(link: &Link) -> [Vec<String>; 2] {
    let mut all = links::parse(&links::read(&links::file()).unwrap_or_default());
    all.insert(0, link.clone());
    let is_application = |folder: &Path| {
        [".env", ".env.local", ".env.local.php"]
            .iter()
            .any(|it| folder.join(it).is_file())
            && links::is_application(folder)
    };
    let (own, mut covered, mut spared) = (copies(&link.directory), Vec::new(), Vec::new());
    // A container's link of everything is meant for all its applications.
    let mut waiting = VecDeque::from_iter(own.iter().filter(|_| !link.is_of_everything()).cloned());
    for _ in 0..MAX_SEARCHED_FOLDERS {
        let Some(folder) = waiting.pop_front() else { break };
        if folder.is_symlink() {
            let found = links::around(&all, &folder);
            spared.extend(found.and_then(|it| it.2).map(|_| folder.display().to_string()));
            continue;
        }
        if own.contains(&folder) || !is_application(&folder) {
            let entries = folder.read_dir().into_iter().flatten().flatten();
            let inner = entries
                .filter(|it| {
                    it.file_type().is_ok_and(|kind| {
                        kind.is_dir() || kind.is_symlink() && it.path().join("index.php").is_file()
                    })
                })
                .map(|it| it.path());
            waiting.extend(inner.filter(|it| {
                !own.contains(it) && !WITHOUT_APPLICATIONS.iter().any(|name| it.ends_with(name))
            }));
            waiting.truncate(MAX_SEARCHED_FOLDERS);
            continue;
        }
        match links::find(&all, &folder.join("index.php")) {
            Some((found, _)) => covered.extend((found == link).then(|| folder.display().to_string())),
            None => spared.push(folder.display().to_string()),
        }
    }
    [covered, spared]
}

/// Names the PHP commands that run under one of `all` links, each with whether it follows changes.
pub fn running(all: &[Link], link: &Link) -> Vec<(String, bool)> {
    let entries = Path::new("/proc").read_dir().into_iter().flatten().flatten();
    let describe = |id: u32| {
        let command = Command::of_process(id).filter(|it| !it.is_test() && !it.is_composer())?;
        let (_, path) =
            links::find(all, &command.script).filter(|it| it.0 == link && !command.is_tool(&it.1))?;
        // The argument of another script could be a password.
        let has_subcommand = path.ends_with("artisan") || path.ends_with("console");
        let name = format!(
            "{} {}",
            path.display(),
            if has_subcommand { command.subcommand() } else { "" }
        );
        Some((
            format!("{} (process {id})", name.trim_end()),
            command.follows_changes() && !link.has(NO_RESTART),
        ))
    };
    entries
        .filter_map(|it| describe(it.file_name().to_str()?.parse().ok()?))
        .collect()
}

/// Like [`running`], for those that keep their variables after a change.
pub fn not_following(all: &[Link], link: &Link) -> Vec<String> {
    running(all, link)
        .into_iter()
        .filter(|it| !it.1)
        .map(|it| it.0)
        .collect()
}
