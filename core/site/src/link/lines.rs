//! Turns the arguments of `cfgctl env link` into lines of the file.

use std::collections::BTreeSet;

use cfgstore_client::cause;
use cfgstore_common::listed;
use cfgstore_links::deployment::{Directory, copies, is_pattern, is_same};
use cfgstore_links::{
    CACHE_CONFIG, KEEP_CONFIG_CACHE, Link, Links, NO_CHILDREN, NO_RESTART, SYMLINK, TOOL_PREFIX, USER_PREFIX,
    WRITER_PREFIX, tools,
};

use super::users;
use crate::arguments::env::NewLink;
use crate::failure::Failure;

pub struct NewLines {
    /// One for each directory, and so at least one. All have the same tools and users.
    pub new: Vec<Link>,
    /// The present lines for these directories.
    pub replaced: Vec<Link>,
    /// Scripts may read the output for one plain directory, which is a single line.
    pub names_copies: bool,
}

impl NewLines {
    pub fn plan(arguments: &NewLink, present: &[Link]) -> Result<NewLines, Failure> {
        let mut directories: Vec<Directory> = Vec::new();
        for named in &arguments.directories {
            let directory = Directory::named(named).map_err(|error| {
                let message = cause!("cannot link {}: {error}", named.display());
                Failure::invalid(message.hint("name the application's directory"))
            })?;
            if directories.iter().all(|it| it.path != directory.path) {
                directories.push(directory);
            }
        }
        let mut replaced = present.to_vec();
        replaced.retain(|old| directories.iter().any(|it| is_same(&old.directory, &it.path)));

        // A deployment's script may repeat a `link` that is older than these options, and must not remove them.
        let environment = Link::of_everything(arguments.environment.as_str());
        let repeated = Vec::from_iter(replaced.iter().filter(|it| it.has_environment_of(&environment)));
        let tools = tools_of(arguments, &repeated)?;
        let users = users::of_arguments(arguments, &repeated)?;
        let caches_config = (arguments.cache_config || repeated.iter().any(|it| it.caches_config()))
            && !arguments.no_cache_config
            && !arguments.keep_config_cache;
        let line = |Directory { path, is_symlink }| {
            let options = [
                caches_config.then_some(CACHE_CONFIG),
                arguments.keep_config_cache.then_some(KEEP_CONFIG_CACHE),
                arguments.no_restart.then_some(NO_RESTART),
                arguments.no_children.then_some(NO_CHILDREN),
                is_symlink.then_some(SYMLINK),
            ];
            let mut words = vec![arguments.environment.to_string()];
            words.extend(options.into_iter().flatten().map(String::from));
            words.extend(tools.iter().map(|it| format!("{TOOL_PREFIX}{it}")));
            for (name, writes) in &users {
                words.push(format!(
                    "{}{name}",
                    if *writes { WRITER_PREFIX } else { USER_PREFIX }
                ));
            }
            Link {
                directory: path,
                target: words.join(" "),
            }
        };
        Ok(NewLines {
            new: directories.into_iter().map(line).collect(),
            replaced,
            names_copies: arguments.directories.len() > 1 || is_pattern(&arguments.directories[0]),
        })
    }

    /// Returns the line whose place a new one takes.
    pub fn predecessor(&self, new: &Link) -> Option<&Link> {
        self.replaced
            .iter()
            .find(|it| is_same(&it.directory, &new.directory))
    }

    /// The innermost link decides. So a tool that is added to `shop` does not reach `shop/releases/*`.
    pub fn inner_without_tools(&self, all: &Links) -> Vec<String> {
        let hides_tool = |inner: &Link, new: &Link| {
            inner.directory.starts_with(&new.directory)
                && inner.has_environment_of(new)
                && new.tools().any(|tool| inner.tools().all(|it| it != tool))
        };
        let hiding = all
            .lines()
            .iter()
            .filter(|inner| self.new.iter().any(|new| hides_tool(inner, new)));
        hiding
            .map(|it| {
                format!(
                    "{} has its own link, without these tools; name that directory too",
                    it.directory.display()
                )
            })
            .collect()
    }

    /// `all` has the new lines among the others.
    pub fn describe(&self, all: &Links) -> String {
        let mut sentences = Vec::new();
        for link in &self.new {
            let instead = match self.predecessor(link) {
                Some(old) if old.environment() != link.environment() => {
                    format!(" instead of {}", old.environment())
                }
                _ => String::new(),
            };
            sentences.push(format!(
                "Linked {} to {}{instead}.",
                link.directory.display(),
                link.environment()
            ));
            let copies = listed(covered(link, all));
            if self.names_copies && link.directory.to_str() != Some(&copies) {
                let copies = if copies.is_empty() { "no folder" } else { &copies };
                sentences.push(format!("At present, that covers {copies}."));
            }
        }
        let tools = Vec::from_iter(self.new[0].tools());
        if !tools.is_empty() {
            sentences.push(format!(
                "These tools get the variables too: {}.",
                tools.join(", ")
            ));
        }
        let user = |(name, writes)| format!("{name}{}", if writes { " (may change them)" } else { "" });
        let users = Vec::from_iter(self.new[0].users().map(user));
        if !users.is_empty() {
            sentences.push(format!(
                "These unix users can read the variables: {}.",
                users.join(", ")
            ));
        }
        sentences.join("\n")
    }
}

fn tools_of(arguments: &NewLink, repeated: &[&Link]) -> Result<BTreeSet<String>, Failure> {
    let mut names = BTreeSet::from_iter(repeated.iter().flat_map(|it| it.tools()).map(tools::plain_name));
    names.extend(arguments.tools.iter().map(String::as_str));
    for removed in &arguments.removed_tools {
        let name = tools::check_name(removed).unwrap_or_else(|_| removed.clone());
        if arguments.tools.contains(&name) {
            return Err(Failure::invalid(
                cause!("both --tool and --no-tool name {name}").hint("give only one of them"),
            ));
        }
        names.remove(name.as_str());
    }
    Ok(names.into_iter().map(String::from).collect())
}

/// Returns the existing copies of the application that get their variables from a link.
pub fn covered(link: &Link, all: &Links) -> Vec<String> {
    let mut copies = copies(&link.directory);
    copies.retain(|copy| copy.is_dir() && all.covering(copy).is_some_and(|it| it.link == *link));
    copies.iter().map(|it| it.display().to_string()).collect()
}
