//! The token with which a server, a host or a person joins a cluster. It says where the members are, which CA to
//! expect, and has a secret that proves the invitation.
//!
//! Its text is `cfg1_`, and then unpadded base64url of these bytes:
//!
//! | bytes | content |
//! |---|---|
//! | 4 | CRC-32C of the rest, little-endian |
//! | 1 | kind: 0 member, 1 host, 2 user |
//! | 32 | SHA-256 of the CA certificate's PEM text |
//! | 5 | id |
//! | 19 | secret |
//! | rest | the members, as `host:port` with commas |

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cfgstore_common::text;
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};

const MAX_ENDPOINTS: usize = 9;

/// The role in which the holder of a token joins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// A server that holds the data.
    Member,
    /// An application host, which runs an agent.
    #[default]
    Host,
    /// A person or a CI job.
    User,
}

impl Kind {
    /// Each kind at the index of its number.
    pub const ALL: [Kind; 3] = [Kind::Member, Kind::Host, Kind::User];

    /// Returns the name in commands and calls.
    pub fn name(self) -> &'static str {
        ["member", "host", "user"][self as usize]
    }
}

/// A parsed token. It has no `Debug`, so that no log gets its secret.
#[derive(Clone)]
pub struct Token {
    /// The role that the token claims. The cluster decides by its own record of the token, and not by this field.
    pub kind: Kind,
    /// The members' client ports, as `host:port`.
    pub endpoints: Vec<String>,
    /// The SHA-256 of the CA's certificate.
    ca_fingerprint: Vec<u8>,
    /// The id in 5 bytes, and then the secret in 19.
    id_and_secret: [u8; 24],
}

impl Token {
    /// The beginning of its text.
    pub const PREFIX: &str = "cfg1_";
    /// The limit for a file with a token.
    pub const MAX_BYTES: usize = 16 << 10;

    /// Creates a token for the CA with this certificate.
    pub fn new(kind: Kind, mut endpoints: Vec<String>, authority_pem: &str, random: [u8; 24]) -> Token {
        let hash = cfgstore_tls::fingerprint(authority_pem.as_bytes());
        // The fingerprint is in hexadecimal, and the token has its bytes.
        let ca_fingerprint = HEXLOWER
            .decode(hash.as_bytes())
            .expect("a fingerprint is hexadecimal");
        endpoints.truncate(MAX_ENDPOINTS);
        Token {
            kind,
            endpoints,
            ca_fingerprint,
            id_and_secret: random,
        }
    }

    /// Reads a token as people paste and save it, also with quotes or wrapped over several lines.
    pub fn parse(bytes: &[u8]) -> Result<Token> {
        let mut text = text::decode(bytes)
            .map_err(|error| Error::invalid(cause!("this is not a token: {}", error.cause)))?
            .into_owned();
        text.retain(|c| !c.is_whitespace() && !"'\"".contains(c));
        let Some(encoded) = text.strip_prefix(Token::PREFIX) else {
            return Err(Error::invalid(
                cause!("this is not a token, which starts with cfg1_")
                    .hint("get one with `cfgctl token create`"),
            ));
        };
        Token::decode(encoded).ok_or_else(|| {
            Error::invalid(cause!("the token is cut short or mistyped").hint("copy all of it again"))
        })
    }

    fn decode(encoded: &str) -> Option<Token> {
        let bytes = URL_SAFE_NO_PAD.decode(encoded).ok()?;
        let (checksum, content) = bytes.split_first_chunk()?;
        if *checksum != crc32c::crc32c(content).to_le_bytes() {
            return None;
        }

        let (kind, rest) = content.split_first()?;
        let (ca_fingerprint, rest) = rest.split_at_checked(32)?;
        let (random, endpoints) = rest.split_first_chunk()?;
        let endpoints = str::from_utf8(endpoints).ok()?.split(',').take(MAX_ENDPOINTS);
        Some(Token {
            kind: *Kind::ALL.get(usize::from(*kind))?,
            endpoints: endpoints.map(str::to_owned).collect(),
            ca_fingerprint: ca_fingerprint.to_vec(),
            id_and_secret: *random,
        })
    }

    /// Returns the whole token, with its secret.
    pub fn expose(&self) -> String {
        let endpoints = self.endpoints.join(",");
        let content = [
            &[self.kind as u8],
            &self.ca_fingerprint[..],
            &self.id_and_secret,
            endpoints.as_bytes(),
        ]
        .concat();
        let checksum = crc32c::crc32c(&content).to_le_bytes();
        format!(
            "{}{}",
            Token::PREFIX,
            URL_SAFE_NO_PAD.encode([&checksum[..], &content].concat())
        )
    }

    /// Returns the id, which is no secret.
    pub fn id(&self) -> String {
        HEXLOWER.encode(&self.id_and_secret[..5])
    }

    /// Returns the hash that the cluster stores in place of the secret.
    pub fn secret_hash(&self) -> String {
        cfgstore_tls::fingerprint(&self.id_and_secret)
    }

    /// Returns whether any of `lines` is this token's id, the address of one of its members, or the fingerprint of its
    /// CA. A host keeps such lines about the cluster that it has joined.
    pub(crate) fn is_listed_in(&self, lines: &str) -> bool {
        let own = [self.id(), HEXLOWER.encode(&self.ca_fingerprint)];
        own.iter()
            .chain(&self.endpoints)
            .any(|name| lines.lines().any(|line| line == name))
    }

    /// Returns whether the text is exactly the certificate of this token's CA.
    pub fn names_authority(&self, pem: &str) -> bool {
        HEXLOWER.encode(&self.ca_fingerprint) == cfgstore_tls::fingerprint(pem.as_bytes())
    }
}
