//! The first frame in each direction, which opens or resumes a session.

use crate::DecodeError;
use crate::jute::{Reader, Writer};

/// The only version that exists. ZooKeeper does not check it.
const PROTOCOL_VERSION: i32 = 0;

const NO_PASSWORD: &[u8] = &[0; 16];

/// The first frame of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectRequest<'a> {
    /// The highest zxid that the client has seen. A server that is behind it closes the connection.
    pub last_zxid_seen: i64,
    /// The session timeout that the client asks for.
    pub timeout_ms: i32,
    /// The session to resume, or 0 to open one.
    pub session_id: i64,
    /// The password of the session to resume.
    pub password: &'a [u8],
    /// Whether the client accepts a read-only server. Clients up to version 3.3 omit the field.
    pub read_only: Option<bool>,
}

impl<'a> ConnectRequest<'a> {
    /// Returns the request that opens a session.
    pub fn new(timeout_ms: i32) -> Self {
        Self {
            last_zxid_seen: 0,
            timeout_ms,
            session_id: 0,
            password: NO_PASSWORD,
            read_only: Some(false),
        }
    }

    /// Decodes a frame.
    pub fn decode(frame: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader(frame);
        let _protocol_version = reader.i32()?;
        Ok(Self {
            last_zxid_seen: reader.i64()?,
            timeout_ms: reader.i32()?,
            session_id: reader.i64()?,
            password: reader.buffer()?.unwrap_or_default(),
            read_only: reader.bool().ok(),
        })
    }

    /// Appends the frame to `output`.
    pub fn encode(&self, output: &mut Vec<u8>) {
        let mut writer = Writer::frame(output);
        writer
            .i32(PROTOCOL_VERSION)
            .i64(self.last_zxid_seen)
            .i32(self.timeout_ms)
            .i64(self.session_id)
            .buffer(Some(self.password));
        if let Some(read_only) = self.read_only {
            writer.bool(read_only);
        }
    }
}

/// The first frame of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectResponse<'a> {
    /// The granted session timeout, or 0 if the session has expired.
    pub timeout_ms: i32,
    /// The id of the session.
    pub session_id: i64,
    /// The password with which the client can resume the session.
    pub password: &'a [u8],
    /// Whether the server is read-only. The field must be omitted if the request omitted it.
    pub read_only: Option<bool>,
}

impl<'a> ConnectResponse<'a> {
    /// Returns the response to a request with an unknown session or a wrong password.
    pub fn expired(request: &ConnectRequest<'_>) -> Self {
        Self {
            timeout_ms: 0,
            session_id: 0,
            password: NO_PASSWORD,
            read_only: request.read_only.map(|_| false),
        }
    }

    /// Decodes a frame.
    pub fn decode(frame: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader(frame);
        let _protocol_version = reader.i32()?;
        Ok(Self {
            timeout_ms: reader.i32()?,
            session_id: reader.i64()?,
            password: reader.buffer()?.unwrap_or_default(),
            read_only: reader.bool().ok(),
        })
    }

    /// Appends the frame to `output`.
    pub fn encode(&self, output: &mut Vec<u8>) {
        let mut writer = Writer::frame(output);
        writer
            .i32(PROTOCOL_VERSION)
            .i32(self.timeout_ms)
            .i64(self.session_id)
            .buffer(Some(self.password));
        if let Some(read_only) = self.read_only {
            writer.bool(read_only);
        }
    }
}
