//! The errors that a server reports, and the errors of decoding.

macro_rules! error_codes {
    ($($name:ident = $code:literal, $meaning:literal;)*) => {
        /// The reason why a server refused a request.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
        pub enum ErrorCode {
            $(
                #[doc = concat!("Code ", $code, ": ", $meaning, ".")]
                #[error($meaning)]
                $name,
            )*
            /// A code that has no name here.
            #[error("the server reported error {0}")]
            Other(i32),
        }

        impl ErrorCode {
            /// Returns the number on the wire.
            pub fn code(self) -> i32 {
                match self {
                    $(Self::$name => $code,)*
                    Self::Other(code) => code,
                }
            }

            /// Returns the error with this number, or `None` for 0, which means success.
            pub fn from_code(code: i32) -> Option<Self> {
                match code {
                    0 => None,
                    $($code => Some(Self::$name),)*
                    _ => Some(Self::Other(code)),
                }
            }
        }
    };
}

error_codes! {
    SystemError = -1, "the server failed";
    RuntimeInconsistency = -2, "an earlier operation of the same multi failed";
    ConnectionLoss = -4, "the connection was lost";
    MarshallingError = -5, "the request is malformed";
    Unimplemented = -6, "the server does not implement the request";
    OperationTimeout = -7, "the request timed out";
    BadArguments = -8, "an argument is invalid";
    NoNode = -101, "the node does not exist";
    NoAuth = -102, "the session lacks the permission";
    BadVersion = -103, "the node has another version";
    NoChildrenForEphemerals = -108, "an ephemeral node cannot have children";
    NodeExists = -110, "the node already exists";
    NotEmpty = -111, "the node has children";
    SessionExpired = -112, "the session has expired";
    InvalidAcl = -114, "the ACL is invalid";
    AuthFailed = -115, "the credentials were refused";
    SessionMoved = -118, "the session has moved to another server";
    NoWatcher = -121, "the watch does not exist";
    ReconfigDisabled = -123, "reconfiguration is disabled";
    AuthenticationRequired = -124, "the server requires authentication";
    QuotaExceeded = -125, "a quota is exceeded";
    Throttled = -127, "the server is overloaded and did not run the request";
}

/// The reason why bytes are not a valid message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The length of a frame is negative or exceeds the limit.
    #[error("a frame announces {length} bytes, but the limit is {max_bytes}")]
    FrameLength {
        /// The announced length.
        length: i32,
        /// The limit.
        max_bytes: usize,
    },
    /// The frame ends before the message does.
    #[error("the message is truncated")]
    Truncated,
    /// A string is not UTF-8.
    #[error("the message contains a string that is not UTF-8")]
    NotUtf8,
    /// The opcode of the request is unknown.
    #[error("request type {0} is unknown")]
    UnknownRequest(i32),
    /// A field has a value that the protocol does not define.
    #[error("{value} is not a valid {field}")]
    Invalid {
        /// The meaning of the field.
        field: &'static str,
        /// Its value.
        value: i32,
    },
}
