//! Decides with which dotenv library (the *reader*), and from which files, an application reads its variables. The
//! libraries parse quotes and references differently, so an import must follow the right one.

use std::io::ErrorKind;
use std::path::Path;

use cfgstore_documents::Dialect;
use cfgstore_import::{DUMP, Reader};
use cfgstore_links::dotenv::{self, ReadText};
use cfgstore_links::frameworks::{Framework, cakephp, composer, laravel, symfony, wordpress};
use clap::ValueEnum;

use crate::access::SiteReader;

const SYMFONY_LIBRARY: &str = "vendor/symfony/dotenv/Dotenv.php";
const PHPDOTENV_LIBRARY: &str = "vendor/vlucas/phpdotenv/src/Dotenv.php";
const SIGNS_OF_SYMFONY: [&str; 5] = [
    symfony::CONSOLE,
    "symfony.lock",
    symfony::LOCAL,
    ".env.dist",
    DUMP,
];

/// The library and the files from which an application gets its variables. With no reader or no files, the import
/// detects them.
#[derive(Clone, Default)]
pub struct Sources {
    pub reader: Option<Reader>,
    /// The paths below the application. A later one wins, and a missing one is skipped.
    pub files: Vec<String>,
}

impl Sources {
    /// Returns the reader and the files that a framework implies. The parts that an import detects by itself stay
    /// empty.
    pub fn of(framework: Framework, site: &SiteReader, application: &Path) -> Sources {
        let dotenv = framework.dotenv(application, None, &|file| site.text_of(file));
        let (reader, files) = match (dotenv.dialect, framework) {
            (Dialect::Codeigniter, _) => (Reader::Codeigniter, dotenv.files),
            (Dialect::Cakephp, _) => (Reader::Cakephp, dotenv.files),
            (_, Framework::Bedrock) if dotenv.files.len() > 1 => (Reader::Phpdotenv, dotenv.files),
            (_, Framework::Bedrock | Framework::Laravel) => (Reader::Phpdotenv, Vec::new()),
            // For the others, the import looks at the installed packages, which tell more than the framework.
            _ => return Sources::default(),
        };
        Sources {
            reader: Some(reader),
            files,
        }
    }
}

/// Returns the library that an application has, judging by its packages. The list is empty if there is no sign of one,
/// and has two entries if it is Symfony's in an unknown version.
pub(super) fn installed_readers(site: &SiteReader, application: &Path) -> Vec<Reader> {
    let requires = |package| mentions(site, application, composer::MANIFEST, package);
    let has_only_phpdotenv = has(application, PHPDOTENV_LIBRARY) && !has(application, SYMFONY_LIBRARY);
    let has_phpdotenv = requires("vlucas/phpdotenv") || requires("laravel/framework") || has_only_phpdotenv;

    // Laravel always uses phpdotenv. Another application uses it if it has that package, and does not require
    // Symfony's.
    if has(application, laravel::CONSOLE) || (has_phpdotenv && !requires("symfony/dotenv")) {
        vec![Reader::Phpdotenv]
    } else if mentions(site, application, SYMFONY_LIBRARY, "resolveLoadedVars") {
        // Symfony changed how it resolves references in patch releases of several branches, so its code tells more than
        // its version.
        vec![Reader::Symfony]
    } else if has(application, SYMFONY_LIBRARY) {
        vec![Reader::SymfonyLegacy]
    } else if requires("symfony/dotenv") || SIGNS_OF_SYMFONY.iter().any(|file| has(application, file)) {
        vec![Reader::Symfony, Reader::SymfonyLegacy]
    } else {
        Vec::new()
    }
}

/// Returns whether the application has a file. One that this user cannot examine counts, so that reading it fails with
/// an error.
pub fn has(application: &Path, file: &str) -> bool {
    match application.join(file).metadata() {
        Ok(found) => found.is_file(),
        Err(error) => error.kind() == ErrorKind::PermissionDenied,
    }
}

/// Returns whether one of the application's files contains a word.
pub(super) fn mentions(site: &SiteReader, application: &Path, file: &str, word: &str) -> bool {
    let found = site.read(&application.join(file), cfgstore_import::MAX_FILE_BYTES);
    found.is_ok_and(|file| String::from_utf8_lossy(&file.bytes).contains(word))
}

/// Returns the word that stands for a reader after --reader.
pub fn name_of_reader(reader: Reader) -> String {
    let value = reader.to_possible_value();
    value.map(|value| value.get_name().to_owned()).unwrap_or_default()
}

/// The likely reason why an application loads no dotenv file.
pub enum NoDotenv {
    /// The directory above has such a file.
    IsSubfolder,
    /// WordPress itself loads no dotenv file.
    PlainWordpress,
    /// CakePHP comes with its loader commented out.
    DisabledInCakephp,
    Unknown,
}

impl NoDotenv {
    pub fn of(framework: Framework, site: &SiteReader, application: &Path) -> NoDotenv {
        let has_files = |folder: &Path| !dotenv::files(site, folder, None).is_empty();
        if application.parent().is_some_and(has_files) {
            NoDotenv::IsSubfolder
        } else if framework == Framework::Other && wordpress::is_in_use(application) {
            NoDotenv::PlainWordpress
        } else if framework == Framework::Cakephp {
            NoDotenv::DisabledInCakephp
        } else {
            NoDotenv::Unknown
        }
    }

    /// Returns whether the application's code is known to ignore its dotenv file.
    pub fn is_ignored(framework: Framework, site: &SiteReader, application: &Path) -> bool {
        // Look for a line that uses the library, and is no comment.
        let loads = |line: &str| line.contains("Dotenv") && !line.trim().starts_with(['/', '#', '*']);
        framework == Framework::Cakephp
            && !site
                .text_of(&application.join(cakephp::LOADER))
                .lines()
                .any(loads)
    }
}
