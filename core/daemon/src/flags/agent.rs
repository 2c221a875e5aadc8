//! The flags with which an agent identifies itself to the members.

use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_client::{Credentials, Secret, TlsOptions};
use cfgstore_common::duration;
use cfgstore_server_base::start_error::StartError;
use clap::Args;

#[derive(Debug, Default, PartialEq, Args)]
pub(super) struct AgentFlags {
    /// Certificate authorities that sign the members' certificates [default: those of the system]
    #[arg(long, value_name = "FILE", help_heading = "Agent")]
    cacert: Option<PathBuf>,
    /// The agent's client certificate. Without --user, its common name is the agent's user
    #[arg(long, value_name = "FILE", help_heading = "Agent")]
    cert: Option<PathBuf>,
    /// The private key of --cert
    #[arg(long, value_name = "FILE", help_heading = "Agent")]
    key: Option<PathBuf>,
    /// The name that the members' certificates must have [default: the host of each endpoint]
    #[arg(long, value_name = "NAME", help_heading = "Agent")]
    server_name: Option<String>,
    /// Accept any certificate from the members, including that of an attacker
    #[arg(long, help_heading = "Agent")]
    insecure_skip_tls_verify: bool,
    /// The user that the agent logs in as
    #[arg(long, value_name = "NAME", help_heading = "Agent")]
    user: Option<String>,
    /// File with the password of --user, which is read at each login. With -, the agent reads the password
    /// from standard input, and exits when the members refuse it
    #[arg(long, value_name = "FILE", help_heading = "Agent")]
    password_file: Option<PathBuf>,
    /// Exit after this time without a call, if no member was ever reached and there is no cached copy to serve. Also
    /// exit when the password no longer works. Clients set this for the agents that they start
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, help_heading = "Agent")]
    pub give_up_after: Option<Duration>,
}

impl AgentFlags {
    pub fn tls(&self) -> TlsOptions {
        TlsOptions {
            ca_file: self.cacert.clone(),
            cert_file: self.cert.clone(),
            key_file: self.key.clone(),
            server_name: self.server_name.clone(),
            skip_verify: self.insecure_skip_tls_verify,
        }
    }

    pub fn credentials(&self) -> Result<Option<Credentials>, StartError> {
        let refuse = |reason| StartError::config("--password-file", reason);
        let (password, file) = match &self.password_file {
            Some(file) if file == Path::new("-") => {
                let password =
                    Secret::read_line(std::io::stdin()).map_err(|error| refuse(error.to_string()))?;
                (Some(password), None)
            }
            file => (None, file.clone()),
        };
        let credentials = Credentials::from_parts(self.user.clone(), password, file)
            .map_err(|error| refuse(error.message))?;
        if let Some(credentials) = &credentials {
            credentials
                .password
                .read()
                .map_err(|error| refuse(error.message))?;
        }
        Ok(credentials)
    }

    /// Fails if a member was given one of these flags, which it would otherwise silently ignore.
    pub fn check_unused(&self) -> Result<(), StartError> {
        if *self == AgentFlags::default() {
            return Ok(());
        }
        Err(StartError::config(
            "--endpoints",
            "is required with --cacert, --cert, --key, --server-name, --user, --password-file and \
                     --give-up-after; a member uses --cert-file, --key-file and --trusted-ca-file",
        ))
    }
}
