//! Finds the value that a read returns.
//!
//! A [`Store`] decides which snapshot of the mirror reads see (its *view*). A [`Scope`] is a key prefix in a
//! store, or several layers, with one *slot* for each key and path that was read, and its last listings. These record
//! the last view in which they were current. After a change, a [`Reader`] looks up only those that the changed keys
//! may affect, and takes their values from the store's cache, which decodes each once. The [`Registry`] keeps stores and
//! scopes across requests. While a release runs, the [`GroupAssigner`] decides which of its two values a key has for the request.

mod cache;
mod changes;
mod clock;
mod environment;
mod flag;
mod frozen;
mod groups;
mod list;
mod names;
mod reader;
mod registry;
mod released;
mod scope;
mod section;
mod segment;
mod services;
mod slots;
mod store;
mod stringables;
mod suggestion;
mod unwrap;
mod value;
mod version;
mod watched;

pub use clock::{now_ms, now_ns, use_vdso_clock};
pub use flag::CompiledFlag;
pub use frozen::FrozenView;
pub use groups::GroupAssigner;
pub use list::nest_by_slashes;
pub use reader::{ReadResult, Reader};
pub use registry::Registry;
pub use scope::{Scope, describe};
pub use segment::share_values;
pub use services::Instances;
pub use slots::{Presence, Slot};
pub use store::Store;
pub use stringables::Stringables;
pub use value::Value;
pub use watched::ValueWatchStore;
