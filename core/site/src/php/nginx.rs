//! Finds the variables that nginx passes to a site. A link outranks them, and no command line has them.

use std::path::{Path, PathBuf};

use cfgstore_links::dotenv::text_of;

use crate::sys::host::glob;

/// nginx looks for the files of a relative `include` here.
const FOLDER: &str = "/etc/nginx";

/// A line `fastcgi_param NAME value;`.
pub struct Parameter {
    pub file: PathBuf,
    pub name: String,
    pub value: String,
}

struct Line {
    file: PathBuf,
    text: String,
}

/// Returns those of each `server` block that has a line with the site's directory.
pub fn parameters(names_site: impl Fn(&str) -> bool) -> Vec<Parameter> {
    let mut lines = Vec::new();
    read(&Path::new(FOLDER).join("nginx.conf"), &[], &mut lines);
    let blocks = lines.split(|it| begins_server(&it.text));
    let own = blocks.filter(|block| block.iter().any(|it| names_site(&it.text)));
    own.flatten().filter_map(parameter).collect()
}

/// Adds the lines of a file, with those of the files that it includes in their place.
fn read(file: &Path, parents: &[&Path], lines: &mut Vec<Line>) {
    if parents.contains(&file) {
        return;
    }
    let parents = [parents, &[file]].concat();
    for text in text_of(file).lines().map(str::trim) {
        match text.strip_prefix("include").and_then(first_word) {
            Some((pattern, _)) => {
                for included in glob(&Path::new(FOLDER).join(pattern)).unwrap_or_default() {
                    read(&included, &parents, lines);
                }
            }
            None => lines.push(Line {
                file: file.to_owned(),
                text: text.to_owned(),
            }),
        }
    }
}

fn begins_server(line: &str) -> bool {
    line.split(['{', '#']).next().unwrap_or_default().trim_end() == "server"
}

fn parameter(line: &Line) -> Option<Parameter> {
    let (name, rest) = first_word(line.text.strip_prefix("fastcgi_param")?)?;
    Some(Parameter {
        file: line.file.clone(),
        name: name.to_owned(),
        value: first_word(rest)?.0.to_owned(),
    })
}

/// Returns an argument without its quotes, and what follows it.
fn first_word(arguments: &str) -> Option<(&str, &str)> {
    let text = arguments.trim_start();
    match text.chars().next()? {
        quote @ ('"' | '\'') => text[1..].split_once(quote),
        _ => text.split_once([';', ' ', '\t']),
    }
}
