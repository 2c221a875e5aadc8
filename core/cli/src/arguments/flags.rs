//! Arguments of `cfgctl flag`.

use std::path::PathBuf;

use cfgstore_flags::Conditions;
use clap::{Args, Subcommand};

use super::{Intent, TypeChoice};

#[derive(Debug, Subcommand)]
pub enum FlagCommand {
    /// Create a flag; it starts off, unless an option says who gets it
    Init(FlagEdit),
    /// Turn a flag on, for the users that its rule selects
    Enable(FlagSwitch),
    /// Turn a flag off for everybody; the rule is kept
    ///
    /// A boolean flag is then false, whatever default the code passes. For any other flag, callers get their default.
    Disable(FlagSwitch),
    /// Turn a flag off at once, even if it is protected
    ///
    /// A protected flag needs the role that its rules name with `cfgctl protect set --kill-switch`. The command rolls
    /// back a running release of the flag, and keeps earlier proposals and scheduled changes from turning it on again.
    /// The notification rules of the flag report it. For an unprotected flag, it is the same as `disable`.
    Kill {
        /// The flag, such as /shop/prod/flags/checkout
        key: String,
        /// The reason, for the history and the notifications
        #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
        comment: String,
    },
    /// Change who gets a flag, or turn it on or off
    ///
    /// Listed users always get the flag. Other users must meet all conditions, and fall within the percentage. A flag
    /// with no users, conditions or percentage is on for everybody. If you add a user while it is on, its percentage
    /// becomes 100%, so that all others keep it; add --percentage 0% to limit it to the listed users.
    ///
    /// If you remove the last condition, the percentage applies to all users. Without a percentage, only the listed
    /// users keep the flag. If there are none, the percentage becomes 0%. A warning then shows who gets the flag before
    /// and after. You must confirm the change, or add --yes.
    ///
    /// Changing who gets a flag does not turn it on. To change a custom rule, use --file.
    Set(FlagEdit),
    /// List an application's flags, and who gets each
    ///
    /// For an invalid flag, the list says what is wrong.
    List {
        /// The application's prefix, such as /shop/
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
    },
    /// Show which value a user gets, and why
    // An argument with the id of the global --context keeps that from colliding with this command's own.
    #[command(arg = clap::Arg::new("context_name").long("login-context").hide(true))]
    Eval {
        /// The flag, such as /shop/flags/checkout
        key: String,
        /// Attributes, such as country=DE; a number, true, false and a list such as `["staff"]` are JSON
        #[arg(value_name = "NAME=VALUE")]
        attributes: Vec<String>,
        /// The user's id, which is the attribute targetingKey
        #[arg(long = "for", value_name = "ID")]
        id: Option<String>,
        /// Further attributes, as a JSON object. The global --context goes before `eval`
        #[arg(long, value_name = "JSON", default_value = "{}", hide_default_value = true)]
        context: String,
    },
    /// Import the flags of a flagd file in one revision, and keep all other flags
    ///
    /// A flag that was on and has been turned off gets the file's rule, but stays off until `flag enable`.
    ///
    /// The command expands `$ref`, and gives each flag the file's metadata. Like --variant, it keeps an integer of 64
    /// bits exact, and rounds a larger one.
    ///
    /// Percentages and mixed types work as in `openfeature-flagd-core` 2.0, whose hash is `MurmurHash3` of CBOR. That
    /// hash will never change here. flagd's evaluators from before October 2026 choose other users.
    ///
    /// Unlike that evaluator, cfgstore refuses the loops (map, filter, reduce, all, some, none) and computed names of
    /// attributes. It takes an integer `targetingKey` as text, and `var` takes no character from a text. It never finds
    /// an object equal to another, or a list `==` to another, and does not hash an object. If the path `a.b` finds
    /// nothing, it reads the attribute of that very name.
    Import {
        /// The file, in JSON or as a .yaml file; - reads it from standard input
        file: PathBuf,
        /// The application's prefix, such as /shop/
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
        #[command(flatten)]
        intent: Intent,
    },
    /// Export an application's flags as a flagd file
    Export {
        /// The application's prefix, such as /shop/
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
    },
}

#[derive(Debug, Default, Args)]
pub struct FlagEdit {
    /// The flag: the application's prefix, flags/ and a name, such as /shop/flags/checkout
    pub key: String,
    /// Turn it on
    #[arg(long)]
    pub on: bool,
    /// Turn it off, as `flag disable` does
    #[arg(long, conflicts_with = "on")]
    pub off: bool,
    /// Roll it out to this percentage of users, such as 10%; users keep the flag when you raise it
    #[arg(long = "percentage", visible_alias = "share", value_parser = share, value_name = "PERCENTAGE")]
    pub share: Option<f64>,
    /// Add these users to its list; commas or line breaks separate the ids
    #[arg(long, value_delimiter = ',', value_parser = user, value_name = "ID,…")]
    pub add_user: Vec<String>,
    /// Remove these users from its list
    #[arg(long, value_delimiter = ',', value_parser = user, value_name = "ID,…")]
    pub remove_user: Vec<String>,
    /// Add a condition, such as 'country in DE,AT', 'age >= 18 and roles contains staff' or 'app version>= 2.1'
    ///
    /// Put single or double quotes around a value or an attribute that could be read as syntax. For a missing
    /// attribute, only `= null`, `= false`, `= 0` and the negations of other tests hold. In a comparison of numbers,
    /// false counts as 0. The attribute `$flagd.timestamp` is the present Unix time. `contains` compares whole items,
    /// and takes a single value as a list of one.
    #[arg(long, value_name = "CONDITION")]
    pub when: Vec<Conditions>,
    /// Remove the conditions on an attribute, before --when adds any; use both to replace one
    #[arg(long, value_name = "ATTRIBUTE")]
    pub remove_when: Vec<String>,
    /// Set the value of a variant, such as on=blue; the default is on=true and off=false
    #[arg(long, value_name = "NAME=VALUE")]
    pub variant: Vec<String>,
    /// Read the values of --variant as this type [default: the variant's present type]
    #[arg(long = "type", value_enum, value_name = "TYPE", requires = "variant")]
    pub choice: Option<TypeChoice>,
    /// Read the flag's JSON definition from a file; - reads it from standard input
    #[arg(long)]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub intent: Intent,
    /// Whether the command is `enable` or `disable`, which have no --on.
    #[arg(skip)]
    pub is_switch: bool,
}

#[derive(Debug, Args)]
pub struct FlagSwitch {
    /// The flag, such as /shop/flags/checkout
    key: String,
    #[command(flatten)]
    intent: Intent,
}

impl FlagSwitch {
    pub fn into_edit(self, is_on: bool) -> FlagEdit {
        FlagEdit {
            key: self.key,
            on: is_on,
            off: !is_on,
            intent: self.intent,
            is_switch: true,
            ..FlagEdit::default()
        }
    }
}

/// The percent sign is required, because 0.5 could mean a half.
fn share(text: &str) -> Result<f64, &'static str> {
    let number = text
        .strip_suffix('%')
        .and_then(|number| number.trim().parse().ok());
    number.ok_or("expected a percentage from 0% to 100%, such as 10%")
}

fn user(text: &str) -> Result<String, &'static str> {
    // The empty line of a file may still have a byte order mark.
    let id = text.trim();
    if id.is_empty() || id == "\u{feff}" {
        return Err("an id must not be empty");
    }
    Ok(id.to_owned())
}
