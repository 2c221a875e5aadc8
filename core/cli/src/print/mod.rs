//! Turns results into text and JSON. Nothing here calls the store.

pub mod author;
pub mod leased;
pub mod owner;
pub mod restore;
pub mod rotation;
pub mod rules;
pub mod secrets;
pub mod tokens;
mod warnings;

pub mod difference;
pub mod env;
pub mod show;

pub mod change_set;

pub use warnings::warnings;
