//! One-time codes and the tokens that they buy. Every local user can reach the port, so only these protect it.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use ring::digest::{SHA256, digest};
use tokio::time::Instant;

const CODE_LIFETIME: Duration = Duration::from_secs(3_600);
/// Limits the unused codes, and the tokens. One more ends the oldest.
const MAX_SECRETS: usize = 256;

#[derive(Default)]
pub(super) struct Sessions {
    codes: Secrets,
    tokens: Secrets,
}

impl Sessions {
    pub fn new_code(&mut self) -> io::Result<String> {
        self.codes.issue()
    }

    /// Returns a token, or `None` if the code is wrong, used or expired.
    pub fn redeem(&mut self, code: &[u8]) -> io::Result<Option<String>> {
        let found = self.codes.position(code).and_then(|at| self.codes.0.remove(at));
        let fresh = found.filter(|(_, issued)| issued.elapsed() < CODE_LIFETIME);
        fresh.map(|_| self.tokens.issue()).transpose()
    }

    pub fn has_token(&self, token: &[u8]) -> bool {
        self.tokens.position(token).is_some()
    }
}

/// Keeps hashes, so that the time of a comparison says nothing about a secret.
#[derive(Default)]
struct Secrets(VecDeque<(ring::digest::Digest, Instant)>);

impl Secrets {
    fn issue(&mut self) -> io::Result<String> {
        let mut random = [0; 24];
        getrandom::fill(&mut random).map_err(|error| io::Error::other(error.to_string()))?;
        let secret = BASE64_URL_SAFE_NO_PAD.encode(random);
        self.0.truncate(MAX_SECRETS - 1);
        self.0
            .push_front((digest(&SHA256, secret.as_bytes()), Instant::now()));
        Ok(secret)
    }

    fn position(&self, secret: &[u8]) -> Option<usize> {
        let given = digest(&SHA256, secret);
        self.0
            .iter()
            .position(|(hash, _)| hash.as_ref() == given.as_ref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_code_expires_but_its_token_does_not() {
        let mut sessions = Sessions::default();
        let [used, late] = [(); 2].map(|()| sessions.new_code().unwrap());
        let token = sessions.redeem(used.as_bytes()).unwrap().unwrap();
        tokio::time::advance(CODE_LIFETIME).await;
        assert_eq!(sessions.redeem(late.as_bytes()).unwrap(), None);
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
