//! Plans and proves the move of a site. Only the link at its end changes what the site gets.

mod options;
mod users;

mod record;

mod plan;

mod runner;

mod arrival;

mod findings;
mod proof;

pub use arrival::Arrival;
pub use findings::{Gap, NextStep};
pub use options::{SetupOptions, StoreFacts};
pub use plan::Plan;
pub use proof::{Checked, Proof, Proven};
pub use runner::LoadFailure;
pub use users::Task;
