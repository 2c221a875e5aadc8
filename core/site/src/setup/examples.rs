//! Builds the inputs for the tables of cases in this folder.

use std::collections::BTreeMap;

use cfgstore_link_values::Fingerprint;
use cfgstore_local::environment::ResolvedEnvironment;

use crate::link::LinkOptions;

/// Splits a text at its spaces.
pub fn words<Words: FromIterator<String>>(text: &str) -> Words {
    text.split_whitespace().map(String::from).collect()
}

/// Parses a text such as `A=1 B=2`.
pub fn assignments(text: &str) -> BTreeMap<String, String> {
    let pairs = text.split_whitespace().map(|word| word.split_once('=').unwrap());
    pairs.map(|(name, value)| (name.into(), value.into())).collect()
}

/// Returns an environment with these assignments, of which those with the names in `secrets` are encrypted.
pub fn environment(values: &str, secrets: &str) -> ResolvedEnvironment {
    ResolvedEnvironment {
        values: assignments(values),
        secrets: words(secrets),
        left_out: Vec::new(),
        fingerprint: Fingerprint::UNKNOWN,
    }
}

/// Returns the options of a link to `shop/prod`, from a command line such as `--cache-config --tool=wp`.
pub fn link_options(command_line: &str) -> LinkOptions {
    let arguments: Vec<String> = words(command_line);
    let has = |option: &str| arguments.iter().any(|argument| argument == option);
    let values_of = |option: &str| {
        let values = arguments
            .iter()
            .filter_map(|argument| argument.strip_prefix(option));
        Vec::from_iter(values.map(String::from))
    };

    LinkOptions {
        environment: "shop/prod".parse().unwrap(),
        directories: Vec::new(),
        users: values_of("--unix-user="),
        writers: values_of("--unix-writer="),
        removed_users: values_of("--no-unix-user="),
        tools: values_of("--tool="),
        removed_tools: values_of("--no-tool="),
        pools: Vec::new(),
        cache_config: has("--cache-config"),
        no_cache_config: has("--no-cache-config"),
        keep_config_cache: has("--keep-config-cache"),
        cache_file: None,
        no_restart: has("--no-restart"),
        no_children: has("--no-children"),
        force: false,
    }
}
