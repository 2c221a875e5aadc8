//! A revision, together with the store in which it counts.

use cfgstore_proto::etcdserverpb::ResponseHeader;

/// A revision of one store. Those of different stores cannot be compared.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StoreRevision {
    /// The id of the store's cluster, or 0 if that is unknown.
    pub cluster_id: u64,
    /// The revision of a write.
    pub revision: i64,
}

impl StoreRevision {
    /// Returns whether the state at this revision has every write up to `other`.
    #[inline]
    pub fn includes(self, other: StoreRevision) -> bool {
        self.cluster_id == other.cluster_id && self.revision >= other.revision
    }
}

impl From<Option<ResponseHeader>> for StoreRevision {
    #[inline]
    fn from(header: Option<ResponseHeader>) -> StoreRevision {
        let ResponseHeader {
            cluster_id, revision, ..
        } = header.unwrap_or_default();
        StoreRevision { cluster_id, revision }
    }
}
