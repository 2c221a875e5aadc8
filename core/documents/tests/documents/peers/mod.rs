//! Compares readers and printers with the usual readers of their formats, on generated files. A file is read
//! alike or refused with a cause, and never read differently.

mod batch;
mod env;
mod properties;
mod toml;
mod yaml;
