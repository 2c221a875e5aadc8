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
pub use destination::{ExportTarget, check_export_folder};
pub use layout::{DeploymentLayout, placeholder_links};
pub(crate) use layout::{is_named_by_date, may_be_switched};
pub(crate) use loading::{LoadError, MAX_INPUT_BYTES};
pub use loading::{
    find_dotenv_files, list_vault_secrets, load_directory, load_dotenv_values, load_file, load_values_from,
    read_input_file,
};
pub use named::{DirectoryArgument, resolve_link_directory};
pub use outranking::{OverridingFiles, find_overriding_files};
pub use record::SiteRecord;
pub use sources::{DotenvSources, NoDotenvReason, has_file, reader_option_value};
pub use surprises::{ImportWarning, ImportedFiles};
