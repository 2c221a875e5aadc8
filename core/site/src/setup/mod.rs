//! `cfgctl env setup`, which *moves* a site: it imports the site's dotenv files into the store, and links its
//! directory. This module plans the move, and checks that the application gets the same configuration. Only the link at
//! the end changes what the site gets.

mod error;
mod options;

mod users;

mod record;

mod plan;

mod runner;

mod arrival;

mod findings;
mod proof;

pub use arrival::Propagation;
pub(crate) use error::SetupError;
pub use findings::{NextStep, SetupWarning};
pub use options::{SetupOptions, StoreState};
pub use plan::SetupPlan;
pub(crate) use proof::{ChangeCause, ConfigCheckError};
pub use proof::{ConfigCheck, ConfigCheckReport, ConfigComparison};
pub use runner::LoadFailure;
pub use users::UserTask;
