//! Hashes and checks passwords with bcrypt, on threads that do no other work.

use std::ops::RangeInclusive;

use base64::prelude::{BASE64_STANDARD, Engine};
use bcrypt::{HashParts, Version};
use bytes::Bytes;
use cfgstore_server_base::workers::Workers;
use cfgstore_store::Secret;
use tonic::Status;

use super::login_limits::LoginLimits;

/// The permitted costs. Each step doubles the work, and any client can request it by attempting a login.
pub(super) const BCRYPT_COSTS: RangeInclusive<u32> = 4..=16;
/// bcrypt ignores the rest of a longer password.
const MAX_PASSWORD_BYTES: usize = 72;
const MIN_CHOSEN_CHARS: usize = 8;

/// The result of checking a password.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Verdict {
    Right,
    Wrong,
    /// The address has sent this wrong password before, so it was not hashed.
    WrongAgain,
}

/// The password hashing of one member.
pub(crate) struct Passwords {
    cost: u32,
    workers: Workers,
    limits: LoginLimits,
    choices: LoginLimits,
}

impl Passwords {
    pub fn new(cost: u32) -> Passwords {
        let workers = Workers::for_long_work();
        Passwords {
            cost,
            limits: LoginLimits::new(workers.free_threads()),
            choices: LoginLimits::new(1),
            workers,
        }
    }

    /// Returns the hash to store for a request, which has a password or else a hash in base64.
    pub async fn hash(&self, password: String, encoded_hash: &str) -> Result<Bytes, Status> {
        if password.is_empty() && !encoded_hash.is_empty() {
            let hash = BASE64_STANDARD.decode(encoded_hash).ok();
            return hash.filter(|hash| usable(hash).is_some()).map(Bytes::from).ok_or_else(|| {
                Status::invalid_argument(format!(
                    "cfgstore: hashedPassword must be the base64 form of a bcrypt hash with a cost of at most {}",
                    BCRYPT_COSTS.end()
                ))
            });
        }
        if password.len() > MAX_PASSWORD_BYTES {
            return Err(Status::unknown("bcrypt: password length exceeds 72 bytes"));
        }
        let cost = self.cost;
        match self
            .workers
            .run(move || bcrypt::hash_with_result(password, cost))
            .await?
        {
            Ok(hash) => Ok(hash.format_for_version(Version::TwoA).into()),
            Err(error) => Err(Status::internal(format!(
                "cfgstore: cannot hash the password: {error}"
            ))),
        }
    }

    /// Checks and hashes the password that a person has chosen for their own user.
    pub async fn hash_chosen(&self, user: &str, password: &str) -> Result<Secret, Status> {
        if password.chars().count() < MIN_CHOSEN_CHARS || password.len() > MAX_PASSWORD_BYTES {
            return Err(Status::invalid_argument(format!(
                "cfgstore: choose a password with at least {MIN_CHOSEN_CHARS} characters and at most {MAX_PASSWORD_BYTES} bytes"
            )));
        }
        // Each counts against the limit, because it costs a hash and outdates everybody's JWT.
        let attempt = self.choices.attempt(user, user, rand::random::<u64>());
        attempt.await?.finish(false);
        Ok(Secret::new(&self.hash(password.to_owned(), "").await?))
    }

    /// Returns whether `password` matches `hash`, which is empty if the user has none. Fails with
    /// `ResourceExhausted` if `user` or `address` has reached a login limit.
    pub async fn verify(
        &self,
        user: &str,
        address: &str,
        password: String,
        hash: Vec<u8>,
    ) -> Result<Verdict, Status> {
        let attempt = self.limits.attempt(user, address, (&password, &hash)).await?;
        // A repetition is not counted, so it must not cause work.
        if attempt.is_known_to_fail() {
            return Ok(Verdict::WrongAgain);
        }
        let cost = self.cost;
        let verify = move || {
            let matches = match usable(&hash) {
                Some(hash) => bcrypt::verify(password, hash).unwrap_or(false),
                None => {
                    // The response time must not reveal whether the user exists.
                    let _ = std::hint::black_box(bcrypt::hash(password, cost));
                    false
                }
            };
            // The worker records the result, so that a cancelled call counts too.
            attempt.finish(matches);
            if matches { Verdict::Right } else { Verdict::Wrong }
        };
        self.workers.run(verify).await
    }

    /// Applies the login limits to a secret that the caller has compared. After an error, the client must not
    /// learn whether it matched.
    pub async fn count_guess(
        &self,
        user: &str,
        address: &str,
        guess: &str,
        matches: bool,
    ) -> Result<(), Status> {
        self.limits.attempt(user, address, guess).await?.finish(matches);
        Ok(())
    }
}

/// Returns the hash as text if it is well-formed and has a permitted cost.
fn usable(hash: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(hash).ok().filter(|text| text.is_ascii())?;
    let cost = text.parse::<HashParts>().ok()?.get_cost();
    BCRYPT_COSTS.contains(&cost).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn passwords_and_supplied_hashes_are_bounded() {
        let passwords = Passwords::new(4);
        let longest = "p".repeat(MAX_PASSWORD_BYTES);
        passwords.hash(format!("{longest}p"), "").await.unwrap_err();
        let hash = passwords.hash(longest.clone(), "").await.unwrap();
        let costly = [b"$2a$31", &hash[6..]].concat();
        for (hash, is_valid) in [(&hash[..], true), (&costly, false), (b"other", false)] {
            let stored = passwords.hash(String::new(), &BASE64_STANDARD.encode(hash)).await;
            assert_eq!(stored.ok().as_deref(), is_valid.then_some(hash));
            let matches = passwords.verify("a", "", longest.clone(), hash.to_vec()).await;
            assert_eq!(matches.unwrap() == Verdict::Right, is_valid);
        }
    }
}
