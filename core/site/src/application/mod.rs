//! Examines an application's directory: its copies such as releases, its dotenv files and the library that reads them,
//! and the record that `cfgctl env setup` keeps of it.

pub mod compose;
pub mod containers;
mod destination;
mod named;
mod outranking;
pub mod printing;
mod sources;

mod layout;
mod loading;
mod record;

mod surprises;

pub use cfgstore_links::frameworks::Framework;
pub use destination::Destination;
pub use layout::{Layout, links_of};
pub(crate) use loading::{LoadError, MAX_INPUT_BYTES};
pub use loading::{find_files, load_directory, load_file, own_values, read_named, values_from, vault};
pub use named::{NamedDirectory, directory_named};
pub use outranking::{Outranking, outranking};
pub use record::SiteRecord;
pub use sources::{NoDotenv, Sources, has, name_of_reader};
pub use surprises::{ImportWarning, Imported};
