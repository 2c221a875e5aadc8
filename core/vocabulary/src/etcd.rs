//! The errors of etcd and of the gRPC libraries, which only their texts identify. etcd's protocol fixes these texts, so
//! our servers send them too. Only this file compares them.

/// Declares [`EtcdError`], so that each text is listed only once.
macro_rules! etcd_errors {
    ($($variant:ident = $text:literal,)*) => {
        /// An error of etcd by which a client or a server decides something.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum EtcdError { $(#[doc = $text] $variant,)* }

        const TEXTS: &[(&str, EtcdError)] = &[$(($text, EtcdError::$variant),)*];

        impl EtcdError {
            /// Returns etcd's exact message.
            pub const fn text(self) -> &'static str {
                match self { $(EtcdError::$variant => $text,)* }
            }
        }
    };
}

etcd_errors! {
    PasswordNotAllowed = "auth: authentication failed, password was given for no password user",
    OldHeaderRevision = "auth: revision in header is old",
    LoginFailed = "etcdserver: authentication failed, invalid user ID or password",
    AuthNotEnabled = "etcdserver: authentication is not enabled",
    DeadlineExceeded = "etcdserver: context deadline exceeded",
    Corrupt = "etcdserver: corrupt cluster",
    InvalidToken = "etcdserver: invalid auth token",
    KeyNotFound = "etcdserver: key not found",
    LeaderChanged = "etcdserver: leader changed",
    LeaseExists = "etcdserver: lease already exists",
    NoSpace = "etcdserver: mvcc: database space exceeded",
    Compacted = "etcdserver: mvcc: required revision has been compacted",
    NoLeader = "etcdserver: no leader",
    NotCapable = "etcdserver: not capable",
    NotLeader = "etcdserver: not leader",
    PermissionDenied = "etcdserver: permission denied",
    Canceled = "etcdserver: request canceled",
    TooLarge = "etcdserver: request is too large",
    TimedOut = "etcdserver: request timed out",
    TimedOutUnconnected = "etcdserver: request timed out, possibly due to connection lost",
    TimedOutAfterLeaderFailure = "etcdserver: request timed out, possibly due to previous leader failure",
    TimedOutApplying = "etcdserver: request timed out, waiting for the applied index took too long",
    LeaseNotFound = "etcdserver: requested lease not found",
    OldAuthRevision = "etcdserver: revision of auth store is old",
    RoleExists = "etcdserver: role name already exists",
    RoleNotFound = "etcdserver: role name not found",
    NotForLearners = "etcdserver: rpc not supported for learner",
    Stopped = "etcdserver: server stopped",
    TooManyOperations = "etcdserver: too many operations in txn request",
    TooManyRequests = "etcdserver: too many requests",
    Unhealthy = "etcdserver: unhealthy cluster",
    UserExists = "etcdserver: user name already exists",
    NoUser = "etcdserver: user name is empty",
    UserNotFound = "etcdserver: user name not found",
}

impl EtcdError {
    /// Returns the error that has exactly this message.
    pub fn of(message: &str) -> Option<EtcdError> {
        let (_, error) = TEXTS.iter().find(|(text, _)| *text == message)?;
        Some(*error)
    }
}

/// How the errors of grpc-go and tonic about the size of a message begin.
const SIZE_ERRORS: [&str; 5] = [
    "grpc: received message larger than max",
    "grpc: trying to send message larger than max",
    "trying to send message larger than max",
    "Error, decoded message length too large",
    "Error, encoded message length too large",
];

/// Returns whether a gRPC library has refused a message for its size.
pub fn is_size_error(message: &str) -> bool {
    SIZE_ERRORS.iter().any(|start| message.starts_with(start))
}

/// Returns the words after `etcdserver: `, or `None` if the message is not one of etcd's.
pub fn without_origin(message: &str) -> Option<&str> {
    message.strip_prefix("etcdserver: ")
}

/// Returns the message in the reason for which a watch was canceled. etcd sometimes wraps it in the text of a gRPC
/// error.
pub fn message_of_watch_reason(reason: &str) -> &str {
    let wrapped = reason
        .strip_prefix("rpc error: ")
        .and_then(|rest| rest.split_once("desc = "));
    wrapped.map_or(reason, |(_, message)| message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_sorted_and_has_each_text_once() {
        for pair in TEXTS.windows(2) {
            assert!(pair[0].0 < pair[1].0, "{} before {}", pair[0].0, pair[1].0);
        }
    }
}
