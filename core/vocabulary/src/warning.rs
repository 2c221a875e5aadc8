//! The warnings that a server adds to etcd's status, and the findings that they stand for.

use cfgstore_proto::ErrorCode;
use tonic::codegen::http::{HeaderMap, HeaderName, HeaderValue};

use crate::finding::Finding;
use crate::release_0_6;
use crate::remedies::{INIT_AUTH, RENEW};
use crate::terms::{Level, Topic};

/// A warning in a server's status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Warning {
    /// The cause, if it has a code.
    pub code: Option<ErrorCode>,
    /// One line of ASCII.
    pub message: String,
    /// What programs need beside the code. [`ErrorCode::MemberStalled`] has the code of its finding, and
    /// [`ErrorCode::SecretsLocked`] the names of the environments.
    pub details: Vec<String>,
}

impl Warning {
    /// The field `errors` of etcd's message is not used, because tools take a member with errors for unhealthy.
    const METADATA: &str = "cfgstore-warning";

    /// Returns a warning with a code.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Warning {
        Warning {
            code: Some(code),
            message: message.into(),
            details: Vec::new(),
        }
    }

    /// Sets [`Warning::details`], none of which may contain a space.
    pub fn with_details(self, details: Vec<String>) -> Warning {
        Warning { details, ..self }
    }

    /// The key has the warning's index, because a member and an agent add to the same list.
    fn field_key(field: &str, index: usize) -> HeaderName {
        HeaderName::try_from(format!("cfgstore-warning-{field}-{index}")).expect("the name is valid")
    }

    /// Adds the warning to a response's metadata.
    pub fn append_to(self, metadata: &mut HeaderMap) {
        let Ok(message) = HeaderValue::try_from(self.message) else {
            return;
        };
        let index = metadata.get_all(Self::METADATA).iter().count();
        if let Some(code) = self.code {
            metadata.insert(
                Self::field_key("code", index),
                HeaderValue::from_static(code.name()),
            );
        }
        if !self.details.is_empty()
            && let Ok(details) = HeaderValue::try_from(self.details.join(" "))
        {
            metadata.insert(Self::field_key("details", index), details);
        }
        metadata.append(Self::METADATA, message);
    }

    /// Returns the warnings in a response's metadata.
    pub fn read_all(metadata: &HeaderMap) -> Vec<Warning> {
        let read = |(index, message): (usize, &HeaderValue)| {
            let message = message.to_str().ok()?.to_owned();
            let sent = |field| metadata.get(Self::field_key(field, index))?.to_str().ok();
            // A member of 0.6.0 sends the code of a backup's problem as its `kind`.
            let code = sent("code").or_else(|| sent("kind")).map(ErrorCode::from_name);
            let details = match sent("details") {
                Some(details) => details.split(' ').map(str::to_owned).collect(),
                None => release_0_6::details_of_warning(code, &message),
            };
            Some(Warning {
                code,
                message,
                details,
            })
        };
        let messages = metadata.get_all(Self::METADATA);
        messages.iter().enumerate().filter_map(read).collect()
    }

    /// Returns the finding, with the level and the remedy that the warning's code calls for.
    pub fn into_finding(self) -> Finding {
        use Level::{Problem, Warning};
        let (topic, level, remedy) = match self.code {
            Some(ErrorCode::MemberStalled) => return Finding::of_stall(&self.details.concat(), self.message),
            Some(ErrorCode::CertificateExpired) => (Topic::Certificate, Problem, RENEW),
            Some(ErrorCode::CertificateExpiring) => (Topic::Certificate, Warning, RENEW),
            Some(ErrorCode::AuthDisabled) => (Topic::Member, Problem, INIT_AUTH),
            Some(ErrorCode::SecretsLocked) => {
                (Topic::Secrets, Problem, "see docs/troubleshooting/secrets.md")
            }
            Some(ErrorCode::RecoveryKeyUnsaved) => (Topic::Secrets, Warning, "see docs/env/secrets.md"),
            Some(ErrorCode::NoData) => (Topic::Member, Problem, "see docs/operate/backup.md"),
            Some(ErrorCode::BackupProblem) => (Topic::Backup, Problem, "see docs/operate/backup.md"),
            // Any other warning is reported as one about a server's settings.
            _ => (Topic::Exposure, Warning, "change the settings of that server"),
        };
        let code = self.code.map_or("exposed", ErrorCode::name).to_lowercase();
        topic.finding(level, &code, self.message, remedy)
    }
}

impl From<String> for Warning {
    fn from(message: String) -> Warning {
        Warning {
            code: None,
            message,
            details: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codes::{DISK_FULL, STALLED};
    use crate::remedies::{FREE_SPACE, UNSTALL};

    #[test]
    fn each_warning_keeps_its_own_code() {
        let mut metadata = HeaderMap::new();
        Warning::from("a certificate expires in 2 days".to_owned()).append_to(&mut metadata);
        Warning::new(ErrorCode::AuthDisabled, "reworded").append_to(&mut metadata);
        Warning::from("other".to_owned()).append_to(&mut metadata);
        metadata.insert(
            "cfgstore-warning-kind-2",
            HeaderValue::from_static("BACKUP_PROBLEM"),
        );
        let codes = Vec::from_iter(Warning::read_all(&metadata).iter().map(|warning| warning.code));
        assert_eq!(
            codes,
            [
                None,
                Some(ErrorCode::AuthDisabled),
                Some(ErrorCode::BackupProblem)
            ]
        );
    }

    #[test]
    fn the_text_of_a_stall_counts_only_if_it_has_no_details() {
        for (message, detail, remedy) in [
            ("reworded", Some(DISK_FULL), FREE_SPACE),
            ("member 1 is stalled: its disk is full", Some(STALLED), UNSTALL),
            ("member 1 is stalled: its disk is full", None, FREE_SPACE),
            ("member 1 is stalled: it lags behind the leader", None, UNSTALL),
        ] {
            let mut metadata = HeaderMap::new();
            Warning::new(ErrorCode::MemberStalled, message)
                .with_details(Vec::from_iter(detail.map(str::to_owned)))
                .append_to(&mut metadata);
            let finding = Warning::read_all(&metadata).remove(0).into_finding();
            assert_eq!(finding.remedy, remedy, "{message}");
        }
    }
}
