//! What remains of the records that a full journal has dropped: the folders in which the client knows something.

use std::collections::BTreeMap;

use cfgstore_client::paths::path;

/// Beyond this number of folders, a record counts as one of the whole store.
pub(super) const MAX_FOLDERS: usize = 256;
const MAX_FOLDER_BYTES: usize = 1_024;

/// Which keys of a folder the dropped records may have covered.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Depth {
    Children,
    Descendants,
}

/// The summary of some dropped records.
#[derive(Clone, Copy)]
pub(super) struct Trace {
    /// The oldest of their revisions.
    pub revision: i64,
    /// Whether any of them may have found a key.
    pub has_keys: bool,
}

impl Trace {
    fn merged(self, other: Trace) -> Trace {
        Trace {
            revision: self.revision.min(other.revision),
            has_keys: self.has_keys || other.has_keys,
        }
    }
}

#[derive(Default)]
pub(super) struct Forgotten {
    pub folders: BTreeMap<(Vec<u8>, Depth), Trace>,
}

impl Forgotten {
    /// Keeps of the record of a key or a prefix only that something in its folder is known.
    pub fn add(&mut self, name: &[u8], depth: Depth, trace: Trace) {
        let mut place = match name.get(..MAX_FOLDER_BYTES) {
            Some(start) => (folder_of(start).to_vec(), Depth::Descendants),
            None => (folder_of(name).to_vec(), depth),
        };
        if !self.folders.contains_key(&place) && self.folders.len() >= MAX_FOLDERS {
            place = (Vec::new(), Depth::Descendants);
        }
        let known = self.folders.entry(place).or_insert(trace);
        *known = known.merged(trace);
    }

    /// Returns the summary of the records that may concern a watch of `name`.
    pub fn trace_for(&self, name: &[u8]) -> Option<Trace> {
        let is_parent = |folder: &[u8]| {
            folder_of(name) == folder || path::documents(name).any(|(key, _)| folder_of(key) == folder)
        };
        let overlaps = |folder: &[u8], depth| match depth {
            Depth::Children => folder.starts_with(name) || is_parent(folder),
            Depth::Descendants => folder.starts_with(name) || name.starts_with(folder),
        };
        let traces = self
            .folders
            .iter()
            .filter(|((folder, depth), _)| overlaps(folder, *depth));
        traces.map(|(_, &trace)| trace).reduce(Trace::merged)
    }
}

/// Returns a name up to and including its last slash.
fn folder_of(name: &[u8]) -> &[u8] {
    let last_slash = name.iter().rposition(|&byte| byte == b'/');
    &name[..last_slash.map_or(0, |slash| slash + 1)]
}
