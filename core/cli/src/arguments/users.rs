//! Arguments of `auth`, `user`, `invite` and `role`.

use cfgstore_client::{Access, Secret};
use clap::{Args, Subcommand};

use super::security::secret;

fn access(text: &str) -> Result<Access, String> {
    match text {
        "read" => Ok(Access::Read),
        "write" => Ok(Access::Write),
        "readwrite" => Ok(Access::ReadWrite),
        _ => Err("expected read, write or readwrite".to_owned()),
    }
}

#[derive(Debug, Subcommand)]
pub enum AuthCommand {
    /// Create the user root and enable authentication, which unlocks a cluster started with --secure
    ///
    /// Run it on a member's host, where cfgctl uses the socket. The user root has no password, so only a client
    /// certificate can identify it. The command is safe to repeat, and keeps a user root that exists.
    Init {
        /// Give a new user root a password, from the terminal or from the first line of standard input
        #[arg(long)]
        with_password: bool,
    },
    /// Enable authentication; the user root must exist, and is granted the role root
    ///
    /// Run it while all members are up. Open watches end, so that clients with credentials log in and resume.
    Enable,
    /// Disable authentication; users and roles are kept
    Disable,
    /// Print whether authentication is enabled
    Status,
}

#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// Add a user, with a password from the terminal or from the first line of standard input
    Add {
        /// The user
        #[arg(value_parser = secret, value_name = "NAME[:PASSWORD]")]
        user: Secret,
        /// Add a user who can log in only with a client certificate
        #[arg(long)]
        no_password: bool,
        /// The new user's password; other users of this host can see command lines
        #[arg(long, value_parser = secret, allow_hyphen_values = true, conflicts_with = "no_password")]
        #[arg(value_name = "PASSWORD")]
        new_user_password: Option<Secret>,
    },
    /// Delete a user
    Delete {
        /// The user
        user: String,
    },
    /// Print the roles of a user
    Get {
        /// The user
        user: String,
    },
    /// Print the names of all users
    List,
    /// Set a user's password from the terminal or from the first line of standard input
    Passwd {
        /// The user
        user: String,
    },
    /// Change the password with which you log in; this needs no root role
    ///
    /// Log in with --user. The new password comes from the terminal or from the first line of standard input.
    ChangePassword,
    /// Grant a role to a user
    GrantRole {
        /// The user
        user: String,
        /// The role
        role: String,
    },
    /// Revoke a role from a user
    RevokeRole {
        /// The user
        user: String,
        /// The role
        role: String,
    },
}

#[derive(Debug, Subcommand)]
pub enum InviteCommand {
    /// Print a link with which a colleague chooses a password and enters the console
    ///
    /// The link works once, and replaces an earlier one for that name. A viewer reads, an editor also changes and
    /// proposes, and an approver also approves. None of them can reveal secrets.
    Create {
        /// The name of the new user
        name: String,
        /// An application such as shop, or one environment such as shop/prod
        scope: String,
        /// viewer, editor or approver
        #[arg(long, default_value = "viewer")]
        role: String,
        /// How long the link is valid; at most 30d
        #[arg(long, default_value = "7d", value_parser = super::whole_seconds, value_name = "DURATION")]
        ttl: u64,
        /// The address of the team's console, if the member does not know it
        #[arg(long)]
        url: Option<String>,
    },
    /// Print the invitations and their states
    List,
    /// Revoke an invitation that has not been used
    Revoke {
        /// The name of the invited user
        name: String,
    },
}

#[derive(Debug, Subcommand)]
pub enum RoleCommand {
    /// Add a role without permissions
    Add {
        /// The role
        role: String,
    },
    /// Delete a role and revoke it from its users
    Delete {
        /// The role
        role: String,
    },
    /// Print the permissions of a role
    Get {
        /// The role
        role: String,
    },
    /// Print the names of all roles
    List,
    /// Grant a role access to a key or a range of keys
    GrantPermission {
        /// The role
        role: String,
        /// read, write or readwrite
        #[arg(value_parser = access)]
        access: Access,
        #[command(flatten)]
        keys: PermissionKeys,
    },
    /// Revoke a permission from a role; the range must be the one that was granted
    RevokePermission {
        /// The role
        role: String,
        #[command(flatten)]
        keys: PermissionKeys,
    },
}

#[derive(Debug, Args)]
pub struct PermissionKeys {
    /// The key, or the start of the range
    pub key: String,
    /// The first key after the range
    #[arg(conflicts_with_all = ["prefix", "from_key"])]
    pub end: Option<String>,
    /// Take KEY as a prefix, which may be empty; one that ends in a letter or digit means that key and the folder below it
    #[arg(long, conflicts_with = "from_key")]
    pub prefix: bool,
    /// Select KEY and all keys that sort after it
    #[arg(long)]
    pub from_key: bool,
}
