//! The parameters of a watch.

use bytes::Bytes;
use cfgstore_proto::etcdserverpb::WatchCreateRequest;
use cfgstore_proto::etcdserverpb::watch_create_request::FilterType;
use cfgstore_store::{Caller, KeyRange, Record, State};

/// The key range, filters and options of one watch.
#[derive(Debug)]
pub(super) struct Spec {
    key: Bytes,
    range_end: Bytes,
    /// The first revision to report. 0 means the next one.
    pub start_revision: i64,
    no_put: bool,
    no_delete: bool,
    /// The caller, if each event must be checked against its rights.
    pub limited_reader: Option<Caller>,
    pub prev_kv: bool,
    pub fragment: bool,
    pub progress_notify: bool,
}

impl Spec {
    pub fn new(request: &WatchCreateRequest) -> Spec {
        let filtered = |filter: FilterType| request.filters.contains(&(filter as i32));
        // An empty key means the smallest one.
        let key = if request.key.is_empty() {
            &b"\0"[..]
        } else {
            &request.key
        };
        Spec {
            // Copy the keys, because a slice would keep the request buffer alive as long as the watch.
            key: Bytes::copy_from_slice(key),
            range_end: Bytes::copy_from_slice(&request.range_end),
            // As in etcd, a negative revision requests the whole history.
            start_revision: match request.start_revision {
                ..0 => 1,
                revision => revision,
            },
            no_put: filtered(FilterType::Noput),
            no_delete: filtered(FilterType::Nodelete),
            limited_reader: None,
            prev_kv: request.prev_kv,
            fragment: request.fragment,
            progress_notify: request.progress_notify,
        }
    }

    pub fn keys(&self) -> KeyRange<'_> {
        KeyRange::new(&self.key, &self.range_end)
    }

    /// Returns whether `record` passes the event filters. Does not check that its key is in the range.
    pub fn wants(&self, state: &State, record: &Record) -> bool {
        if let Some(caller) = &self.limited_reader {
            let access = state.auth().access(caller);
            if !access.is_ok_and(|access| access.may_read(KeyRange::Single(record.key()))) {
                return false;
            }
        }
        if record.is_tombstone() {
            !self.no_delete
        } else {
            // A watcher would take the placeholder for a value. A later event of the key always follows.
            !self.no_put && !state.is_redacted(record)
        }
    }
}
