//! Arguments of the commands that move an application as a whole.

use std::path::PathBuf;

use cfgstore_client::environment::Name;
use cfgstore_import::DotenvLibrary;
use cfgstore_links::frameworks::Framework;
use cfgstore_links::{site_users, tools};
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};

const PLAN: &str = "Overrule the plan";

fn framework() -> impl TypedValueParser<Value = Framework> {
    PossibleValuesParser::new(Framework::ALL.map(Framework::key)).map(|key| Framework::from_key(&key))
}

#[derive(Debug, Args)]
pub struct Setup {
    /// The environment, such as shop/prod, which is created if necessary
    pub environment: Name,
    /// The application's directory, or the one with its releases
    #[arg(value_name = "DIR")]
    pub directory: PathBuf,
    /// Show the plan, and change nothing. This runs no code of the application
    #[arg(long)]
    pub dry_run: bool,
    /// Follow the plan without asking, even if the site shares a database or Redis with another environment
    #[arg(long, short)]
    pub yes: bool,
    /// Do not run the application's code to compare its configuration
    #[arg(long)]
    pub no_check: bool,
    /// Link even if the application then gets other values
    #[arg(long)]
    pub allow_changes: bool,
    /// Replace the directory's link to another environment
    #[arg(long)]
    pub replace: bool,
    /// The application's framework
    #[arg(long, value_parser = framework(), help_heading = PLAN)]
    pub framework: Option<Framework>,
    /// A dotenv file, relative to the application. It may be repeated, and a later one wins
    #[arg(long = "file", value_name = "FILE", help_heading = PLAN)]
    pub files: Vec<String>,
    /// The library that reads the files
    #[arg(long, help_heading = PLAN)]
    pub reader: Option<DotenvLibrary>,
    /// The `APP_ENV` that the web server sets
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new(), help_heading = PLAN)]
    pub app_env: Option<String>,
    /// Encrypt these variables too
    #[arg(long, value_delimiter = ',', value_name = "NAME,…", help_heading = PLAN)]
    pub secret: Vec<String>,
    /// Do not encrypt these variables
    #[arg(long, value_delimiter = ',', value_name = "NAME,…", help_heading = PLAN)]
    pub plain: Vec<String>,
    /// Leave these variables in the files
    #[arg(long, value_delimiter = ',', value_name = "NAME,…", help_heading = PLAN)]
    pub except: Vec<String>,
    /// Make the comment above each variable its description, which all its readers see in the console. Check the comments
    /// for old passwords first: --dry-run prints them
    #[arg(long, help_heading = PLAN)]
    pub descriptions: bool,
    /// Link this directory instead, which may have a quoted *. It may be repeated
    #[arg(long = "link", value_name = "DIR", help_heading = PLAN)]
    pub directories: Vec<PathBuf>,
    /// The pool of php-fpm that serves the site, by its name, or by the socket or address on which it listens. It may be
    /// repeated
    #[arg(long = "pool", value_name = "NAME", help_heading = PLAN)]
    pub pools: Vec<String>,
    /// Add a unix user that runs the site. It may be repeated
    #[arg(long = "unix-user", value_name = "USER", value_parser = site_users::check_name, help_heading = PLAN)]
    pub users: Vec<String>,
    /// Add one that may also change the variables, as a deployment that imports does
    #[arg(long = "unix-writer", value_name = "USER", value_parser = site_users::check_name, help_heading = PLAN)]
    pub writers: Vec<String>,
    /// Leave a user out. It may be repeated
    #[arg(long = "no-unix-user", value_name = "USER", help_heading = PLAN)]
    pub removed_users: Vec<String>,
    /// Add a tool, such as wp. It may be repeated
    #[arg(long = "tool", value_name = "NAME", value_parser = tools::check_name, help_heading = PLAN)]
    pub tools: Vec<String>,
    /// Leave a tool out. It may be repeated
    #[arg(long = "no-tool", value_name = "NAME", value_parser = tools::check_name, help_heading = PLAN)]
    pub removed_tools: Vec<String>,
    /// Cache Laravel's configuration in memory, although the site has no cache yet
    #[arg(long, conflicts_with_all = ["no_cache_config", "keep_config_cache"], help_heading = PLAN)]
    pub cache_config: bool,
    /// Cache no configuration
    #[arg(long, conflicts_with = "keep_config_cache", help_heading = PLAN)]
    pub no_cache_config: bool,
    /// Keep Laravel's own cache, with the secrets on disk. A change then needs config:cache again
    #[arg(long, help_heading = PLAN)]
    pub keep_config_cache: bool,
    /// Do not stop queue workers after a change
    #[arg(long, help_heading = PLAN)]
    pub no_restart: bool,
}

#[derive(Debug, Args)]
pub struct Clean {
    /// The directory that you gave to `env setup`
    #[arg(value_name = "DIR")]
    pub directory: PathBuf,
    /// Show what would be removed, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Remove the lines although a Compose file, a job, a tool or the next deployment seems to need them
    #[arg(long)]
    pub force: bool,
    /// Remove the lines without asking
    #[arg(long, short)]
    pub yes: bool,
}
