//! Checks a host's labels, such as `ring=0`. A gradual release can choose by them which hosts get new values first.

use crate::start_error::StartError;

/// The most labels that a host may have. A member accepts no more in a host's report either.
pub const MAX_LABELS: usize = 32;

pub(super) fn validate(labels: &[String]) -> Result<(), StartError> {
    let refuse = |reason: String| StartError::config("--label", reason);
    if labels.len() > MAX_LABELS {
        let count = labels.len();
        return Err(refuse(format!(
            "names {count} labels, but a host has at most {MAX_LABELS}"
        )));
    }
    for label in labels {
        cfgstore_releases::parse_label(label).map_err(|error| refuse(error.to_string()))?;
    }
    Ok(())
}
