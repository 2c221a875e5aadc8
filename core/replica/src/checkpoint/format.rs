//! Keys and values of the checkpoint's sled tree. `core/replica/formats/checkpoint.md` is the specification.

use bytes::{Buf, BufMut};

use super::CheckpointError;
use crate::wal::log::Owner;

/// The only format that this program reads and writes.
pub(crate) const FORMAT_VERSION: u32 = 4;
/// Key of the manifest. It sorts before the pages.
pub(super) const MANIFEST_KEY: &[u8] = b"m";
/// Size of a page. With larger pages, sled would store its leaves in "blob" files, which it does not sync.
pub(super) const PAGE_BYTES: usize = 4096;
const MANIFEST_BYTES: usize = 36;

/// Returns the key of a page. Keys sort by number.
pub(super) fn page_key(number: usize) -> [u8; 9] {
    let mut key = [b'p'; 9];
    key[1..].copy_from_slice(&(number as u64).to_be_bytes());
    key
}

/// Describes the content, so that missing, extra and outdated pages are detected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Manifest {
    pub(super) owner: Owner,
    size_bytes: u64,
    crc: u32,
}

impl Manifest {
    pub(super) fn of(owner: Owner, content: &[u8]) -> Manifest {
        Manifest {
            owner,
            size_bytes: content.len() as u64,
            crc: crc32c::crc32c(content),
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut fields = Vec::new();
        fields.put_u32_le(FORMAT_VERSION);
        fields.put_u64_le(self.owner.group_id);
        fields.put_u64_le(self.owner.member_id);
        fields.put_u64_le(self.size_bytes);
        fields.put_u32_le(self.crc);
        seal(&fields)
    }

    pub(super) fn decode(value: &[u8]) -> Result<Manifest, CheckpointError> {
        let malformed = || CheckpointError::Damaged("its manifest is malformed".to_owned());
        if value.len() < 8 || seal(&value[4..]) != value {
            return Err(malformed());
        }
        let mut fields = &value[4..];
        match fields.get_u32_le() {
            ..FORMAT_VERSION => Err(CheckpointError::Older),
            FORMAT_VERSION if value.len() != MANIFEST_BYTES => Err(malformed()),
            FORMAT_VERSION => Ok(Manifest {
                owner: Owner {
                    group_id: fields.get_u64_le(),
                    member_id: fields.get_u64_le(),
                },
                size_bytes: fields.get_u64_le(),
                crc: fields.get_u32_le(),
            }),
            newer => Err(CheckpointError::Newer(newer)),
        }
    }
}

/// Prefixes the fields of a manifest with their checksum, which is computed in the same way in all versions.
pub(super) fn seal(fields: &[u8]) -> Vec<u8> {
    let crc = crc32c::crc32c_append(crc32c::crc32c(MANIFEST_KEY), fields);
    [&crc.to_le_bytes(), fields].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manifest_round_trips_and_every_flipped_bit_is_detected() {
        let owner = Owner {
            group_id: 1,
            member_id: 2,
        };
        let manifest = Manifest::of(owner, b"content");
        let value = manifest.encode();
        assert_eq!(Manifest::decode(&value).unwrap(), manifest);
        for bit in 0..value.len() * 8 {
            let mut damaged = value.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(Manifest::decode(&damaged).is_err(), "bit {bit}");
        }
        for len in 0..value.len() {
            assert!(Manifest::decode(&value[..len]).is_err());
        }
    }

    #[test]
    fn pages_sort_by_number_after_the_manifest() {
        assert!([MANIFEST_KEY, &page_key(0), &page_key(2), &page_key(256)].is_sorted());
    }
}
