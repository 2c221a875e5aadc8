//! The labels by which the steps of a release choose hosts.

use crate::start_error::StartError;

/// Limits the labels of a host, and those that a member accepts in a report.
pub(crate) const MAX_LABELS: usize = 32;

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
