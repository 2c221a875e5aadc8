//! bbolt's file format, version 2: a copy-on-write B+ tree. This module only reads and writes whole files.
//!
//! The file is an array of pages, and integers are little-endian. A page has a 16-byte header: page number
//! (`u64`), flags (`u16`), element count (`u16`) and number of overflow pages (`u32`). Pages 0 and 1 are meta
//! pages. The valid one with the higher transaction number is current:
//!
//! | offset in the page | bytes | field                                             |
//! |--------------------|-------|---------------------------------------------------|
//! | 16                 | 4     | magic `0xED0CDAED`                                |
//! | 20                 | 4     | version, 2                                        |
//! | 24                 | 4     | page size                                         |
//! | 28                 | 4     | flags, 0                                          |
//! | 32                 | 16    | root bucket: page (`u64`), sequence (`u64`)       |
//! | 48                 | 8     | page of the freelist                              |
//! | 56                 | 8     | number of pages in use                            |
//! | 64                 | 8     | transaction number                                |
//! | 72                 | 8     | FNV-1a of bytes 16 to 72                          |
//!
//! Elements have 16 bytes. A branch element has the key's offset from the element (`u32`), the key length
//! (`u32`) and the child page (`u64`). A leaf element has four `u32` fields: flags (1 for a bucket), key
//! offset, key length and value length. The value follows the key. A bucket's value is its root page and
//! sequence, where root page 0 means that an inline page follows.

pub(crate) mod cursor;
pub(crate) mod file;
pub(crate) mod page;
pub(crate) mod write;

pub(crate) const MAGIC: u32 = 0xED0C_DAED;
pub(crate) const VERSION: u32 = 2;
pub(crate) const PAGE_HEADER_BYTES: usize = 16;
/// Bytes of an element of a branch or leaf page.
pub(crate) const ELEMENT_BYTES: usize = 16;
/// Offset of the checksum in a meta page.
pub(crate) const META_CHECKSUM: usize = 72;
/// Bytes of a bucket's value before an inline page.
pub(crate) const BUCKET_BYTES: usize = 16;

pub(crate) const FLAG_BRANCH: u16 = 0x01;
pub(crate) const FLAG_LEAF: u16 = 0x02;
pub(crate) const FLAG_META: u16 = 0x04;
pub(crate) const FLAG_FREELIST: u16 = 0x10;
/// Marks a leaf element whose value is a bucket.
pub(crate) const ELEMENT_IS_BUCKET: u32 = 1;
