//! The order of the server's modules, as `lib.rs` declares it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use regex::Regex;

/// The files that import a later module. `Context` owns the state that these tasks and the watches work on.
const UPWARD: [(&str, &str); 2] = [("context.rs", "tasks"), ("context.rs", "watch")];
const MAX_CYCLE_MODULES: usize = 4;

struct Modules {
    /// The group of each module. Blank lines separate the groups.
    groups: BTreeMap<String, usize>,
    /// The module of each name that the crate's root exports.
    exports: BTreeMap<String, String>,
}

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).unwrap()
}

impl Modules {
    fn declared() -> Modules {
        let root = include_str!("../../server/src/lib.rs");
        let (declaration, word) = (regex(r"(?m)^(?:pub )?mod (\w+);"), regex(r"\w+"));
        let mut groups = BTreeMap::new();
        for (group, text) in root.split("\n\n").enumerate() {
            groups.extend(
                declaration
                    .captures_iter(text)
                    .map(|found| (found[1].to_owned(), group)),
            );
        }
        let mut exports = BTreeMap::new();
        for export in regex(r"pub use (\w+)::(?:\w+::)*([^;]+);").captures_iter(root) {
            let names = word.find_iter(&export[2]);
            exports.extend(names.map(|name| (name.as_str().to_owned(), export[1].to_owned())));
        }
        Modules { groups, exports }
    }

    /// Returns the modules that the code of a file names, without its comments and tests.
    fn named_by(&self, file: &str, text: &str) -> BTreeSet<String> {
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let code = regex(r"(?m)^\s*//.*").replace_all(code, "");
        let depth = file.split('/').count() - usize::from(file.ends_with("/mod.rs"));
        let path = regex(&format!(r"\b(?:crate::|(?:super::){{{depth}}})(\w+|\{{[^;]*)"));
        let rest = regex(r"::(?:\w+|\{[^}]*\})");
        let paths = path.captures_iter(&code);
        let firsts: Vec<_> = paths
            .map(|path| rest.replace_all(&path[1], "").into_owned())
            .collect();
        let names = firsts
            .iter()
            .flat_map(|names| names.split(['{', '}', ',', ' ', '\n']));
        let modules = names.map(|name| self.exports.get(name).map_or(name, String::as_str));
        let others = modules.filter(|name| self.groups.contains_key(*name) && *name != module_of(file));
        others.map(str::to_owned).collect()
    }

    /// Returns each file with each module that it imports.
    fn imports(&self) -> Vec<(String, String)> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../server/src");
        let (mut paths, mut imports) = (vec![root.clone()], Vec::new());
        while let Some(path) = paths.pop() {
            let file = path.strip_prefix(&root).unwrap().to_str().unwrap();
            if path.is_dir() {
                paths.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
            } else if self.groups.contains_key(module_of(file)) && !file.ends_with("tests.rs") {
                let named = self.named_by(file, &std::fs::read_to_string(&path).unwrap());
                imports.extend(named.into_iter().map(|module| (file.to_owned(), module)));
            }
        }
        imports.sort();
        imports
    }
}

fn module_of(file: &str) -> &str {
    file.split(['/', '.']).next().unwrap()
}

#[test]
fn modules_import_only_earlier_groups_and_cycles_stay_small() {
    let modules = Modules::declared();
    let imports = modules.imports();
    let imports = || {
        imports
            .iter()
            .map(|(file, module)| (file.as_str(), module.as_str()))
    };
    let group = |module: &str| modules.groups[module];
    let upward: Vec<_> = imports()
        .filter(|(file, to)| group(to) >= group(module_of(file)))
        .collect();
    assert_eq!(
        upward, UPWARD,
        "move the definition down, or the code that uses it up"
    );

    for core in ["context", "grpc", "host", "net", "listeners"] {
        assert!(group(core) < group("features").min(group("zookeeper")), "{core}");
    }

    let mut reached: BTreeSet<_> = imports().map(|(file, to)| (module_of(file), to)).collect();
    let names = || modules.groups.keys().map(String::as_str);
    for via in names() {
        let before: Vec<_> = names().filter(|from| reached.contains(&(from, via))).collect();
        let after: Vec<_> = names().filter(|to| reached.contains(&(via, to))).collect();
        reached.extend(before.iter().flat_map(|from| after.iter().map(|to| (*from, *to))));
    }
    let in_cycles: Vec<_> = names().filter(|name| reached.contains(&(name, name))).collect();
    assert!(in_cycles.len() <= MAX_CYCLE_MODULES, "{in_cycles:?}");
}

#[test]
fn every_form_of_an_import_is_seen() {
    let modules = Modules::declared();
    let named = |file, text| Vec::from_iter(modules.named_by(file, text));
    assert_eq!(
        named("net/a.rs", "use crate::{agent, http::{flags, role}};"),
        ["agent", "http"]
    );
    assert_eq!(
        named("net/a.rs", "let a = super::super::features::start();"),
        ["features"]
    );
    assert_eq!(
        named("net/mod.rs", "use super::zookeeper;\nuse crate::Server;"),
        ["server", "zookeeper"]
    );
    assert!(named("net/a.rs", "// See crate::agent.\nuse super::role;").is_empty());
}
