//! Tells the service's manager when another start cannot help.

use std::error::Error;
use std::process::ExitCode;

use cfgstore_client::host::SERVICE_DIR;
use cfgstore_replica::BootstrapError::{AlreadyBootstrapped, NotAdded};
use cfgstore_replica::OpenError;
use cfgstore_server::StartError;

/// `RestartPreventExitStatus` of `cfgstored.service`.
const REJECTED: u8 = 78;

/// The cluster refuses this host's token or login.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Rejected(pub String);

pub(crate) fn is_unknown_member(error: &StartError) -> bool {
    matches!(
        error,
        StartError::Member(OpenError::Bootstrap(NotAdded { .. } | AlreadyBootstrapped { .. }))
    )
}

/// Returns the status after a failure. Outside the service it is always 1, on which scripts may rely.
pub fn exit_code(error: &(dyn Error + 'static)) -> ExitCode {
    let is_service = std::env::var_os("RUNTIME_DIRECTORY").is_some_and(|it| it == SERVICE_DIR);
    match is_service && (error.is::<Rejected>() || error.downcast_ref().is_some_and(is_unknown_member)) {
        true => REJECTED.into(),
        false => ExitCode::FAILURE,
    }
}
