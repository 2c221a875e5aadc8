//! Plans and proves the move of a site. Only the link at its end changes what the site gets.

mod options;
mod users;

mod record;

mod plan;

mod findings;
mod proof;

pub use findings::{Gap, NextStep};
pub use options::{SetupOptions, StoreFacts};
pub use plan::Plan;
pub use proof::{Checked, LoadFailure, Proof};
pub use users::Task;
