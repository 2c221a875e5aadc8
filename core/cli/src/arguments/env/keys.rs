//! Arguments of the commands for encryption keys and their grants.

use std::path::PathBuf;

use cfgstore_client::environment::Name;
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum SecretsCommand {
    /// Let a host decrypt an environment's secrets, or a person reveal them
    ///
    /// Without an option, this host gets the grant. A host or a user may then also read the other variables.
    Grant(Grants),
    /// Take back what `env grant` or a token's --env gave
    ///
    /// If a host or a role loses the right to decrypt, the environment gets a new encryption key.
    Revoke(Grants),
    /// List who may decrypt or reveal an environment's secrets, or who has revealed them
    Access {
        /// The environment, such as shop/prod
        #[arg(required_unless_present = "reveals")]
        environment: Option<Name>,
        /// List the recorded reveals and exports instead, of all environments unless one is named
        #[arg(long)]
        reveals: bool,
        /// Only those of this user, which may be deleted
        #[arg(long, value_name = "USER", requires = "reveals")]
        person: Option<String>,
    },
    /// Encrypt future secrets with a new key, or replace the master key
    ///
    /// No value changes. The earlier keys still decrypt, so rollbacks keep working.
    Rotate {
        /// The environment, such as shop/prod
        #[arg(required_unless_present = "master")]
        environment: Option<Name>,
        /// Replace the master key and the keys of all environments, and first save the new recovery key in this new
        /// file. On a member, a backup follows. Repeat the command if it is interrupted
        #[arg(long, value_name = "FILE", conflicts_with_all = ["environment", "recovery_key_lost"])]
        master: Option<PathBuf>,
        /// Go on after a restore without the recovery key. You must then set each secret again
        #[arg(long)]
        recovery_key_lost: bool,
    },
    /// Save the key that opens the store's backups and secrets on another machine
    ///
    /// From then on, every backup is sealed with it. It covers all environments, also future ones, until
    /// `env rotate --master` replaces it.
    RecoveryKey {
        /// The file to create, or one that has the key already
        file: PathBuf,
    },
    /// Supply the recovery key after a restore without it
    Unlock {
        /// The file from `env recovery-key`
        file: PathBuf,
    },
}

#[derive(Debug, Args)]
pub struct Grants {
    /// The environment, such as shop/prod
    pub environment: Name,
    /// A host or member whose programs decrypt the secrets; each option can be repeated
    #[arg(long, value_name = "NAME")]
    pub host: Vec<String>,
    /// Like --host in a cluster without tokens: the user with which agents log in
    #[arg(long, value_name = "USER")]
    pub agent: Vec<String>,
    /// A role whose --local-access rules decrypt them, on members and on hosts with a grant
    #[arg(long)]
    pub role: Vec<String>,
    /// A user who may reveal them
    #[arg(long, value_name = "USER")]
    pub reveal: Vec<String>,
    /// A role whose users may reveal them, such as one from single sign-on
    #[arg(long, value_name = "ROLE")]
    pub reveal_role: Vec<String>,
}
