//! The order of the modules in the server, the client, `cfgctl` and its sites, and the place of the host's locks. This
//! test only reads their sources.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use regex::Regex;

const MAX_CYCLE_MODULES: usize = 4;

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).unwrap()
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap()
}

/// Returns the Rust files below a folder.
fn sources_in(folder: &Path) -> Vec<PathBuf> {
    let mut sources = Vec::new();
    for entry in folder.read_dir().unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            sources.extend(sources_in(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            sources.push(path);
        }
    }
    sources
}

fn without_tests(text: &str) -> &str {
    text.split("#[cfg(test)]\nmod tests {").next().unwrap()
}

/// Expands `a::{b, c::d}` to `a/b` and `a/c/d`.
fn expand(tree: &str) -> Vec<String> {
    let mut parents = vec![String::new()];
    let mut paths = Vec::new();
    for part in tree.replace("::", "/").split_inclusive(['{', ',', '}']) {
        let name = part.trim().split(['{', ',', '}', ' ', '\n']).next().unwrap();
        if part.ends_with('{') {
            parents.push(name.to_owned());
        } else if !name.is_empty() {
            paths.push(parents.concat() + name);
        }
        if part.ends_with('}') {
            parents.pop();
        }
    }
    paths
}

/// Returns the module directly in `folder` to which a file or an item belongs.
fn module_in<'a>(folder: &str, path: &'a str) -> Option<&'a str> {
    path.strip_prefix(folder)?.split(['/', '.']).next()
}

/// Folders are relative to `src` and end in a slash. The root is the empty folder.
struct Crate {
    root: PathBuf,
    /// The path of each name that the crate's root exports.
    exports: BTreeMap<String, String>,
    /// Each file with each item that it names.
    imports: Vec<(String, String)>,
}

impl Crate {
    fn at(root: &str) -> Crate {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(root);
        let src = root.parent().unwrap().to_owned();
        let exports = regex(r"pub use ([^;]+);")
            .captures_iter(&read(&root))
            .flat_map(|export| expand(&export[1]))
            .map(|path| (path.rsplit('/').next().unwrap().to_owned(), path))
            .collect();
        let imports = Vec::new();
        let mut found = Crate {
            root,
            exports,
            imports,
        };
        for path in sources_in(&src) {
            let file = path.strip_prefix(&src).unwrap().to_str().unwrap();
            if !file.ends_with("tests.rs") {
                let named = found.named_by(file, &read(&path)).into_iter();
                found.imports.extend(named.map(|item| (file.to_owned(), item)));
            }
        }
        found
    }

    /// Returns the items that the code of a file names, without its comments and tests.
    fn named_by(&self, file: &str, text: &str) -> Vec<String> {
        static TREE: LazyLock<Regex> =
            LazyLock::new(|| regex(r"(?m)^ *//.*|((?:crate|super)::[[:word:]:]*(?:\{[^;]*)?)"));
        let code = without_tests(text);
        let module = file.trim_end_matches(".rs").trim_end_matches("/mod");
        let resolve = |path: String| {
            let mut whole = Vec::from_iter(module.split('/'));
            for name in path.split('/') {
                match name {
                    "crate" => whole.clear(),
                    "super" => drop(whole.pop()),
                    _ if whole.is_empty() => whole.push(self.exports.get(name).map_or(name, String::as_str)),
                    _ => whole.push(name),
                }
            }
            whole.join("/")
        };
        let trees = TREE.captures_iter(code).filter_map(|found| found.get(1));
        trees
            .flat_map(|tree| expand(tree.as_str()))
            .map(resolve)
            .collect()
    }

    /// Returns the group of each module in a folder. Blank lines separate the groups. A function beside the
    /// declarations counts as a module, because it could hide a cycle.
    fn groups(&self, folder: &str) -> BTreeMap<String, usize> {
        let text = match folder {
            "" => read(&self.root),
            _ => read(&self.root.with_file_name(folder).join("mod.rs")),
        };
        let declaration = regex(r"(?m)^(?:pub\S* )?(?:mod|fn|async fn) (\w+)");
        let mut groups = BTreeMap::new();
        for (group, text) in text.split("\n\n").enumerate() {
            let names = declaration.captures_iter(text);
            groups.extend(names.map(|found| (found[1].to_owned(), group)));
        }
        groups
    }

    /// Returns the imports between the modules of a folder: the file, its module, and the other module.
    fn imports_in(&self, folder: &str) -> BTreeSet<(&str, &str, &str)> {
        (self.imports.iter())
            .filter_map(|(file, item)| Some((&file[..], module_in(folder, file)?, module_in(folder, item)?)))
            .filter(|(_, from, to)| from != to)
            .collect()
    }

    /// `exceptions` are the files that import a module of their own group or a later one.
    fn assert_order(&self, folder: &str, exceptions: &[(&str, &str)]) {
        let groups = self.groups(folder);
        let upward: Vec<_> = (self.imports_in(folder).into_iter())
            .filter_map(|(file, from, to)| (groups.get(to)? >= groups.get(from)?).then_some((file, to)))
            .collect();
        assert_eq!(
            upward, exceptions,
            "move the definition down, or the code that uses it up"
        );
    }

    fn assert_small_cycles(&self, folder: &str) {
        let mut reached =
            BTreeSet::from_iter(self.imports_in(folder).iter().map(|&(_, from, to)| (from, to)));
        let names = BTreeSet::from_iter(reached.iter().map(|&(from, _)| from));
        let names = || names.iter().copied();
        for via in names() {
            let before: Vec<_> = names().filter(|from| reached.contains(&(from, via))).collect();
            let after: Vec<_> = names().filter(|to| reached.contains(&(via, to))).collect();
            reached.extend(before.iter().flat_map(|from| after.iter().map(|to| (*from, *to))));
        }
        let in_cycles: Vec<_> = names().filter(|name| reached.contains(&(name, name))).collect();
        assert!(in_cycles.len() <= MAX_CYCLE_MODULES, "{folder}{in_cycles:?}");
    }

    /// Checks the order in `layers`, and the cycles in every folder.
    fn assert_layers(&self, layers: &[&str]) {
        for folder in layers {
            self.assert_order(folder, &[]);
        }
        let folders = self
            .imports
            .iter()
            .filter_map(|(file, _)| Some(&file[..=file.rfind('/')?]));
        for folder in BTreeSet::from_iter(folders) {
            self.assert_small_cycles(folder);
        }
    }
}

#[test]
fn the_server_keeps_its_order() {
    let server = Crate::at("server/src/lib.rs");
    // `Context` owns the state that these tasks and the watches work on.
    server.assert_order("", &[("context.rs", "tasks"), ("context.rs", "watch")]);
    server.assert_small_cycles("");
    let groups = server.groups("");
    assert!(groups["context"] < groups["features"].min(groups["zookeeper"]));
}

#[test]
fn the_crates_below_the_server_keep_their_order() {
    for root in ["server-base/src/lib.rs", "host/src/lib.rs"] {
        let below = Crate::at(root);
        below.assert_order("", &[]);
        below.assert_small_cycles("");
    }
}

/// The methods in the pattern are those with which a `watch` channel returns a guard, or runs code under its lock.
#[test]
fn only_one_file_of_the_host_and_the_agent_has_locks() {
    let lock = regex(r"Mutex|RwLock|RefCell|\.(borrow\w*|wait_for|send_modify|send_if_modified)\(");
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("../host/src");
    let folders = ["host", "agent", "../../server/src/mirror"];
    let mut files = folders.map(|folder| sources_in(&src.join(folder))).concat();
    files.retain(|file| lock.is_match(&read(file)));
    assert_eq!(files, [src.join("host/sync.rs")], "use the types of that file");
}

/// Any other way to the log would let a task of the leader write beyond its term.
#[test]
fn only_one_file_of_the_server_proposes_to_the_replica() {
    let call = regex(r"\bmember\s*\.propose(_in_order|_as_leader|_in_order_as_leader)?\(");
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("../server/src");
    let mut files = [sources_in(&src), sources_in(&src.join("../../host/src"))].concat();
    files.retain(|file| !file.to_string_lossy().ends_with("tests.rs"));
    files.retain(|file| call.is_match(without_tests(&read(file))));
    assert_eq!(files, [src.join("context/term.rs")]);
}

#[test]
fn the_client_keeps_its_order() {
    Crate::at("client/src/lib.rs").assert_layers(&["", "data/", "settings/", "transport/", "calls/"]);
}

#[test]
fn cfgctl_keeps_its_order_and_no_command_imports_another() {
    let cli = Crate::at("cli/src/main.rs");
    cli.assert_layers(&["", "steps/", "print/"]);
    assert_eq!(cli.imports_in("commands/"), BTreeSet::new());
}

#[test]
fn every_form_of_an_import_is_seen() {
    let server = Crate::at("server/src/lib.rs");
    let named = |file, text| server.named_by(file, text).join(" ");
    assert_eq!(
        named("net/a.rs", "use crate::{agent, http::{flags, role as r}, sys};"),
        "agent http/flags http/role sys"
    );
    assert_eq!(
        named("net/a.rs", "let a = super::super::features::start();"),
        "features/start"
    );
    assert_eq!(
        named("net/mod.rs", "use super::zookeeper;\nuse crate::Server;"),
        "zookeeper server/Server"
    );
    assert_eq!(
        named("net/a.rs", "// See crate::agent.\nuse super::role;"),
        "net/role"
    );
}

#[test]
fn the_site_crate_keeps_its_order() {
    Crate::at("site/src/lib.rs").assert_layers(&[
        "",
        "access/",
        "php/",
        "application/",
        "link/",
        "setup/",
        "clean/",
        "explain/",
    ]);
}
