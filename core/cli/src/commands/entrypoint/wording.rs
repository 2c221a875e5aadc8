//! The sentences that a container's entrypoint writes to its log while it starts and watches the application.

use std::path::Path;
use std::time::Duration;
use std::{fmt, io};

use cfgstore_client::container::ENVIRONMENT_VARIABLE;
use cfgstore_client::environment::Name;
use cfgstore_client::join_token::VARIABLE as TOKEN_VARIABLE;
use cfgstore_client::{Error, Message, cause};
use cfgstore_link_values::container_variables::conflict_advice;
use cfgstore_links::TOOL_PREFIX;

use crate::failure::Failure;
use crate::{stderr, time};

/// A message that does not stop the container. A field called `names` is a list of variables that is ready to be
/// printed.
pub enum Notice<'a> {
    /// The container's own values differ from the stored ones.
    ShadowedByContainer { environment: &'a Name, names: String },
    /// The container's own values equal the stored ones.
    LeftoverInContainer { environment: &'a Name, names: String },
    /// PHP's configuration names variables that have changed since the container's start.
    OldPhpSettings { environment: &'a Name, names: &'a str },
    /// The cluster answers, but was restored without its recovery key.
    ClusterLacksKeys,
    /// Other hosts hold on to newer variables than the restored store has.
    WaitsForChoice { environment: &'a Name },
    /// The agent has no contact with the cluster, and serves its copy from the volume.
    StartsWithStoredCopy { revision: i64 },
    /// The container may decrypt the environment `name`, but names none.
    UnusedGrant { name: &'a str },
    /// The container starts from its exported copy.
    StartsWithOutageCopy { revision: i64, age_secs: u64 },
    /// The exported copy could not be written to the agent's directory.
    OutageCopyNotSaved { error: io::Error },
    /// The cluster gives the variables again.
    OutageCopyRemoved,
    /// Empty stored variables hide the values in a dotenv file.
    EmptyValueHidesDotenv { names: String, file: &'a Path },
    /// The rules of links withhold the environment `name` from the container.
    OptedOut { name: &'a str, because: &'a str },
    /// Another unix user runs the standalone store.
    StoreOfOtherUser { user: u32, volume: &'a Path },
    /// The agent could not lock a folder in the volume, and uses a temporary one.
    VolumeUnusable { volume: &'a Path, error: io::Error },
}

impl Notice<'_> {
    pub fn log(self) {
        stderr::say(&self.to_string());
    }
}

impl fmt::Display for Notice<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::ShadowedByContainer { environment, names } => write!(
                f,
                "warning: the container's own {names} differs from {environment}, so PHP's commands \
                 are refused, and requests get the stored value; {}",
                conflict_advice(names)
            ),
            Notice::LeftoverInContainer { environment, names } => write!(
                f,
                "warning: the container sets {names} itself, so its commands will be refused at its \
                 first start after a change in {environment}; remove each from the container's \
                 env_file, envFrom or image"
            ),
            Notice::OldPhpSettings { environment, names } => write!(
                f,
                "warning: PHP's ini files or pools have {names} from the container's start, which \
                 differs from {environment}; restart the container"
            ),
            Notice::ClusterLacksKeys => f.write_str(
                "warning: the cluster has no keys for the secrets; after a restore, run `cfgctl env \
                 unlock FILE` on a member",
            ),
            Notice::WaitsForChoice { environment } => write!(
                f,
                "waiting: the store has a backup's values of {environment}, and other hosts have newer ones"
            ),
            Notice::StartsWithStoredCopy { revision } => {
                write!(f, "warning: starting with a stored copy of revision {revision}")
            }
            Notice::UnusedGrant { name } => write!(
                f,
                "warning: {ENVIRONMENT_VARIABLE} is not set, so the command does not get the \
                 variables of {name}"
            ),
            Notice::StartsWithOutageCopy { revision, age_secs } => write!(
                f,
                "warning: starting with the exported copy of revision {}, which is {} old",
                revision,
                time::duration_text((*age_secs).max(1) * 1_000)
            ),
            Notice::OutageCopyNotSaved { error } => write!(
                f,
                "warning: after a restore, this container will not keep the values of the exported \
                 copy: {error}"
            ),
            Notice::OutageCopyRemoved => {
                f.write_str("the cluster has answered, so the exported copy is no longer used")
            }
            Notice::EmptyValueHidesDotenv { names, file } => write!(
                f,
                "the stored {names} is empty, and hides the value in {}; if that is the right one, \
                 store it with `cfgctl env set`",
                file.display()
            ),
            Notice::OptedOut { name, because } => write!(
                f,
                "the container does not get the variables of {name}, because {because} (see `cfgctl \
                 env explain`)"
            ),
            Notice::StoreOfOtherUser { user, volume } => write!(
                f,
                "another container runs this store as user {user}; run both as the same user, or \
                 give the volume to that one with `chown {user} {}`",
                volume.display()
            ),
            Notice::VolumeUnusable { volume, error } => write!(
                f,
                "warning: no copy is kept for an outage in {}: {error}",
                volume.display()
            ),
        }
    }
}

/// Why an outage copy is not for this container.
pub enum OutageCopyError {
    NoTokenOrEnvironment,
    OtherCluster,
}

impl fmt::Display for OutageCopyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OutageCopyError::NoTokenOrEnvironment => {
                f.write_str("it needs a join token and the name of an environment")
            }
            OutageCopyError::OtherCluster => {
                f.write_str("it is from another cluster than the token, or from before a rotation of its CA")
            }
        }
    }
}

/// Why the container does not start.
pub enum StartError<'a> {
    /// The setting for the environment has a `problem`, such as "is empty".
    InvalidSetting {
        problem: &'a str,
        options: &'a [&'a str],
    },
    /// The container's APP_ENV conflicts with that of the environment `name`.
    AppEnvConflict {
        name: &'a str,
        because: &'a str,
    },
    /// The store has not answered. `other_user_hint` and `has_other_copy` are those of the `ContainerStore`.
    Timeout {
        timeout: Duration,
        other_user_hint: Option<&'a str>,
        has_other_copy: bool,
    },
    /// The variables cannot be read. The error's usual hint, to grant access to this host, is replaced, because the
    /// container is gone after its failed start.
    ReadFailed {
        error: Error,
        other_user_hint: Option<&'a str>,
        is_standalone: bool,
    },
    /// Nobody has chosen between a restored backup's variables and the newer ones of other hosts.
    HeldElsewhere {
        environment: &'a Name,
    },
    GroupWithoutCluster,
    TokenAndEndpoints,
    NotHostToken,
    /// The container has no token, although agents have used its volume.
    TokenMissing,
}

impl From<StartError<'_>> for Failure {
    fn from(error: StartError<'_>) -> Failure {
        match error {
            StartError::InvalidSetting { problem, options } => {
                let hint = format!(
                    "set it to a name such as shop/prod, which these may follow: {} {TOOL_PREFIX}NAME",
                    options.join(" ")
                );
                Failure::invalid(cause!("{ENVIRONMENT_VARIABLE} {problem}").hint(hint))
            }
            StartError::HeldElsewhere { environment } => {
                let message = cause!(
                    "the container does not start, because the store has a backup's values of {environment}, and other hosts have newer ones"
                );
                Failure::invalid(message.hint(format!(
                    "`cfgctl env status {environment}` names those hosts, and the commands that choose the values"
                )))
            }
            StartError::AppEnvConflict { name, because } => {
                let message =
                    cause!("the container's commands would get no variables from {name}, because {because}");
                Failure::invalid(
                    message.hint("give both the same APP_ENV, or remove it from the image and the container"),
                )
            }
            StartError::Timeout {
                timeout,
                other_user_hint,
                has_other_copy,
            } => {
                let hint = match other_user_hint {
                    Some(hint) => hint,
                    None if has_other_copy => {
                        "the volume has only the copy of another token or user id; start with those until \
                         the cluster returns"
                    }
                    None => {
                        "see the messages above; to start during an outage, keep /var/lib/cfgstore on a \
                         volume, or set CFGSTORE_OUTAGE_COPY"
                    }
                };
                Failure::unreachable(
                    cause!(
                        "the store has not answered within {timeout:?}, and this container has no copy of it"
                    )
                    .hint(hint),
                )
            }
            StartError::ReadFailed {
                error,
                other_user_hint,
                is_standalone,
            } => {
                let hint = match other_user_hint {
                    Some(hint) => hint.to_owned(),
                    None if is_standalone => format!(
                        "set {TOKEN_VARIABLE}, or import the environment in a container that names none"
                    ),
                    None => "compare the name with `cfgctl env list`, and use a token that was created with \
                        --env for it"
                        .to_owned(),
                };
                Error::new(error.kind, Message::new(error.exact().cause).hint(hint)).into()
            }
            StartError::GroupWithoutCluster => Failure::invalid(
                cause!("--group needs a cluster")
                    .hint("give a standalone store's volume to the user that may use it"),
            ),
            StartError::TokenAndEndpoints => {
                invalid_token("and endpoints are both set", "remove one of them")
            }
            StartError::NotHostToken => invalid_token(
                "is not a token for hosts",
                "get one with `cfgctl token create host`",
            ),
            StartError::TokenMissing => {
                let message = cause!(
                    "{TOKEN_VARIABLE} is not set, but containers with this volume have used a cluster"
                );
                Failure::invalid(message.hint(missing_token_hint()))
            }
        }
    }
}

fn invalid_token(problem: &str, hint: &str) -> Failure {
    Failure::invalid(cause!("{TOKEN_VARIABLE} {problem}").hint(hint))
}

/// How to say whether the container is meant to use a cluster.
pub fn missing_token_hint() -> String {
    format!("set {TOKEN_VARIABLE}, or CFGSTORE_REQUIRE_ENDPOINTS=0 for a standalone store")
}
