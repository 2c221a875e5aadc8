//! The reasons why `cfgctl env setup` cannot plan to move a site's variables into the store. `wording/setup.rs` turns
//! each into an error with a hint.

use std::path::PathBuf;

use crate::application::NoDotenvReason;

#[derive(Debug, PartialEq)]
pub(crate) enum SetupError {
    /// --secret, --plain or --except was given, but nothing is imported, because the environment has variables.
    UnusedImportOptions { environment: String },
    /// The same for --descriptions.
    UnusedDescriptionsOption { environment: String },
    /// The environment is empty, and the site has a link, so its files may have lost the values to import.
    ImportFromLinkedSite {
        environment: String,
        linked_environment: String,
    },
    /// The environment is empty, and the application loads no dotenv file with variables.
    NothingToImport {
        environment: String,
        application: PathBuf,
        reason: NoDotenvReason,
    },
    /// The application has a link to another environment, and --replace was not given.
    LinkedToOtherEnvironment {
        directory: PathBuf,
        linked_environment: String,
        environment: String,
    },
    /// No directory that covers this application was named, and its layout suggests none.
    NoDirectoryToLink { application: PathBuf },
    /// --file names something that is no file.
    MissingFile(PathBuf),
    /// A dotenv file leads to this path outside the site, which none of the site's users can read.
    UnreadableExternalFile(PathBuf),
    /// These servers have different users, and any of them could serve the site.
    AmbiguousServers(Vec<String>),
    /// These servers seem to run the site, but the site's owner could have faked the evidence.
    UntrustedServers(Vec<String>),
    /// The site's code could only be run as root.
    NoUnprivilegedUser,
}
