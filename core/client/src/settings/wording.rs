//! The reasons why a client refuses the store that its settings lead to, and their messages.

use std::path::Path;

use crate::error::Error;

/// The settings would lead to a private store, or to another cluster than the intended one.
pub(super) enum SelectionError<'a> {
    EndpointsRequired,
    BypassesContainerStore {
        dir: &'a Path,
    },
    OnlyCfgctlObeys {
        variable: &'static str,
    },
    EmptyJoinToken,
    ServerInOtherCluster {
        endpoints: &'a [String],
        data_dir: &'a Path,
    },
    ServerHasPrivateStore {
        data_dir: &'a Path,
    },
}

impl From<SelectionError<'_>> for Error {
    fn from(error: SelectionError<'_>) -> Error {
        match error {
            SelectionError::EndpointsRequired => Error::invalid(
                cause!("this application needs the shared store (require_endpoints is on), but no endpoints \
                        are set").hint("name the members or an agent's socket in cfgstore.endpoints of \
                                        php.ini, in /etc/cfgstore/client.conf, or in the program's own \
                                        settings, or join a cluster with CFGSTORE_JOIN_TOKEN or `cfgctl \
                                        join`"),
            ),
            SelectionError::BypassesContainerStore { dir } => {
                let message = cause!(
                    "this program has its own data directory {}, so it would not use the \
                     container's store",
                    dir.display()
                );
                Error::invalid(message.hint(
                    "remove that setting, such as cfgstore.data_dir, or give the container the same \
                     CFGSTORE_DATA_DIR; for a private store, set CFGSTORE_REQUIRE_ENDPOINTS=0",
                ))
            }
            SelectionError::OnlyCfgctlObeys { variable } => Error::invalid(
                cause!("{variable} chooses a store only for cfgctl, and this program would use the host's private store")
                    .hint(
                        "give the program the store's address (cfgstore.endpoints in php.ini, endpoints in \
                         /etc/cfgstore/client.conf, or in its code) or a CFGSTORE_JOIN_TOKEN, or name a data directory \
                         for a store of its own (CFGSTORE_DATA_DIR or cfgstore.data_dir)",
                    ),
            ),
            SelectionError::EmptyJoinToken => {
                Error::invalid(cause!("CFGSTORE_JOIN_TOKEN is empty").hint("set it to a token, or remove it"))
            }
            SelectionError::ServerInOtherCluster { endpoints, data_dir } => Error::invalid(
                cause!(
                    "CFGSTORE_JOIN_TOKEN is for the cluster at {}, but the server in {} belongs to \
                     another cluster",
                    endpoints.join(", "),
                    data_dir.display()
                )
                .hint("correct or remove the token, or run `cfgctl leave --force` and `cfgctl join`"),
            ),
            SelectionError::ServerHasPrivateStore { data_dir } => Error::invalid(
                cause!(
                    "CFGSTORE_JOIN_TOKEN is set, but the server in {} was started without it and \
                     has a private store",
                    data_dir.display()
                )
                .hint("run `cfgctl join`"),
            ),
        }
    }
}
