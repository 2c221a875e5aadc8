//! Finds the variables that nginx passes to a site with `fastcgi_param`.
//!
//! `cfgctl env setup` *links* a site: it gives the site the stored variables, which outrank nginx's. The command must
//! therefore compare the two. It also runs the application once as a test, but that happens on the command line, and so
//! without nginx's variables.

use std::path::{Path, PathBuf};

use cfgstore_links::dotenv::ReadText;

use crate::access::{Account, SiteReader, glob, is_safe_to_use, owner_of};

/// nginx looks for the files of a relative `include` here.
const NGINX_CONFIG_FOLDER: &str = "/etc/nginx";
const MAX_FILES: usize = 20_000;
const MAX_LINES: usize = 1_000_000;

/// A line `fastcgi_param NAME value;`.
pub struct FastcgiParam {
    pub file: PathBuf,
    pub name: String,
    pub value: String,
}

struct ConfigLine {
    file: PathBuf,
    text: String,
}

/// Returns the parameters of each `server` block that has a line which `mentions_site` accepts.
pub fn find_fastcgi_params(mentions_site: impl Fn(&str) -> bool) -> Vec<FastcgiParam> {
    let configuration = Configuration::read();
    let blocks = configuration.blocks();
    let site_blocks = blocks.filter(|block| block.iter().any(|line| mentions_site(&line.text)));
    site_blocks.flatten().filter_map(parse_fastcgi_param).collect()
}

/// Returns the parameters of each `server` block that has no line which `mentions_site` accepts.
pub fn find_params_of_other_sites(mentions_site: impl Fn(&str) -> bool) -> Vec<FastcgiParam> {
    let configuration = Configuration::read();
    // Every site may inherit what precedes the first `server`.
    let blocks = configuration.blocks().skip(1);
    let other_blocks = blocks.filter(|block| !block.iter().any(|line| mentions_site(&line.text)));
    other_blocks.flatten().filter_map(parse_fastcgi_param).collect()
}

/// The lines of nginx's configuration, with all includes expanded.
#[derive(Default)]
struct Configuration {
    lines: Vec<ConfigLine>,
    /// The number of files so far.
    files: usize,
}

impl Configuration {
    fn read() -> Configuration {
        let mut configuration = Configuration::default();
        configuration.add_file(&Path::new(NGINX_CONFIG_FOLDER).join("nginx.conf"), &[]);
        configuration
    }

    /// Splits the lines into blocks. Braces are not matched: a block simply lasts from one `server` line to the next.
    fn blocks(&self) -> impl Iterator<Item = &[ConfigLine]> {
        self.lines.split(|line| begins_server(&line.text))
    }

    /// Adds the lines of a file, with those of the files that it includes in their place. `parents` are the files that
    /// have included this one, by which a cycle is found.
    fn add_file(&mut self, file: &Path, parents: &[&Path]) {
        self.files += 1;
        if parents.contains(&file) || self.files > MAX_FILES || self.lines.len() > MAX_LINES {
            return;
        }

        let parents = [parents, &[file]].concat();
        for text in SiteReader::default().text_of(file).lines().map(str::trim) {
            let Some((pattern, _)) = text.strip_prefix("include").and_then(split_first_argument) else {
                self.lines.push(ConfigLine {
                    file: file.to_owned(),
                    text: text.to_owned(),
                });
                continue;
            };
            for included in expand_include(file, Path::new(NGINX_CONFIG_FOLDER).join(pattern)) {
                self.add_file(&included, &parents);
            }
        }
    }
}

/// Returns the files that an `include` in `file` matches.
///
/// nginx may include a file that a site's user can edit. An `include` in such a file must not make root read files that
/// are closed to that user, so its pattern is expanded with the rights of the file's owner.
pub(super) fn expand_include(file: &Path, pattern: PathBuf) -> Vec<PathBuf> {
    if is_safe_to_use(file) {
        return glob(&pattern).unwrap_or_default();
    }

    // If the file is root's but others can change it, anybody may have written it, so `nobody` stands in.
    let user = owner_of(file).filter(|owner| *owner != 0);
    let account = user.map_or_else(Account::nobody, Account::with_id);
    let matches = account.run_as_user(move || glob(&pattern).unwrap_or_default());
    let mut files = matches.unwrap_or_default();
    files.truncate(MAX_FILES);
    files.retain(|file| account.can_read(file) == Some(true));
    files
}

fn begins_server(line: &str) -> bool {
    line.split(['{', '#']).next().unwrap_or_default().trim_end() == "server"
}

fn parse_fastcgi_param(line: &ConfigLine) -> Option<FastcgiParam> {
    let (name, rest) = split_first_argument(line.text.strip_prefix("fastcgi_param")?)?;
    Some(FastcgiParam {
        file: line.file.clone(),
        name: name.to_owned(),
        value: split_first_argument(rest)?.0.to_owned(),
    })
}

/// Returns an argument without its quotes, and what follows it.
fn split_first_argument(arguments: &str) -> Option<(&str, &str)> {
    let text = arguments.trim_start();
    match text.chars().next()? {
        quote @ ('"' | '\'') => text[1..].split_once(quote),
        _ => text.split_once([';', ' ', '\t']),
    }
}
