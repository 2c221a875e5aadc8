//! Identifies an environment and the current values of its variables by one number of 61 bits, a [`ValuesId`].
//!
//! A process publishes the id of its variables, and the host compares that with the id of the stored values to see
//! whether the process is outdated. So all servers and hosts of a cluster must compute the same, in every version.

use std::collections::BTreeMap;

use cfgstore_client::environment::{Name, Stored};
use cfgstore_common::fnv1a;

/// The width of an [`EnvironmentTag`]. With the 32 bits of a fingerprint, a packed id has 61 bits. It must be that
/// short, because a process publishes its id as the offset of a file lock.
const TAG_BITS: u32 = 29;

/// Reduces a hash to 32 bits. The multiplication (Fibonacci hashing) lets all its bits affect the result.
pub fn fold_to_u32(hash: u64) -> u32 {
    (hash.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as u32
}

/// A hash of an environment's name. It is never 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EnvironmentTag(pub u32);

impl EnvironmentTag {
    /// Hashes a name.
    pub fn of(environment: &Name) -> EnvironmentTag {
        EnvironmentTag((fold_to_u32(fnv1a(environment.as_str().as_bytes())) >> (32 - TAG_BITS)).max(1))
    }
}

/// A hash of the stored variables. Secrets are hashed in their encrypted form, so a fingerprint does not help to guess
/// one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint(pub u32);

impl Fingerprint {
    /// The process uses the environment, but holds none of its values now. A pool with `cfgstore.environment` shows
    /// this between its requests.
    pub const NONE: Fingerprint = Fingerprint(0);
    /// The values are not known. No real variables have this fingerprint.
    pub const UNKNOWN: Fingerprint = Fingerprint(1);
    /// The process was started with a variable of its own, as from its shell, that outranks a stored secret.
    pub const OWN_SECRET: Fingerprint = Fingerprint(2);
    /// Real fingerprints begin here, above the special ones.
    const FIRST_REAL: u32 = 16;

    /// Hashes the variables, by their names.
    pub fn of(variables: &BTreeMap<String, Stored>) -> Fingerprint {
        let mut text = Vec::new();
        for (name, value) in variables {
            text.extend([name.as_bytes(), b"=", &value.clone().encode(), b"\n"].concat());
        }
        Fingerprint(fold_to_u32(fnv1a(&text)).max(Fingerprint::FIRST_REAL))
    }

    /// Hashes the variables, given as the store's keys and values below [`Name::folder`].
    pub fn of_entries<'a>(
        environment: &Name,
        entries: impl Iterator<Item = (&'a [u8], &'a [u8])>,
    ) -> Fingerprint {
        let folder = environment.folder();
        // This skips the entry with the empty name, which declares the environment, and any malformed value.
        let variable = |(key, value): (&[u8], &[u8])| {
            let name = key
                .strip_prefix(folder.as_bytes())
                .filter(|name| !name.is_empty())?;
            Some((
                String::from_utf8_lossy(name).into_owned(),
                Stored::parse(value).ok()?,
            ))
        };
        Fingerprint::of(&entries.filter_map(variable).collect())
    }

    /// Mixes in the digest of a host's *overrides*, the values that outrank the store there. Without any, the digest is
    /// 0 and changes nothing.
    #[must_use]
    pub fn with_overrides(self, digest: u64) -> Fingerprint {
        Fingerprint((self.0 ^ fold_to_u32(digest)).max(Fingerprint::FIRST_REAL))
    }
}

/// The environment and the values that a process has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ValuesId {
    /// Its environment.
    pub tag: EnvironmentTag,
    /// Its variables.
    pub fingerprint: Fingerprint,
}

impl ValuesId {
    /// Identifies these values of an environment.
    pub fn of(environment: &Name, fingerprint: Fingerprint) -> ValuesId {
        let tag = EnvironmentTag::of(environment);
        ValuesId { tag, fingerprint }
    }

    /// Packs both parts into one number. It has 61 bits, and is never 0.
    #[inline]
    pub fn pack(self) -> u64 {
        u64::from(self.tag.0) << 32 | u64::from(self.fingerprint.0)
    }

    /// Reverses [`ValuesId::pack`].
    pub fn unpack(word: u64) -> ValuesId {
        ValuesId {
            tag: EnvironmentTag((word >> 32) as u32),
            fingerprint: Fingerprint(word as u32),
        }
    }

    /// Returns other values of the same environment.
    #[inline]
    #[must_use]
    pub fn with_fingerprint(self, fingerprint: Fingerprint) -> ValuesId {
        ValuesId { fingerprint, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_version_computes_the_same_hashes() {
        let name = "shop/prod".parse().unwrap();
        let entries: [(&[u8], &[u8]); 2] =
            [(b"/shop/prod/env/", b"{}"), (b"/shop/prod/env/HOST", b"\"db1\"")];
        let fingerprint = Fingerprint::of_entries(&name, entries.into_iter());
        assert_eq!(
            (EnvironmentTag::of(&name).0, fingerprint.0),
            (308_836_037, 2_423_250_935)
        );
        assert_eq!(fingerprint.with_overrides(0), fingerprint);
    }
}
