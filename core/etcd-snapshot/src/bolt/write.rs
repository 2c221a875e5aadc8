//! Streams a bbolt file from sorted keys.
//!
//! Pages are numbered and written as they fill up, so only one open page per tree level is in memory. The
//! meta pages come first but refer to the root, which is finished last. A first pass therefore only counts
//! pages to find the root's number, and a second pass writes them.

use std::io::{self, Write};

use super::{
    BUCKET_BYTES, ELEMENT_BYTES, ELEMENT_IS_BUCKET, FLAG_BRANCH, FLAG_FREELIST, FLAG_LEAF, FLAG_META, MAGIC,
    META_CHECKSUM, PAGE_HEADER_BYTES, VERSION,
};

/// The page size that bbolt uses on machines with 4 KiB memory pages. The reader also accepts others.
pub(crate) const PAGE_BYTES: usize = 4096;

/// Pages 0 and 1 are the meta pages, 2 the empty freelist.
const FREELIST_PAGE: u64 = 2;
const FIRST_TREE_PAGE: u64 = 3;

/// The fields of the meta pages that the first pass determines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Layout {
    /// Page of the list of buckets.
    pub root: u64,
    /// Number of pages in the file.
    pub pages: u64,
}

/// A sink that numbers pages and, in the second pass, writes them.
pub(crate) struct Pages<'a> {
    out: Option<&'a mut dyn Write>,
    next: u64,
    buffer: Vec<u8>,
}

impl<'a> Pages<'a> {
    /// Creates a sink for the first pass, which only counts.
    pub(crate) fn counted() -> Pages<'a> {
        Pages {
            out: None,
            next: FIRST_TREE_PAGE,
            buffer: Vec::new(),
        }
    }

    /// Creates a sink for the second pass, and writes the meta pages and the freelist.
    pub(crate) fn written(out: &'a mut dyn Write, layout: &Layout) -> io::Result<Pages<'a>> {
        for number in 0..2 {
            out.write_all(&meta_page(number, layout))?;
        }
        let mut freelist = vec![0; PAGE_BYTES];
        freelist[..PAGE_HEADER_BYTES].copy_from_slice(&page_header(FREELIST_PAGE, FLAG_FREELIST, 0, 0));
        out.write_all(&freelist)?;
        Ok(Pages {
            out: Some(out),
            next: FIRST_TREE_PAGE,
            buffer: Vec::new(),
        })
    }

    /// Writes the bucket list, which must be sorted by name.
    pub(crate) fn finish(mut self, buckets: &[(&[u8], u64)]) -> io::Result<Layout> {
        let mut root = OpenPage::new(FLAG_LEAF);
        for (name, page) in buckets {
            let mut value = [0; BUCKET_BYTES];
            value[..8].copy_from_slice(&page.to_le_bytes());
            root.push(name, ELEMENT_IS_BUCKET.into(), &value);
        }
        let root = self.page(&root)?;
        Ok(Layout {
            root,
            pages: self.next,
        })
    }

    fn page(&mut self, page: &OpenPage) -> io::Result<u64> {
        let number = self.next;
        let pages = page.size().div_ceil(PAGE_BYTES);
        self.next += pages as u64;
        if let Some(out) = &mut self.out {
            self.buffer.clear();
            page.encode(number, (pages - 1) as u32, &mut self.buffer);
            self.buffer.resize(pages * PAGE_BYTES, 0);
            out.write_all(&self.buffer)?;
        }
        Ok(number)
    }
}

fn page_header(number: u64, flags: u16, count: u16, overflow: u32) -> [u8; PAGE_HEADER_BYTES] {
    let mut header = [0; PAGE_HEADER_BYTES];
    header[..8].copy_from_slice(&number.to_le_bytes());
    header[8..10].copy_from_slice(&flags.to_le_bytes());
    header[10..12].copy_from_slice(&count.to_le_bytes());
    header[12..].copy_from_slice(&overflow.to_le_bytes());
    header
}

/// Builds a meta page. Its transaction number equals its page number, because bbolt uses the parity to choose
/// which meta page to overwrite.
fn meta_page(number: u64, layout: &Layout) -> Vec<u8> {
    let mut page = Vec::with_capacity(PAGE_BYTES);
    page.extend_from_slice(&page_header(number, FLAG_META, 0, 0));
    for field in [MAGIC, VERSION, PAGE_BYTES as u32, 0] {
        page.extend_from_slice(&field.to_le_bytes());
    }
    for field in [layout.root, 0, FREELIST_PAGE, layout.pages, number] {
        page.extend_from_slice(&field.to_le_bytes());
    }
    let checksum = cfgstore_common::fnv1a(&page[PAGE_HEADER_BYTES..META_CHECKSUM]);
    page.extend_from_slice(&checksum.to_le_bytes());
    page.resize(PAGE_BYTES, 0);
    page
}

/// A page that is being filled. An element's `tag` is the child page in a branch, and the flags in a leaf.
struct OpenPage {
    flags: u16,
    elements: Vec<Element>,
    /// Keys and values, one after the other.
    data: Vec<u8>,
}

struct Element {
    tag: u64,
    start: usize,
    key_len: usize,
    value_len: usize,
}

impl OpenPage {
    fn new(flags: u16) -> OpenPage {
        OpenPage {
            flags,
            elements: Vec::new(),
            data: Vec::new(),
        }
    }

    fn size(&self) -> usize {
        PAGE_HEADER_BYTES + self.elements.len() * ELEMENT_BYTES + self.data.len()
    }

    /// Returns whether an element fits. An empty page accepts any size by using overflow pages.
    fn fits(&self, bytes: usize) -> bool {
        self.elements.is_empty() || self.size() + ELEMENT_BYTES + bytes <= PAGE_BYTES
    }

    fn push(&mut self, key: &[u8], tag: u64, value: &[u8]) {
        self.elements.push(Element {
            tag,
            start: self.data.len(),
            key_len: key.len(),
            value_len: value.len(),
        });
        self.data.extend_from_slice(key);
        self.data.extend_from_slice(value);
    }

    fn first_key(&self) -> &[u8] {
        self.elements
            .first()
            .map_or(&[], |first| &self.data[..first.key_len])
    }

    fn clear(&mut self) {
        self.elements.clear();
        self.data.clear();
    }

    /// The casts cannot truncate: values are far smaller than 4 GiB, and a 4 KiB page has few elements.
    fn encode(&self, number: u64, overflow: u32, out: &mut Vec<u8>) {
        let count = self.elements.len();
        out.extend_from_slice(&page_header(number, self.flags, count as u16, overflow));
        for (index, element) in self.elements.iter().enumerate() {
            let position = ((count - index) * ELEMENT_BYTES + element.start) as u32;
            if self.flags == FLAG_BRANCH {
                for field in [position, element.key_len as u32] {
                    out.extend_from_slice(&field.to_le_bytes());
                }
                out.extend_from_slice(&element.tag.to_le_bytes());
            } else {
                for field in [
                    element.tag as u32,
                    position,
                    element.key_len as u32,
                    element.value_len as u32,
                ] {
                    out.extend_from_slice(&field.to_le_bytes());
                }
            }
        }
        out.extend_from_slice(&self.data);
    }
}

/// Builds one bucket from keys in ascending order.
pub(crate) struct Tree {
    /// The open page of each level, leaf first. A level is added when the one below first fills up.
    levels: Vec<OpenPage>,
}

impl Tree {
    pub(crate) fn new() -> Tree {
        Tree {
            levels: vec![OpenPage::new(FLAG_LEAF)],
        }
    }

    pub(crate) fn push(&mut self, pages: &mut Pages<'_>, key: &[u8], value: &[u8]) -> io::Result<()> {
        assert!(value.len() < u32::MAX as usize - PAGE_BYTES);
        self.close_if_full(pages, 0, key.len() + value.len())?;
        self.levels[0].push(key, 0, value);
        Ok(())
    }

    fn close_if_full(&mut self, pages: &mut Pages<'_>, level: usize, bytes: usize) -> io::Result<()> {
        if self.levels[level].fits(bytes) {
            Ok(())
        } else {
            self.close(pages, level)
        }
    }

    /// Finishes the open page of a level, and enters it in the level above.
    fn close(&mut self, pages: &mut Pages<'_>, level: usize) -> io::Result<()> {
        let number = pages.page(&self.levels[level])?;
        let key = self.levels[level].first_key().to_vec();
        self.levels[level].clear();
        if self.levels.len() == level + 1 {
            self.levels.push(OpenPage::new(FLAG_BRANCH));
        }
        self.close_if_full(pages, level + 1, key.len())?;
        self.levels[level + 1].push(&key, number, &[]);
        Ok(())
    }

    /// Finishes the bucket; returns its root page.
    pub(crate) fn finish(mut self, pages: &mut Pages<'_>) -> io::Result<u64> {
        let mut level = 0;
        // Closing a page is always followed by a push, so no lower level is empty. The root ends up as a leaf
        // or with at least two children.
        while level + 1 < self.levels.len() {
            self.close(pages, level)?;
            level += 1;
        }
        pages.page(&self.levels[level])
    }
}
