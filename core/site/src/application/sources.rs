//! Chooses a framework's files and reader, for `env setup`, `clean` and `unlink`.

use std::path::Path;

use cfgstore_import::Reader;
use cfgstore_links::dotenv::{self, text_of};
use cfgstore_links::frameworks::{cakephp, codeigniter, drupal, laravel, symfony, wordpress};

use crate::arguments::env::Framework;

impl Framework {
    pub fn of(application: &Path) -> Framework {
        match application {
            it if laravel::is_in_use(it) => Framework::Laravel,
            it if codeigniter::is_in_use(it) => Framework::Codeigniter,
            it if cakephp::is_in_use(it) => Framework::Cakephp,
            it if drupal::is_in_use(it) => Framework::Drupal,
            it if wordpress::is_in_use(it) && it.join(wordpress::BEDROCK_LOADER).is_file() => {
                Framework::Bedrock
            }
            it if symfony::is_in_use(it) => Framework::Symfony,
            _ => Framework::Other,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Framework::Laravel => "Laravel",
            Framework::Symfony => "Symfony",
            Framework::Bedrock => "Bedrock",
            Framework::Drupal => "Drupal",
            Framework::Codeigniter => "CodeIgniter",
            Framework::Cakephp => "CakePHP",
            Framework::Other => "none that is known",
        }
    }

    /// Returns the reader and the files, as far as an import would not find them itself.
    pub fn sources(self, application: &Path) -> Sources {
        let (reader, names): (_, &[&str]) = match self {
            Framework::Codeigniter => (Reader::Codeigniter, &[".env"]),
            Framework::Cakephp if application.join(cakephp::DOTENV).exists() => {
                (Reader::Cakephp, &[cakephp::DOTENV])
            }
            Framework::Bedrock
                if text_of(&application.join(wordpress::BEDROCK_LOADER)).contains(".env.local") =>
            {
                (Reader::Phpdotenv, &wordpress::BEDROCK_FILES)
            }
            Framework::Bedrock | Framework::Laravel => (Reader::Phpdotenv, &[]),
            _ => return Sources::default(),
        };
        Sources {
            reader: Some(reader),
            files: names.iter().map(ToString::to_string).collect(),
        }
    }

    /// Returns the folders into which the application's requests write.
    pub fn written_folders(self) -> &'static [&'static str] {
        match self {
            Framework::Laravel => laravel::WRITTEN,
            Framework::Symfony => symfony::WRITTEN,
            Framework::Drupal => drupal::WRITTEN,
            Framework::Codeigniter => codeigniter::WRITTEN,
            Framework::Cakephp => cakephp::WRITTEN,
            Framework::Bedrock | Framework::Other => wordpress::WRITTEN,
        }
    }

    /// Returns whether the application's code is known to ignore its dotenv file.
    pub fn ignores_dotenv(self, application: &Path) -> bool {
        let loads = |line: &str| line.contains("Dotenv") && !line.trim().starts_with(['/', '#', '*']);
        self == Framework::Cakephp && !text_of(&application.join(cakephp::LOADER)).lines().any(loads)
    }

    /// Says what to do with an application that has no dotenv file.
    pub fn advice_without_dotenv(self, application: &Path) -> &'static str {
        match self {
            _ if application
                .parent()
                .is_some_and(|it| !dotenv::files(it, None).is_empty()) =>
            {
                "the directory above it has one, so name that if it is the application's"
            }
            Framework::Other if wordpress::is_in_use(application) => {
                "plain WordPress has its settings in wp-config.php, so use the plugin of docs/wordpress.md. Put no .env into its folder, which the web server offers to everybody"
            }
            Framework::Cakephp => {
                "enable the dotenv block in config/bootstrap.php and write config/.env, or move app_local.php as in docs/existing-applications.md"
            }
            _ => {
                "name the application's directory, or its file with --file. For settings in PHP files or in the web server, see docs/existing-applications.md"
            }
        }
    }
}

/// How an application's files are read. The default leaves both to the import.
#[derive(Clone, Default)]
pub struct Sources {
    pub reader: Option<Reader>,
    /// The paths below the application. A later one wins, and a missing one is skipped.
    pub files: Vec<String>,
}
