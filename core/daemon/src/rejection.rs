//! Chooses the exit status after a failure, so that systemd does not restart a server that its cluster has rejected.

use std::error::Error;
use std::process::ExitCode;

use cfgstore_client::host::SERVICE_DIR;
use cfgstore_replica::BootstrapError::{AlreadyBootstrapped, NotAdded};
use cfgstore_replica::OpenError;
use cfgstore_server_base::start_error::StartError;

/// This status is the `RestartPreventExitStatus` of `cfgstored.service`.
const EXIT_CODE_REJECTED: u8 = 78;

/// The error with which the server exits when its cluster refuses this host's token or login.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Rejected(pub String);

/// Returns whether a member cannot start because its cluster does not count it as one.
pub(crate) fn is_unknown_member(error: &StartError) -> bool {
    matches!(
        error,
        StartError::Member(OpenError::Bootstrap(NotAdded { .. } | AlreadyBootstrapped { .. }))
    )
}

/// Returns the status after a failure. Outside the service it is always 1, on which scripts may rely.
pub fn exit_code(error: &(dyn Error + 'static)) -> ExitCode {
    let is_service = std::env::var_os("RUNTIME_DIRECTORY").is_some_and(|directory| directory == SERVICE_DIR);
    let is_rejected = error.is::<Rejected>() || error.downcast_ref().is_some_and(is_unknown_member);
    if is_service && is_rejected {
        EXIT_CODE_REJECTED.into()
    } else {
        ExitCode::FAILURE
    }
}
