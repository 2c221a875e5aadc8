//! Recognizes a directory that was given before the environment, as in `env setup /var/www/shop shop/prod`. The parser
//! accepts that order, because most paths are also valid names of environments.

use std::path::Path;

use cfgstore_client::environment::Name;

use crate::arguments::env::{EnvCommand, FilesCommand, LinksCommand};
use crate::value::quoted;

/// Returns the hint for a failure of the command, if its arguments look swapped.
pub fn hint(command: &EnvCommand) -> Option<String> {
    let (start, environment, path) = match command {
        EnvCommand::Setup(setup) => ("cfgctl env setup", &setup.environment, &setup.directory),
        EnvCommand::Links(LinksCommand::Link(link)) => {
            ("cfgctl env link", &link.environment, link.directories.last()?)
        }
        EnvCommand::Files(FilesCommand::Import(import)) => {
            ("cfgctl env import", &import.environment, import.path.as_ref()?)
        }
        _ => return None,
    };
    let arguments = in_right_order(environment, path)?;
    Some(format!(
        "the environment comes first; did you mean `{start} {arguments}`?"
    ))
}

/// Returns the two arguments in the other order, if only the one that was given as the environment exists on disk.
fn in_right_order(environment: &Name, path: &Path) -> Option<String> {
    if path.exists() {
        return None;
    }
    let meant_environment: Name = path.to_str()?.parse().ok()?;

    // A name has lost the slash with which it may have begun.
    let candidates = [environment.to_string(), format!("/{environment}")];
    let meant_path = candidates
        .iter()
        .find(|candidate| Path::new(candidate).exists())?;
    Some(format!("{meant_environment} {}", quoted(meant_path)))
}
