//! Arguments of the commands that read and write variables.

use cfgstore_client::environment::Name;
use clap::{Args, Subcommand};

use crate::arguments::{Intent, Wait};

#[derive(Debug, Subcommand)]
pub enum VariablesCommand {
    /// Add or change variables, in one revision
    ///
    /// A secret stays encrypted, and so is a variable whose name or value looks like one. ${OTHER} in a value follows
    /// that variable, so put such a value in single quotes.
    Set(SetVariables),
    /// List the variables, with a column for each environment and secrets masked
    List {
        /// An application such as shop, or one environment. Without it, the environments are listed
        name: Option<Name>,
        /// Show the secrets, which needs a permission and is audited
        #[arg(long, requires = "name")]
        reveal: bool,
        /// Read what this host's sites have, with their overrides. This needs no server
        #[arg(long, requires = "name")]
        host_copy: bool,
    },
    /// Print a variable as the application sees it
    ///
    /// For a secret, this needs the permission to reveal it, and is audited.
    Get {
        /// The environment, such as shop/prod
        environment: Name,
        /// The variable
        name: String,
        /// Print ${OTHER} instead of that variable's value
        #[arg(long)]
        unresolved: bool,
        /// Print the value at this revision
        #[arg(long, value_parser = clap::value_parser!(i64).range(1..))]
        revision: Option<i64>,
        /// Read what this host's sites have, with their overrides. This needs no server
        #[arg(long, conflicts_with = "revision")]
        host_copy: bool,
    },
    /// Delete variables
    ///
    /// The application then sees what its own .env file says, or its default.
    Unset {
        /// The environment, such as shop/prod
        environment: Name,
        /// The variables
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        #[command(flatten)]
        writing: Writing,
    },
    /// Start an environment from another one, or add the variables that it lacks
    ///
    /// Secrets arrive empty, so that staging does not get production's passwords. Existing variables stay as they are.
    Copy {
        /// The environment to read
        source: Name,
        /// The environment to write, which is created if necessary
        target: Name,
        /// Copy the secrets' values too, which needs the permission to reveal them
        #[arg(long)]
        with_secrets: bool,
        #[command(flatten)]
        writing: Writing,
    },
    /// Create an empty environment, for a user without the root role to fill
    Create {
        /// The environment, such as shop/prod
        environment: Name,
    },
    /// Allow reserved names such as HTTP_TIMEOUT in an environment
    ///
    /// Whoever may write such a variable can then control what it controls. The command needs the root role.
    Allow {
        /// The environment, such as shop/prod
        environment: Name,
        /// The exact names
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        /// Reserve the names again
        #[arg(long)]
        remove: bool,
    },
    /// Delete an environment with all its variables
    ///
    /// Unlink its applications first, or their requests fail. Other keys below its prefix stay.
    Delete {
        /// The environment, such as shop/prod
        environment: Name,
        /// Do not ask
        #[arg(long, short)]
        yes: bool,
    },
}

#[derive(Debug, Args)]
pub struct SetVariables {
    /// The environment, such as shop/prod
    pub environment: Name,
    /// The variables. For one NAME without a value, the command prompts, or reads standard input without its last newline
    #[arg(required_unless_present = "after_restore", value_name = "NAME[=VALUE]")]
    pub variables: Vec<String>,
    /// After a restore, make all hosts give up their newer variables and serve the backup's
    #[arg(
        long = "variables",
        value_name = "CHOICE",
        value_parser = ["backup"],
        conflicts_with_all = ["variables", "secret", "plain", "literal", "dry_run", "propose"]
    )]
    pub after_restore: Option<String>,
    /// Encrypt the values, and redact the variables' earlier plaintext from the history
    #[arg(long)]
    pub secret: bool,
    /// Do not encrypt the values, even if they were secrets
    #[arg(long, conflicts_with = "secret")]
    pub plain: bool,
    /// Keep ${…} as text
    #[arg(long)]
    pub literal: bool,
    #[command(flatten)]
    pub writing: Writing,
}

#[derive(Debug, Args)]
pub struct Override {
    /// The environment, such as shop/prod
    pub environment: Name,
    /// The variables. For one NAME without a value, the command prompts, or reads standard input without its last newline
    #[arg(value_name = "NAME[=VALUE]")]
    pub variables: Vec<String>,
    /// Remove these overrides, or all. It fails and keeps them unless the store has the same values, and this host has got those
    #[arg(long)]
    pub remove: bool,
    /// Remove them even if that changes values. A host that is cut off returns to the last ones that it got
    #[arg(long, requires = "remove")]
    pub force: bool,
    /// The default
    #[arg(long, hide = true, requires = "remove", conflicts_with = "force")]
    pub when_current: bool,
    /// Take the values as they are, and keep ${…} as text
    #[arg(long, conflicts_with = "remove")]
    pub literal: bool,
}

#[derive(Debug, Default, Args)]
pub struct Writing {
    /// Show what would change, and write nothing
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub intent: Intent,
    #[command(flatten)]
    pub wait: Wait,
}
