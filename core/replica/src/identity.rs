//! The member's identity, stored in the file `identity`. `core/replica/formats/wal.md` describes the format.
//!
//! A data directory is one incarnation of one member. The incarnation is recorded in the membership and sent
//! with every peer call (`peer::handshake`). The other members therefore refuse a member that has lost its
//! directory, which keeps it from voting twice.

use std::io;
use std::path::Path;

use bytes::{Buf, BufMut};
use cfgstore_os::data_dir::IDENTITY;

use crate::disk::{Disk, read_file, write_file_atomically};
use crate::error::{Damage, OpenError};
use crate::wal::log::Owner;

const MAGIC: [u8; 8] = *b"CFGSIDN\x1a";
/// The only format that this program reads and writes.
const FORMAT_VERSION: u32 = 3;
const FILE_BYTES: usize = 48;

/// The ids and the incarnation of this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    /// Cluster and member id.
    pub(crate) owner: Owner,
    /// Random number chosen when the data directory is created. Never 0.
    pub(crate) incarnation: u64,
    /// Index of a log entry at which the membership listed this member.
    pub(crate) since: u64,
}

impl Identity {
    /// Creates an identity with a new incarnation.
    pub(crate) fn new(owner: Owner, since: u64) -> Result<Identity, OpenError> {
        Ok(Identity {
            owner,
            incarnation: random_id()?,
            since,
        })
    }

    /// Creates the identity of a new single-member cluster, with random ids.
    pub(crate) fn random() -> Result<Identity, OpenError> {
        let owner = Owner {
            group_id: random_id()?,
            member_id: random_id()?,
        };
        Identity::new(owner, 0)
    }

    /// Returns whether this member had been added by `applied_index`. If so, a membership at that index that
    /// omits the member proves its removal.
    pub(crate) fn was_member_by(&self, applied_index: u64) -> bool {
        self.since <= applied_index
    }
}

/// Returns a nonzero random number from the operating system.
pub(crate) fn random_u64() -> io::Result<u64> {
    loop {
        let number = getrandom::u64().map_err(io::Error::other)?;
        if number != 0 {
            return Ok(number);
        }
    }
}

/// Like [`random_u64`], with the error type of startup.
pub(crate) fn random_id() -> Result<u64, OpenError> {
    random_u64().map_err(OpenError::io(
        "read random numbers from",
        Path::new("/dev/urandom"),
    ))
}

/// Reads the identity, or returns `None` if the file does not exist. A missing file is an error if the
/// directory already contains a log (`has_log`).
pub(crate) fn read(disk: &dyn Disk, data_dir: &Path, has_log: bool) -> Result<Option<Identity>, OpenError> {
    let path = data_dir.join(IDENTITY);
    let bytes = match disk.open(&path) {
        Ok(file) => read_file(&*file).map_err(OpenError::io("read", &path))?,
        Err(error) if error.kind() == io::ErrorKind::NotFound && has_log => {
            return Err(OpenError::IdentityMissing(path));
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(OpenError::io("open", &path)(error)),
    };
    decode(&path, &bytes).map(Some)
}

/// Writes the identity durably.
pub(crate) fn write(disk: &dyn Disk, data_dir: &Path, identity: Identity) -> Result<(), OpenError> {
    write_file_atomically(disk, data_dir, IDENTITY, &encode(identity))
        .map_err(OpenError::io("write", &data_dir.join(IDENTITY)))
}

fn encode(identity: Identity) -> Vec<u8> {
    let mut out = Vec::with_capacity(FILE_BYTES);
    out.put_slice(&MAGIC);
    out.put_u32_le(FORMAT_VERSION);
    out.put_u32_le(0); // checksum, set below
    out.put_u64_le(identity.owner.group_id);
    out.put_u64_le(identity.owner.member_id);
    out.put_u64_le(identity.incarnation);
    out.put_u64_le(identity.since);
    let crc = crc32c::crc32c(&out[16..]);
    out[12..16].copy_from_slice(&crc.to_le_bytes());
    out
}

fn decode(path: &Path, bytes: &[u8]) -> Result<Identity, OpenError> {
    let damaged = |expected: &str| {
        OpenError::IdentityDamaged(Damage {
            file: path.to_owned(),
            offset: 0,
            expected: expected.to_owned(),
        })
    };
    if bytes.len() < FILE_BYTES {
        return Err(damaged("expected 48 bytes, found fewer"));
    }
    if !bytes.starts_with(&MAGIC) {
        return Err(OpenError::Foreign {
            file: path.to_owned(),
            kind: "identity",
        });
    }
    let mut rest = &bytes[8..];
    let version = rest.get_u32_le();
    if version > FORMAT_VERSION {
        let file = path.to_owned();
        return Err(OpenError::NewerFormat {
            file,
            kind: "identity",
            found: version,
            supported: FORMAT_VERSION,
        });
    }
    let crc = rest.get_u32_le();
    if version != FORMAT_VERSION || bytes.len() != FILE_BYTES || crc32c::crc32c(rest) != crc {
        return Err(damaged("expected a valid version, length and checksum"));
    }
    let owner = Owner {
        group_id: rest.get_u64_le(),
        member_id: rest.get_u64_le(),
    };
    let incarnation = rest.get_u64_le();
    if owner.group_id == 0 || owner.member_id == 0 || incarnation == 0 {
        return Err(damaged("expected ids that are not 0"));
    }
    Ok(Identity {
        owner,
        incarnation,
        since: rest.get_u64_le(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::RealDisk;

    const IDENTITY: Identity = Identity {
        owner: Owner {
            group_id: 1,
            member_id: 2,
        },
        incarnation: 3,
        since: 4,
    };

    #[test]
    fn identity_is_kept_and_damage_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(super::IDENTITY);
        assert_eq!(read(&RealDisk, dir.path(), false).unwrap(), None);
        assert!(matches!(
            read(&RealDisk, dir.path(), true),
            Err(OpenError::IdentityMissing(_))
        ));
        write(&RealDisk, dir.path(), IDENTITY).unwrap();
        assert_eq!(read(&RealDisk, dir.path(), true).unwrap(), Some(IDENTITY));
        let good = std::fs::read(&path).unwrap();
        for bit in 0..good.len() * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            std::fs::write(&path, &bad).unwrap();
            assert!(read(&RealDisk, dir.path(), true).is_err(), "bit {bit}");
        }
        for len in 0..good.len() {
            std::fs::write(&path, &good[..len]).unwrap();
            assert!(read(&RealDisk, dir.path(), true).is_err());
        }
    }

    #[test]
    fn a_file_of_a_newer_format_is_refused_and_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(super::IDENTITY);
        let mut newer = encode(IDENTITY);
        newer[8..12].copy_from_slice(&(FORMAT_VERSION + 1).to_le_bytes());
        // The rest of a newer file may have any layout.
        newer[12..16].fill(0xff);
        newer.extend([1; 100]);
        std::fs::write(&path, &newer).unwrap();
        for has_log in [true, false] {
            let error = read(&RealDisk, dir.path(), has_log).unwrap_err();
            assert!(
                matches!(&error, OpenError::NewerFormat { file, found, supported, .. }
                    if *file == path && *found == FORMAT_VERSION + 1 && *supported == FORMAT_VERSION),
                "{error}"
            );
            assert!(error.to_string().contains("start the newer version"), "{error}");
            assert_eq!(std::fs::read(&path).unwrap(), newer);
        }
    }

    #[test]
    fn older_formats_are_refused() {
        for version in 0..FORMAT_VERSION {
            let mut bytes = encode(IDENTITY);
            bytes[8..12].copy_from_slice(&version.to_le_bytes());
            assert!(matches!(
                decode(Path::new(super::IDENTITY), &bytes),
                Err(OpenError::IdentityDamaged(_))
            ));
        }
    }

    #[test]
    fn membership_starts_at_the_recorded_index() {
        assert!(IDENTITY.was_member_by(4) && !IDENTITY.was_member_by(3));
    }
}
