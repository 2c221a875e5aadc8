//! Decides with which dotenv library (the *reader*), and from which files, an application reads its variables. The
//! libraries parse quotes and references differently, so an import must follow the right one.

use std::io::ErrorKind;
use std::path::Path;

use cfgstore_documents::Dialect;
use cfgstore_import::{DOTENV_DUMP, DotenvLibrary};
use cfgstore_links::dotenv::{self, ReadText};
use cfgstore_links::frameworks::{Framework, cakephp, composer, laravel, symfony, wordpress};
use clap::ValueEnum;

use crate::access::SiteReader;

const SYMFONY_LIBRARY: &str = "vendor/symfony/dotenv/Dotenv.php";
const PHPDOTENV_LIBRARY: &str = "vendor/vlucas/phpdotenv/src/Dotenv.php";
const SYMFONY_MARKER_FILES: [&str; 5] = [
    symfony::CONSOLE,
    "symfony.lock",
    symfony::LOCAL_DOTENV,
    ".env.dist",
    DOTENV_DUMP,
];

/// The library and the files from which an application gets its variables. With no reader or no files, the import
/// detects them.
#[derive(Clone, Default)]
pub struct DotenvSources {
    pub reader: Option<DotenvLibrary>,
    /// The paths below the application. A later one wins, and a missing one is skipped.
    pub files: Vec<String>,
}

impl DotenvSources {
    /// Returns the reader and the files that a framework implies. The parts that an import detects by itself stay
    /// empty.
    pub fn for_framework(
        framework: Framework,
        site_reader: &SiteReader,
        application: &Path,
    ) -> DotenvSources {
        let dotenv = framework.dotenv(application, None, &|file| site_reader.text_of(file));
        let (reader, files) = match (dotenv.dialect, framework) {
            (Dialect::Codeigniter, _) => (DotenvLibrary::Codeigniter, dotenv.files),
            (Dialect::Cakephp, _) => (DotenvLibrary::Cakephp, dotenv.files),
            (_, Framework::Bedrock) if dotenv.files.len() > 1 => (DotenvLibrary::Phpdotenv, dotenv.files),
            (_, Framework::Bedrock | Framework::Laravel) => (DotenvLibrary::Phpdotenv, Vec::new()),
            // For the others, the import looks at the installed packages, which tell more than the framework.
            _ => return DotenvSources::default(),
        };
        DotenvSources {
            reader: Some(reader),
            files,
        }
    }
}

/// Returns the library that an application has, judging by its packages. The list is empty if there is no sign of one,
/// and has two entries if it is Symfony's in an unknown version.
pub(super) fn detect_readers(site_reader: &SiteReader, application: &Path) -> Vec<DotenvLibrary> {
    let requires = |package| file_contains(site_reader, application, composer::MANIFEST, package);
    let has_only_phpdotenv =
        has_file(application, PHPDOTENV_LIBRARY) && !has_file(application, SYMFONY_LIBRARY);
    let has_phpdotenv = requires("vlucas/phpdotenv") || requires("laravel/framework") || has_only_phpdotenv;

    // Laravel always uses phpdotenv. Another application uses it if it has that package, and does not require
    // Symfony's.
    if has_file(application, laravel::CONSOLE) || (has_phpdotenv && !requires("symfony/dotenv")) {
        vec![DotenvLibrary::Phpdotenv]
    } else if file_contains(site_reader, application, SYMFONY_LIBRARY, "resolveLoadedVars") {
        // Symfony changed how it resolves references in patch releases of several branches, so its code tells more than
        // its version.
        vec![DotenvLibrary::Symfony]
    } else if has_file(application, SYMFONY_LIBRARY) {
        vec![DotenvLibrary::SymfonyLegacy]
    } else if requires("symfony/dotenv")
        || SYMFONY_MARKER_FILES
            .iter()
            .any(|file| has_file(application, file))
    {
        vec![DotenvLibrary::Symfony, DotenvLibrary::SymfonyLegacy]
    } else {
        Vec::new()
    }
}

/// Returns whether the application has a file. One that this user cannot examine counts, so that reading it fails with
/// an error.
pub fn has_file(application: &Path, file: &str) -> bool {
    match application.join(file).metadata() {
        Ok(found) => found.is_file(),
        Err(error) => error.kind() == ErrorKind::PermissionDenied,
    }
}

/// Returns whether one of the application's files contains a word.
pub(super) fn file_contains(site_reader: &SiteReader, application: &Path, file: &str, word: &str) -> bool {
    let found = site_reader.read(&application.join(file), cfgstore_import::MAX_FILE_BYTES);
    found.is_ok_and(|file| String::from_utf8_lossy(&file.bytes).contains(word))
}

/// Returns the word that stands for a reader after --reader.
pub fn reader_option_value(reader: DotenvLibrary) -> String {
    let value = reader.to_possible_value();
    value.map(|value| value.get_name().to_owned()).unwrap_or_default()
}

/// The likely reason why an application loads no dotenv file.
#[derive(Debug, PartialEq)]
pub enum NoDotenvReason {
    /// The directory above has such a file.
    IsSubfolder,
    /// WordPress itself loads no dotenv file.
    PlainWordpress,
    /// CakePHP comes with its loader commented out.
    DisabledInCakephp,
    Unknown,
}

impl NoDotenvReason {
    pub fn guess(framework: Framework, site_reader: &SiteReader, application: &Path) -> NoDotenvReason {
        let has_files = |folder: &Path| !dotenv::loaded_files(site_reader, folder, None).is_empty();
        if application.parent().is_some_and(has_files) {
            NoDotenvReason::IsSubfolder
        } else if framework == Framework::Other && wordpress::is_in_use(application) {
            NoDotenvReason::PlainWordpress
        } else if framework == Framework::Cakephp {
            NoDotenvReason::DisabledInCakephp
        } else {
            NoDotenvReason::Unknown
        }
    }

    /// Returns whether the application's code is known to ignore its dotenv file.
    pub fn is_loader_disabled(framework: Framework, site_reader: &SiteReader, application: &Path) -> bool {
        // Look for a line that uses the library, and is no comment.
        let loads = |line: &str| line.contains("Dotenv") && !line.trim().starts_with(['/', '#', '*']);
        framework == Framework::Cakephp
            && !site_reader
                .text_of(&application.join(cakephp::LOADER))
                .lines()
                .any(loads)
    }
}
