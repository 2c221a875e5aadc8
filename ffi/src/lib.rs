//! The C ABI of cfgstore. Its specification, `include/cfgstore.h`, is generated from this crate, so the
//! documentation here is written for C programmers.
//!
//! - `boundary` converts pointers to values and panics to statuses. It holds all unsafe code. No panic may
//!   unwind into C, so the extern functions run their bodies through it.
//! - The other modules define the handles and their functions.
//!
//! Names follow C conventions. Enum arguments are integers here, because C may pass any value.

// The header's rules are the safety contract of every function.
#![allow(non_camel_case_types, clippy::missing_safety_doc)]

mod boundary;
mod call;
mod error;
mod expiry;
mod fenced;
mod flag;
mod freshness;
mod info;
mod instances;
mod lock;
mod lookup;
mod options;
mod path;
mod queue;
mod recipes;
mod registration;
mod result;
mod share;
mod status;
mod store;
mod trace;
mod txn;
mod typed;
mod value_watch;
mod version;
mod view;
mod watch;

pub use call::*;
pub use error::*;
pub use expiry::*;
pub use flag::*;
pub use freshness::*;
pub use info::*;
pub use instances::*;
pub use lock::*;
pub use lookup::*;
pub use options::*;
pub use path::*;
pub use queue::*;
pub use recipes::*;
pub use registration::*;
pub use result::*;
pub use share::*;
pub use status::*;
pub use store::*;
pub use trace::*;
pub use txn::*;
pub use typed::*;
pub use value_watch::*;
pub use version::*;
pub use view::*;
pub use watch::*;
