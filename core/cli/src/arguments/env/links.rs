//! Arguments of the commands that give environments to this host's PHP applications.

use std::path::PathBuf;

use cfgstore_client::environment::Name;
use cfgstore_links::{site_users, tools};
use clap::{Args, Subcommand};

use crate::arguments::positive_seconds;
use crate::arguments::wait::lost_after;

#[derive(Debug, Subcommand)]
pub enum LinksCommand {
    /// Give an environment to the PHP application in a directory
    ///
    /// Its web requests, commands, cron jobs and workers then get the variables, and its tests do not. The command
    /// first checks that PHP can read them. It needs root to write /etc/cfgstore/links, unless $CFGSTORE_LINKS names
    /// another file for cfgctl and PHP.
    Link(NewLink),
    /// Let an application use its own .env files again
    ///
    /// It first checks that those files have the present values, which --restore-files writes into them.
    Unlink {
        /// The application's directory
        #[arg(value_name = "DIR")]
        directory: PathBuf,
        /// Unlink even if that changes variables, or Laravel has an outdated cache
        #[arg(long)]
        force: bool,
        /// First write the present values into the application's dotenv files, in place of any older lines
        #[arg(long)]
        restore_files: bool,
    },
    /// List this host's links, the running commands that do not follow changes, and the outdated ones
    Links,
    /// Give a web server's user ordinary keys and its sites' variables
    ///
    /// The packages do this for www-data, apache and nginx at their first installation. The user gets the variables of
    /// the links that name it or nobody, and every other key that is no variable, except in environments whose links
    /// name only others. It changes no variable, and administers nothing.
    ///
    /// If the user is in the group cfgstore, the command first checks that it works without the group. It then removes
    /// it, and replaces its workers of php-fpm, nginx and Apache, each after its running request. It needs root to write
    /// /etc/cfgstore/web-users, and is safe to repeat.
    Admit {
        /// The unix user, such as www-data
        #[arg(value_parser = site_users::check_name)]
        user: String,
    },
}

#[derive(Debug, Clone, Args)]
pub struct NewLink {
    /// The environment, such as shop/prod
    pub environment: Name,
    /// The application's directories. A symbolic link named current stands for all releases, and a quoted * for any
    /// folder, as in '/srv/shop/builds/*'
    #[arg(value_name = "DIR", required = true)]
    pub directories: Vec<PathBuf>,
    /// Let this unix user read the environment with its secrets, and use the rest of its prefix, but no other key. Name
    /// the users of the site's pool, cron jobs and deployments. It may be repeated. Linking to the same environment again
    /// keeps the users
    #[arg(long = "unix-user", value_name = "USER", value_parser = site_users::check_name)]
    pub users: Vec<String>,
    /// Like --unix-user, for a user that may also change the variables, as a deployment that imports does
    #[arg(long = "unix-writer", value_name = "USER", value_parser = site_users::check_name)]
    pub writers: Vec<String>,
    /// Remove a user from the link. It may be repeated
    #[arg(long = "no-unix-user", value_name = "USER")]
    pub removed_users: Vec<String>,
    /// Also give the variables to this program, such as wp, drush, phinx or doctrine-migrations, wherever it is
    /// installed. It may be repeated. Linking to the same environment again keeps the tools
    #[arg(long = "tool", value_name = "NAME", value_parser = tools::check_name)]
    pub tools: Vec<String>,
    /// Remove a tool from the link. It may be repeated
    #[arg(long = "no-tool", value_name = "NAME")]
    pub removed_tools: Vec<String>,
    /// Check only this pool of php-fpm, because the others serve other sites. Give its name, or the socket or address on
    /// which it listens. It may be repeated, and the link records it
    #[arg(long = "pool", value_name = "NAME")]
    pub pools: Vec<String>,
    /// Give Laravel the speed of config:cache, with live values. After each change, the web server runs that command
    /// in the background, and keeps the result in memory. Linking to the same environment again keeps this option
    #[arg(long, conflicts_with_all = ["no_cache_config", "keep_config_cache"])]
    pub cache_config: bool,
    /// Remove --cache-config from the link
    #[arg(long)]
    pub no_cache_config: bool,
    /// Let Laravel's config:cache write the values, with the secrets, to disk. A change then needs that command again
    #[arg(long)]
    pub keep_config_cache: bool,
    /// Do not stop queue workers after a change
    #[arg(long)]
    pub no_restart: bool,
    /// Do not pass the variables to programs that PHP starts with exec() and the like
    #[arg(long)]
    pub no_children: bool,
    /// Do not ask before the link takes keys from a web server's user, because it names only other users
    ///
    /// It also lets the site share a database or Redis with another environment of its application.
    #[arg(long, short)]
    pub yes: bool,
    /// Link without any check and without a store, as in a Dockerfile
    #[arg(long, conflicts_with = "pools")]
    pub force: bool,
}

#[derive(Debug, Args)]
pub struct Explain {
    /// The directory or the script whose web requests to explain. Default: the working directory. Omit it before a command
    #[arg(value_name = "DIR")]
    pub path: Option<PathBuf>,
    /// List the sources of this variable, in the order in which they count
    #[arg(conflicts_with = "command")]
    pub name: Option<String>,
    /// The pool of php-fpm that serves the site, if several run
    #[arg(long, value_name = "NAME", conflicts_with = "command")]
    pub pool: Option<String>,
    /// The APP_ENV that the web server passes with each request, which cfgctl cannot see
    #[arg(long, value_name = "VALUE", conflicts_with = "command")]
    pub app_env: Option<String>,
    /// A command to explain in place of web requests. It is not run
    #[arg(last = true)]
    pub command: Vec<String>,
}

#[derive(Debug, Args)]
pub struct Status {
    /// The environment, such as shop/prod
    pub environment: Name,
    /// Wait until nothing that is known has old values, so that you can drop an old password
    #[arg(long)]
    pub wait: bool,
    /// Timeout for --wait, such as 30 (seconds) or 10m
    #[arg(long, requires = "wait", default_value = "2m", value_parser = positive_seconds, value_name = "DURATION")]
    pub wait_timeout: f64,
    /// Do not count a host that has been silent for this long, from 10s to 1h. Its sites may still use old values
    #[arg(long, value_parser = lost_after, value_name = "DURATION")]
    pub lost_after: Option<u64>,
}

#[derive(Debug, Args)]
#[command(group(clap::ArgGroup::new("subject").required(true)))]
pub struct Forget {
    /// The environment, such as shop/prod
    pub environment: Name,
    /// Forget the last `env export --outage-copy`, because nothing starts from it any more
    #[arg(long, group = "subject")]
    pub outage_copy: bool,
    /// Forget a host or container that has stopped. It counts again once it reports
    #[arg(long, group = "subject", value_name = "NAME")]
    pub host: Option<String>,
    /// Forget the queue workers that are now missing on this host. A worker that leaves later counts again
    #[arg(long, group = "subject", value_name = "HOST")]
    pub workers_on: Option<String>,
}
