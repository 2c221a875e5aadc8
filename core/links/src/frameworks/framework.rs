//! Recognises an application's framework. Everything that depends on it, such as the dotenv files, starts here.

use std::path::Path;

use cfgstore_documents::Dialect;

use super::{cakephp, codeigniter, drupal, laravel, symfony, wordpress};

/// A framework whose way to load dotenv files is known. Bedrock is a layout for WordPress that uses such files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Framework {
    Laravel,
    Symfony,
    Bedrock,
    Drupal,
    Codeigniter,
    Cakephp,
    Other,
}

impl Framework {
    /// All frameworks, in the order in which the option `--framework` lists them.
    pub const ALL: [Framework; 7] = [
        Framework::Laravel,
        Framework::Symfony,
        Framework::Bedrock,
        Framework::Drupal,
        Framework::Codeigniter,
        Framework::Cakephp,
        Framework::Other,
    ];

    /// Recognises the framework by the files in an application's directory.
    pub fn of(application: &Path) -> Framework {
        if laravel::is_in_use(application) {
            Framework::Laravel
        } else if codeigniter::is_in_use(application) {
            Framework::Codeigniter
        } else if cakephp::is_in_use(application) {
            Framework::Cakephp
        } else if drupal::is_in_use(application) {
            Framework::Drupal
        } else if wordpress::is_in_use(application) && application.join(wordpress::BEDROCK_LOADER).is_file() {
            Framework::Bedrock
        } else if symfony::is_in_use(application) {
            Framework::Symfony
        } else {
            Framework::Other
        }
    }

    /// Returns the lowercase name by which options and stored records refer to the framework.
    pub fn key(self) -> &'static str {
        match self {
            Framework::Laravel => "laravel",
            Framework::Symfony => "symfony",
            Framework::Bedrock => "bedrock",
            Framework::Drupal => "drupal",
            Framework::Codeigniter => "codeigniter",
            Framework::Cakephp => "cakephp",
            Framework::Other => "other",
        }
    }

    /// Returns the framework with this [`key`](Framework::key). A key of a later version gives [`Framework::Other`].
    pub fn from_key(key: &str) -> Framework {
        let known = Framework::ALL
            .into_iter()
            .find(|framework| framework.key() == key);
        known.unwrap_or(Framework::Other)
    }

    /// Returns the folders into which the application's requests write.
    pub fn writable_folders(self) -> &'static [&'static str] {
        match self {
            Framework::Laravel => laravel::WRITABLE_FOLDERS,
            Framework::Symfony => symfony::WRITABLE_FOLDERS,
            Framework::Drupal => drupal::WRITABLE_FOLDERS,
            Framework::Codeigniter => codeigniter::WRITABLE_FOLDERS,
            Framework::Cakephp => cakephp::WRITABLE_FOLDERS,
            // An unknown framework may be a plain WordPress.
            Framework::Bedrock | Framework::Other => wordpress::WRITABLE_FOLDERS,
        }
    }

    /// Returns the syntax of the application's dotenv files, and the names of those that it looks for under an
    /// `APP_ENV`. A later file wins. `read_text` reads a file of the application.
    pub fn dotenv(
        self,
        application: &Path,
        app_env: Option<&str>,
        read_text: &dyn Fn(&Path) -> String,
    ) -> Dotenv {
        let exists = |name: &str| application.join(name).is_file();
        let with_files = |dialect: Dialect, names: &[&str]| Dotenv {
            dialect,
            files: names.iter().map(ToString::to_string).collect(),
        };

        match self {
            Framework::Laravel => Dotenv {
                dialect: Dialect::Phpdotenv,
                files: vec![laravel::app_env_dotenv_file(app_env, exists).unwrap_or_else(|| ".env".into())],
            },
            Framework::Codeigniter => with_files(Dialect::Codeigniter, &[".env"]),
            Framework::Cakephp if exists(cakephp::DOTENV) => with_files(Dialect::Cakephp, &[cakephp::DOTENV]),
            Framework::Bedrock => {
                // Only some versions of Bedrock also load `.env.local`.
                if read_text(&application.join(wordpress::BEDROCK_LOADER)).contains(".env.local") {
                    with_files(Dialect::Phpdotenv, &wordpress::BEDROCK_FILES)
                } else {
                    with_files(Dialect::Phpdotenv, &[".env"])
                }
            }
            // Symfony's rules also apply to any other application that has Symfony's console, as a Drupal site may.
            _ if self == Framework::Symfony || symfony::is_in_use(application) => Dotenv {
                dialect: Dialect::Symfony,
                files: symfony::dotenv_files(app_env, exists),
            },
            // Any other application is assumed to load `.env` and `.env.local`, as Bedrock does.
            _ => with_files(Dialect::Phpdotenv, &wordpress::BEDROCK_FILES),
        }
    }
}

/// How an application loads its variables.
pub struct Dotenv {
    /// The syntax of its files.
    pub dialect: Dialect,
    /// The paths of the files below the application's directory. They need not exist.
    pub files: Vec<String>,
}
