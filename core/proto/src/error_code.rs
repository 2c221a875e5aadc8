//! Stable codes for the errors and warnings that a gRPC status code does not identify.

use tonic::Status;
use tonic::metadata::{MetadataMap, MetadataValue};

/// The metadata key for the id of the release in an [`ErrorCode::KeyFrozen`].
const RELEASE_METADATA: &str = "cfgstore-release-id";

/// Declares [`ErrorCode`] and its conversions from and to the names on the wire, so that each code is listed only once.
macro_rules! codes {
    ($($(#[$doc:meta])* $variant:ident $(($detail:ty))? = $name:literal,)*) => {
        /// Identifies an error regardless of its wording. etcd's errors have none, because their messages are fixed.
        ///
        /// Once an error has shipped with a code, it keeps that code, because older clients would not recognise a new
        /// one.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum ErrorCode { $($(#[$doc])* $variant $(($detail))?,)* }

        impl ErrorCode {
            /// Returns the code's name on the wire.
            pub fn name(self) -> &'static str {
                match self { $(ErrorCode::$variant { .. } => $name,)* }
            }

            /// Parses a name from the wire.
            pub fn from_name(name: &str) -> ErrorCode {
                match name {
                    $($name => ErrorCode::$variant $((<$detail>::default()))?,)*
                    _ => ErrorCode::Unknown,
                }
            }
        }
    };
}

codes! {
    /// A member with `--secure` refuses clients until authentication is enabled. The request had no effect.
    AuthDisabled = "AUTH_DISABLED",
    /// A member cannot write or copy its backups. This is only a warning.
    BackupProblem = "BACKUP_PROBLEM",
    /// A TLS certificate has expired.
    CertificateExpired = "CERTIFICATE_EXPIRED",
    /// A TLS certificate expires soon. This is only a warning.
    CertificateExpiring = "CERTIFICATE_EXPIRING",
    /// Every attempt conflicted with concurrent writes. The request had no effect.
    Contention = "CONTENTION",
    /// The server stopped or the connection broke during a call. The client sets this code, and no server sends it.
    Disconnected = "DISCONNECTED",
    /// The revision is older than the retained history.
    HistoryPruned = "HISTORY_PRUNED",
    /// A key changed after the caller's revision, or after the proposal.
    KeyChanged = "KEY_CHANGED",
    /// A key that can expire cannot be protected or released.
    KeyExpires = "KEY_EXPIRES",
    /// A key belongs to the running release with this id, which is sent as `cfgstore-release-id`.
    KeyFrozen(i64) = "KEY_FROZEN",
    /// A lock on which the write depends is no longer held. The request had no effect.
    LockLost = "LOCK_LOST",
    /// The member's disk is full or hangs, or its replication makes no progress. The request had no effect, and
    /// another member may serve it.
    MemberStalled = "MEMBER_STALLED",
    /// The store serves no data until a restore, a join or a fresh start. The request had no effect.
    NoData = "NO_DATA",
    /// The request reached no member that serves its caller, so it is safe to retry.
    NotSent = "NOT_SENT",
    /// A protected prefix requires a change set, or more approvals.
    Protected = "PROTECTED",
    /// Only the members have the master key of the environments. This is only a warning.
    RecoveryKeyUnsaved = "RECOVERY_KEY_UNSAVED",
    /// A protected prefix requires a gradual release.
    ReleaseRequired = "RELEASE_REQUIRED",
    /// The body of a JSON request exceeds the size limit.
    RequestTooLarge = "REQUEST_TOO_LARGE",
    /// A value violates its schema.
    SchemaViolation = "SCHEMA_VIOLATION",
    /// The member lacks the master key, as after a restore without the recovery key.
    SecretsLocked = "SECRETS_LOCKED",
    /// The agent's TLS handshake failed with every member.
    TlsFailed = "TLS_FAILED",
    /// The cluster does not know a join token, which was revoked, has expired, or is younger than a restored backup.
    TokenUnknown = "TOKEN_UNKNOWN",
    /// The changes do not fit into one apply or change set.
    TooManyChanges = "TOO_MANY_CHANGES",
    /// A write by name needs the content of an encrypted value, or would replace one with plaintext.
    ValueSealed = "VALUE_SEALED",
    /// The server is older than the previous release. The client sets this code, and has not sent the request.
    VersionTooOld = "VERSION_TOO_OLD",
    /// Stands for a code from a newer version.
    Unknown = "UNKNOWN",
}

impl ErrorCode {
    /// The gRPC metadata key, and the JSON gateway's response header.
    pub const METADATA: &str = "cfgstore-error-code";
    /// The field in the JSON gateway's errors. A stream that fails midway has already sent its headers.
    pub const JSON_FIELD: &str = "error_code";

    /// Adds this code to an error.
    pub fn attach(self, mut status: Status) -> Status {
        let metadata = status.metadata_mut();
        metadata.insert(Self::METADATA, MetadataValue::from_static(self.name()));
        if let ErrorCode::KeyFrozen(release) = self {
            metadata.insert(RELEASE_METADATA, release.into());
        }
        status
    }

    /// Reads the code from an error's metadata.
    pub fn from_metadata(metadata: &MetadataMap) -> Option<ErrorCode> {
        let text = |key: &str| metadata.get(key)?.to_str().ok();
        Some(match ErrorCode::from_name(text(Self::METADATA)?) {
            // Without the id of its release, a frozen key is reported as merely protected.
            ErrorCode::KeyFrozen(_) => text(RELEASE_METADATA)
                .and_then(|id| id.parse().ok())
                .map_or(ErrorCode::Protected, ErrorCode::KeyFrozen),
            code => code,
        })
    }
}
