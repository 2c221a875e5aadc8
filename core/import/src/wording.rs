//! Puts the findings of an import into sentences. A hint may differ between `cfgctl` and the web console.

use std::collections::BTreeMap;

use cfgstore_client::environment::Name;
use cfgstore_client::{Message, cause};

use crate::Tool;
use crate::plan::ImportWarning;

/// Returns one message for each kind of warning, which lists its variables. The messages are in alphabetical order.
pub(crate) fn format_warnings(warnings: Vec<(ImportWarning, &str)>, tool: Tool) -> Vec<String> {
    let mut names_by_text = BTreeMap::<_, Vec<&str>>::new();
    for (warning, name) in warnings {
        names_by_text
            .entry(cause_and_hint(warning, tool))
            .or_default()
            .push(name);
    }
    names_by_text
        .iter()
        .map(|((cause, hint), names)| format!("{cause}: {}; {hint}", names.join(", ")))
        .collect()
}

fn cause_and_hint(warning: ImportWarning, tool: Tool) -> (&'static str, &'static str) {
    match warning {
        ImportWarning::StaysInDump => (
            "these variables will not follow the stored ones that they refer to, because .env.local.php has their resolved text",
            "store them with `cfgctl env set`, or stop using that file",
        ),
        ImportWarning::InvalidName => (
            "these names are not valid, and stay in the file",
            "keep their lines",
        ),
        ImportWarning::ReservedName => (
            "these names are reserved, and stay in the file",
            "keep their lines, or run `cfgctl env allow` and import again",
        ),
        ImportWarning::OutrankedByStore => (
            "only the application can resolve the lines of these variables, but their stored values outrank them",
            tool.hint(
                "run `cfgctl env unset` to use a line, or keep the stored value with --except NAME",
                "delete a stored variable to use its line",
            ),
        ),
        ImportWarning::Unresolvable => (
            "only the application can resolve the $(command) or reference in these variables, so they stay in the file",
            "keep their lines, or use `cfgctl env set`",
        ),
        ImportWarning::TextFromDump => (
            "these variables keep the text in .env.local.php, and will not follow the variables in that text",
            "`cfgctl env set` can store a reference",
        ),
        ImportWarning::DiffersInShell => (
            "this shell has other values for these variables",
            "if the application gets those too, store them with `cfgctl env set`",
        ),
        ImportWarning::ReferenceInlined => (
            "these variables keep today's text, because they refer to a later, overridden or reserved one",
            "`cfgctl env set` can store a reference",
        ),
        ImportWarning::UndefinedReference => (
            "these variables refer to one that the files do not define, and are stored as if it were unset",
            "if the web server sets it, correct them with `cfgctl env set`",
        ),
        ImportWarning::UnknownSyntax => (
            "${NAME:-text} or ${NAME:?text} stays text in these variables",
            tool.hint(
                "if Docker Compose reads the file, --reader symfony-legacy resolves both",
                "if Docker Compose reads the file, choose it as the framework",
            ),
        ),
    }
}

/// Says that the files have an `APP_ENV` for development.
pub(crate) fn development_app_env(environment: &Name, app_env: &str, tool: Tool) -> Message {
    let cause =
        cause!("the files give {environment} APP_ENV={app_env}, but the web server may set another one");
    cause.hint(tool.hint(
        "name the one that the application runs with, as in --app-env prod",
        "enter the APP_ENV that the application runs with",
    ))
}

/// Says that the files have another `APP_ENV` than the `stored` one.
pub(crate) fn other_app_env(environment: &Name, app_env: &str, stored: &str, tool: Tool) -> Message {
    let cause = cause!(
        "the files have APP_ENV={app_env} and {environment} has {stored}, so they may not be meant for it"
    );
    cause.hint(tool.hint(
        "if they are, add --app-env with the value to store",
        "if they are, enter the APP_ENV to store",
    ))
}

pub(crate) fn debug_in_production(environment: &Name) -> String {
    format!(
        "APP_DEBUG is on, so error pages may show secrets; turn it off with `cfgctl env set {environment} APP_DEBUG=0`"
    )
}
