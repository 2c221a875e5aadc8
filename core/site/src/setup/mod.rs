//! The decisions of `cfgctl env setup`, which has four steps: plan, import, prove and link.
//!
//! [`SetupPlan`] examines the site, and `cfgctl` imports the files that it names. [`ProvenSite::prove`] runs the
//! [`Proof`], and [`ProvenSite::link`] writes the links. Only that last step changes what the site gets.

mod error;
#[cfg(test)]
mod examples;
mod link_options;
mod options;

mod users;

mod record;

mod plan;

mod server_variables;

mod findings;
mod runner;

mod arrival;
mod comparison;

mod proof;

mod linking;

pub use arrival::Propagation;
pub use comparison::{ChangeCause, ConfigComparison, ConfigMismatch};
pub(crate) use error::SetupError;
pub use findings::{NextStep, SetupWarning};
pub use linking::{MovedSite, ProvenSite};
pub use options::{SetupOptions, StoreState};
pub use plan::SetupPlan;
pub(crate) use proof::ConfigLoadFailed;
pub use proof::{Proof, ProofReport};
pub use runner::LoadFailure;
pub use users::UserTask;
