//! The findings of `cfgctl doctor` as types, each with its level, its message and its remedy. Every module here words
//! the findings of the check with the same name. Short ones are worded where they are found.

pub mod cluster;
pub mod files;
pub mod hidden_fields;
pub mod host_server;
pub mod probe;
pub mod service;
pub mod sites;
pub mod start;
