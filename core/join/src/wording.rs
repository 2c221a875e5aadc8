//! The messages of a failed join.

use std::io;
use std::net::SocketAddr;

use cfgstore_client::{Error, ErrorKind, cause};

use crate::invalid;

/// A failed step of joining a cluster.
pub(crate) enum EnrollError<'a> {
    ClockSkew {
        secs: u64,
    },
    /// The server has no CA that the token names.
    OtherCluster {
        endpoint: &'a str,
    },
    CannotListen {
        socket: SocketAddr,
        error: io::Error,
    },
}

impl From<EnrollError<'_>> for Error {
    fn from(error: EnrollError<'_>) -> Error {
        match error {
            EnrollError::ClockSkew { secs } => {
                let message = cause!("the clocks of this host and the cluster differ by {secs} seconds")
                    .hint("correct the wrong one, for example with `timedatectl set-ntp true`");
                Error::new(ErrorKind::Unavailable, message)
            }
            EnrollError::OtherCluster { endpoint } => {
                let message = cause!(
                    "the server at {endpoint} does not match the token, which may be for another cluster"
                )
                .hint("get one from `cfgctl token create` on a member");
                Error::new(ErrorKind::Tls, message)
            }
            EnrollError::CannotListen { socket, error } => invalid(
                cause!("cannot listen on {socket}: {error}")
                    .hint("free that port, or choose others with --port and --peer-port"),
            ),
        }
    }
}
