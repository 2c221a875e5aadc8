//! What `cfgctl env link` and `cfgctl doctor` find out about links.

use std::path::{Path, PathBuf};

use cfgstore_check::is_recent;
use cfgstore_client::blocking::Mode;
use cfgstore_client::environment::Name;
use cfgstore_client::{Address, Error, ErrorKind, Options, Result, cause};
use cfgstore_local::Source;
use cfgstore_local::environment::Resolved;
use cfgstore_local::links::{self, Command, Link, NO_RESTART};
use serde::{Deserialize, Serialize};

/// What a link means for the programs of this host. Each item is a sentence.
#[derive(Default, Serialize, Deserialize)]
pub struct Verdict {
    pub working: Vec<String>,
    pub failing: Vec<String>,
    pub warnings: Vec<String>,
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
        let resolved = source.environment(name);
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
