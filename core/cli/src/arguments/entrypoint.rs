//! The arguments of `cfgctl entrypoint`.

use std::ffi::OsString;

use clap::Args;

#[derive(Debug, Args)]
pub struct Entrypoint {
    /// Give this environment to the command and to all PHP scripts, such as shop/prod
    ///
    /// If the container sets a stored variable to another value, its commands are refused. CFGSTORE_OWN_VARIABLES lists
    /// the names whose values the container keeps, for all its processes.
    ///
    /// The words cache-config, keep-config-cache, no-restart and no-children may follow the name [env: CFGSTORE_ENVIRONMENT]
    #[arg(
        long = "env",
        env = "CFGSTORE_ENVIRONMENT",
        hide_env = true,
        value_name = "NAME"
    )]
    pub environment: Option<String>,
    /// Admit only this group, besides root and the entrypoint's own user
    ///
    /// By default, an entrypoint that runs as root admits all users of its container, and any other admits nobody else.
    #[arg(long, value_name = "GROUP")]
    pub group: Option<String>,
    /// How long to wait for the cluster if there is no usable copy [env: CFGSTORE_START_TIMEOUT]
    #[arg(long, env = "CFGSTORE_START_TIMEOUT", hide_env = true, default_value = "20s")]
    #[arg(value_parser = super::positive_seconds, value_name = "DURATION")]
    pub start_timeout: f64,
    /// Start from this file of `cfgctl env export --outage-copy` if the cluster does not answer [env: CFGSTORE_OUTAGE_COPY]
    #[arg(long, env = "CFGSTORE_OUTAGE_COPY", hide_env = true, value_name = "FILE")]
    pub outage_copy: Option<OsString>,
    /// The application and its arguments
    #[arg(required = true, trailing_var_arg = true)]
    pub command: Vec<OsString>,
}
