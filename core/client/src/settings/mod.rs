//! A client's settings: which store it uses, as whom, and where its files are.

pub(crate) mod credentials;
pub(crate) mod environment;
pub mod token;
pub mod trust;

pub(crate) mod address;
pub mod container;
pub(crate) mod security;

pub mod host;
mod wording;

pub mod join_token;

pub mod cfgctl_variables;

pub(crate) mod requirement;

pub(crate) mod options;
pub(crate) mod selection;
