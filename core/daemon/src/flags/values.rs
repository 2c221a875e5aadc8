//! etcd's conventions for the values of flags.

use clap::builder::BoolishValueParser;
use clap::{Arg, ArgAction};

/// Adds the attribute `#[arg(switch = DEFAULT)]`.
pub(super) trait Switch {
    /// Declares a boolean that is written as `--flag`, `--flag=true` or `--flag=false`.
    fn switch(self, default: bool) -> Arg;
}

impl Switch for Arg {
    fn switch(self, default: bool) -> Arg {
        self.action(ArgAction::Set)
            .value_parser(BoolishValueParser::new())
            .value_name("BOOL")
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true")
            .default_value(if default { "true" } else { "false" })
    }
}

/// Treats an empty value like a missing flag.
pub(super) fn given(text: &Option<String>) -> Option<&str> {
    text.as_deref().filter(|text| !text.is_empty())
}

/// Returns the items of a list that are not empty.
pub(super) fn listed(items: &[String]) -> Vec<String> {
    items
        .iter()
        .map(|item| item.trim().to_owned())
        .filter(|item| !item.is_empty())
        .collect()
}
