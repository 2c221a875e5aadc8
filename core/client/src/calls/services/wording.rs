//! The mistakes in a registration and in its health checks, and their messages.

use std::fmt;

use cfgstore_common::printable;

use super::registration::{MAX_CHECKS, MAX_DEPTH, MAX_REGISTRATION_BYTES, MAX_TAGS};
use crate::error::Error;
use crate::message::Message;

/// Why a registration is refused.
pub(super) enum RegistrationError<'a> {
    TooLarge,
    TooDeep,
    NotAnObject,
    ConsulDefinition,
    InvalidAddress { address: &'a str },
    TooManyTagsOrChecks,
    ZeroPassingWeight,
}

impl From<RegistrationError<'_>> for Error {
    fn from(error: RegistrationError<'_>) -> Error {
        match error {
            RegistrationError::TooLarge => Error::invalid(
                cause!("a registration has at most {MAX_REGISTRATION_BYTES} bytes as JSON")
                    .hint("keep large data in a key"),
            ),
            RegistrationError::TooDeep => {
                invalid_registration(&format_args!("it is nested more than {MAX_DEPTH} levels deep"))
            }
            RegistrationError::NotAnObject => {
                invalid_registration(&"it must be an object with at least a name")
            }
            RegistrationError::ConsulDefinition => invalid_registration(
                &"it is a definition for Consul; send it with `consul services register`, or rewrite it \
                 as docs/other/consul.md shows",
            ),
            RegistrationError::InvalidAddress { address } => Error::invalid(
                cause!(
                    "the address \"{}\" is neither an IP address nor a host name",
                    printable(address)
                )
                .hint("give the port separately"),
            ),
            RegistrationError::TooManyTagsOrChecks => Error::invalid(format!(
                "an instance has at most {MAX_TAGS} tags and {MAX_CHECKS} checks"
            )),
            RegistrationError::ZeroPassingWeight => {
                Error::invalid("the weight for passing must be at least 1")
            }
        }
    }
}

pub(super) fn invalid_registration(reason: &dyn fmt::Display) -> Error {
    let reason = reason.to_string();
    Error::invalid(cause!("the registration is not valid: {}", printable(&reason)))
}

/// Why a health check is refused.
pub(super) enum CheckError {
    NotExactlyOneKind,
    IntervalTooShort,
    ZeroDuration,
    DurationTooLong,
    TtlWithInterval,
    HttpOptionsWithoutHttp,
    EmptyCommand,
    DuplicateId,
}

impl From<CheckError> for Message {
    fn from(error: CheckError) -> Message {
        match error {
            CheckError::NotExactlyOneKind => cause!("give exactly one of ttl, http, tcp and command"),
            CheckError::IntervalTooShort => cause!("interval and remove_after must be at least 1 s"),
            CheckError::ZeroDuration => cause!("ttl and timeout must be longer than 0"),
            CheckError::DurationTooLong => cause!("its times must be at most 30 days"),
            CheckError::TtlWithInterval => {
                cause!("a TTL check waits for heartbeats, so it has no interval and no timeout")
            }
            CheckError::HttpOptionsWithoutHttp => {
                cause!("only an HTTP check has a method, headers and tls_skip_verify")
            }
            CheckError::EmptyCommand => cause!("the command names no program"),
            CheckError::DuplicateId => cause!("the id is in use").hint("choose another"),
        }
    }
}
