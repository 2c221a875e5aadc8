//! The sessions of `cfgctl ui`. The address that it prints has a one-time code, which the page exchanges for a token.
//!
//! Every local user can reach the port, so only these secrets protect it.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use ring::digest::{Digest, SHA256, digest};
use tokio::time::Instant;

const CODE_LIFETIME: Duration = Duration::from_secs(3_600);
/// The most unused codes that are kept, and also the most tokens. A further one replaces the oldest.
const MAX_SECRETS: usize = 256;

#[derive(Default)]
pub(super) struct Sessions {
    codes: Secrets,
    tokens: Secrets,
}

impl Sessions {
    pub fn issue_code(&mut self) -> io::Result<String> {
        self.codes.issue()
    }

    /// Uses up a one-time code, and returns a new token for it. Returns `None` if the code is wrong, used or expired.
    pub fn redeem_code(&mut self, code: &[u8]) -> io::Result<Option<String>> {
        let Some(issued) = self.codes.take(code) else {
            return Ok(None);
        };
        if issued.issued_at.elapsed() >= CODE_LIFETIME {
            return Ok(None);
        }
        self.tokens.issue().map(Some)
    }

    pub fn has_token(&self, token: &[u8]) -> bool {
        self.tokens.position(token).is_some()
    }
}

/// A list of valid codes or tokens, the newest first.
#[derive(Default)]
struct Secrets(VecDeque<IssuedSecret>);

struct IssuedSecret {
    /// Only hashes are compared, so that the time of a comparison says nothing about a secret.
    hash: Digest,
    issued_at: Instant,
}

impl Secrets {
    fn issue(&mut self) -> io::Result<String> {
        let mut random = [0; 24];
        getrandom::fill(&mut random).map_err(|error| io::Error::other(error.to_string()))?;
        let secret = BASE64_URL_SAFE_NO_PAD.encode(random);
        self.0.truncate(MAX_SECRETS - 1);
        self.0.push_front(IssuedSecret {
            hash: digest(&SHA256, secret.as_bytes()),
            issued_at: Instant::now(),
        });
        Ok(secret)
    }

    fn take(&mut self, secret: &[u8]) -> Option<IssuedSecret> {
        let index = self.position(secret)?;
        self.0.remove(index)
    }

    fn position(&self, secret: &[u8]) -> Option<usize> {
        let given = digest(&SHA256, secret);
        self.0
            .iter()
            .position(|issued| issued.hash.as_ref() == given.as_ref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_code_expires_but_its_token_does_not() {
        let mut sessions = Sessions::default();
        let [used, late] = [(); 2].map(|()| sessions.issue_code().unwrap());
        let token = sessions.redeem_code(used.as_bytes()).unwrap().unwrap();
        tokio::time::advance(CODE_LIFETIME).await;
        assert_eq!(sessions.redeem_code(late.as_bytes()).unwrap(), None);
        assert!(sessions.has_token(token.as_bytes()));
    }

    #[test]
    fn a_secret_beyond_the_limit_ends_the_oldest() {
        let mut secrets = Secrets::default();
        let issued: Vec<_> = (0..=MAX_SECRETS).map(|_| secrets.issue().unwrap()).collect();
        assert_eq!(secrets.position(issued[0].as_bytes()), None);
        assert!(secrets.position(issued[1].as_bytes()).is_some());
    }
}
