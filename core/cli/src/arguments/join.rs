//! Arguments of `cfgctl join`, `cfgctl token` and `cfgctl context`.

use cfgstore_client::Secret;
use cfgstore_join::Address;
use clap::{Args, Subcommand};

use crate::time::max_age;

/// The name and address of this host in its cluster.
#[derive(Debug, Args)]
pub struct Placement {
    /// Name of this host in the cluster [default: its host name]
    #[arg(long)]
    pub name: Option<String>,
    /// IP address or DNS name at which other hosts reach this member
    #[arg(long, value_name = "HOST")]
    pub address: Option<String>,
    /// A member's port for clients [default: 2379]
    #[arg(long)]
    pub port: Option<u16>,
    /// A member's port for other members [default: 2380]
    #[arg(long, value_name = "PORT")]
    pub peer_port: Option<u16>,
}

impl Placement {
    /// Returns `None` if no option describes a member. Without --address, the host is empty.
    pub fn member_address(&self) -> Option<Address> {
        self.address_with(&Address::default())
    }

    /// Like [`Placement::member_address`], with other default ports.
    pub fn address_with(&self, usual: &Address) -> Option<Address> {
        if self.address.is_none() && self.port.is_none() && self.peer_port.is_none() {
            return None;
        }

        let host = self.address.as_deref().unwrap_or_default();
        Some(Address {
            host: host.trim_matches(['[', ']']).to_owned(),
            client_port: self.port.unwrap_or(usual.client_port),
            peer_port: self.peer_port.unwrap_or(usual.peer_port),
        })
    }
}

#[derive(Debug, Args)]
pub struct Join {
    /// @FILE, or the token itself, which sudo would log [default: ask for it, or read standard input]
    #[arg(env = "CFGSTORE_JOIN_TOKEN", hide_env_values = true, value_parser = super::security::secret)]
    pub token: Option<Secret>,
    #[command(flatten)]
    pub placement: Placement,
    /// Join even if this host has its own keys, schemas or users, or belongs to another cluster
    ///
    /// The old data is moved to set-aside/ in the data directory.
    #[arg(long)]
    pub set_aside: bool,
    /// If the cluster knows this host, take only the cluster's addresses, and keep the role and rights
    #[arg(long, conflicts_with_all = ["address", "port", "peer_port"])]
    pub keep_rights: bool,
}

#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// Create a token for `cfgctl join` or `cfgctl login`
    Create(CreateToken),
    /// List the tokens, without their secrets
    List,
    /// Let a token last longer, and with it the logins of a reusable one. The token's text stays the same
    Extend {
        /// The id from `token list`, or the whole token
        #[arg(value_parser = super::security::secret)]
        id: Secret,
        /// How long the token is valid from now, such as 365d. A token that ends later is not shortened
        #[arg(long, value_parser = super::whole_seconds, value_name = "DURATION")]
        ttl: u64,
    },
    /// Revoke a token, and end its logins. Hosts and members that joined with it stay in the cluster
    Revoke {
        /// The id from `token list`, or the whole token
        #[arg(value_parser = super::security::secret)]
        id: Secret,
    },
}

#[derive(Debug, Args)]
pub struct CreateToken {
    /// A member holds the data, a host runs applications, and a user is a person or a CI job
    #[arg(value_parser = ["member", "host", "user"], default_value = "host")]
    pub kind: String,
    /// The user, which is created if it does not exist. An existing user keeps its roles
    #[arg(required_if_eq("kind", "user"))]
    pub name: Option<String>,
    /// Allow reading and writing the keys with this prefix; can be repeated [default for a host: all keys]
    ///
    /// A prefix that ends in a letter or digit means that key and the folder below it.
    #[arg(long = "prefix", value_name = "PREFIX")]
    pub prefixes: Vec<String>,
    /// Let a host or member decrypt this environment's secrets, or a user set them; can be repeated
    ///
    /// A user may read and write the environment's prefix. A host gets that prefix and the Composer package's state,
    /// beside each --prefix. With --role, it gives a host only the secrets.
    #[arg(long = "env", value_name = "ENVIRONMENT")]
    pub environments: Vec<String>,
    /// Let a host change the variables among its keys, as `env import` and `env set` do
    ///
    /// Without it, a host only reads variables, also in environments that are created later.
    #[arg(long)]
    pub write_variables: bool,
    /// The default for a host
    #[arg(long, hide = true, conflicts_with = "write_variables")]
    pub read_only_variables: bool,
    /// Grant this role; can be repeated
    #[arg(long = "role", value_name = "ROLE")]
    pub roles: Vec<String>,
    /// How long the token is valid, such as 600 (seconds), 12h or 365d
    #[arg(long, default_value = "1h", value_parser = super::whole_seconds, value_name = "DURATION")]
    pub ttl: u64,
    /// How many times the token can be used
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..), value_name = "COUNT")]
    pub uses: u32,
    /// Allow any number of uses, for containers, autoscaling and CI
    ///
    /// When the token expires, its logins end, but hosts that joined with it stay in the cluster.
    #[arg(long, conflicts_with = "uses", requires = "ttl")]
    pub reusable: bool,
    /// Remove a host that joined through $CFGSTORE_JOIN_TOKEN after it has been offline this long; at least 1m.
    /// Beyond 500 stopped containers of `cfgctl entrypoint`, the oldest may be removed sooner
    #[arg(long, default_value = "1d", value_parser = max_age, value_name = "DURATION")]
    pub forget_after: u64,
}

#[derive(Debug, Subcommand)]
pub enum ContextCommand {
    /// List the contexts
    List,
    /// Set the current context; `local` is this host's own store
    Use {
        /// The context
        #[arg(value_name = "CONTEXT")]
        name: String,
    },
    /// Delete a context and its private key
    Remove {
        /// The context
        #[arg(value_name = "CONTEXT")]
        name: String,
    },
}
