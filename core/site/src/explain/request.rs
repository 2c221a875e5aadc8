//! Turns the directory in `cfgctl env explain DIR` into a question about a web request. It finds the site's front page,
//! the server that would run it, and the variables that this server sets.

use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_client::{Error, ErrorKind, cause, container};
use cfgstore_links::app_env::APP_ENV;
use cfgstore_links::deployment::copies_live_first;
use cfgstore_links::dotenv::ReadText;
use cfgstore_links::{ProcessEnv, document_roots};

use super::answer::AnswerNote;
use super::query::{ExplainQuery, Subject};
use crate::access::SiteReader;
use crate::link::parse_apache_set_env;
use crate::php::PhpRuntime;

/// The options of `cfgctl env explain DIR`.
pub struct RequestOptions<'a> {
    /// A site's directory, or one of its scripts.
    pub path: &'a Path,
    /// The name or address of the pool of php-fpm that serves the site.
    pub pool: Option<&'a str>,
    /// The `APP_ENV` that the web server passes with each request.
    pub app_env: Option<&'a String>,
}

impl ExplainQuery {
    pub fn for_request(options: &RequestOptions<'_>, timeout: Duration) -> Result<ExplainQuery, Error> {
        let script = find_entry_script(options.path)?;

        let mut servers = PhpRuntime::find_servers(options.pool, timeout);
        if let (Some(pool), []) = (options.pool, &servers[..]) {
            let message = cause!("found no running php-fpm with a pool named {pool}");
            return Err(Error::new(
                ErrorKind::InvalidArgument,
                message.hint("`sudo cfgctl doctor` lists the pools"),
            ));
        }
        // With exactly one server, the question is about that one, and `servers` becomes empty. With several, only the
        // user knows which serves the site. The question then assumes default settings, and each server that differs
        // from those gets a note below.
        let php = if servers.len() == 1 {
            servers.remove(0)
        } else {
            PhpRuntime::default()
        };

        let htaccess = script.with_file_name(".htaccess");
        let apache_variables = parse_apache_set_env(&SiteReader::default().text_of(&htaccess));
        let server_variables = vec![
            (htaccess.display().to_string(), apache_variables),
            (php.name.clone(), php.variables.clone()),
        ];
        let set_app_env = server_variables
            .iter()
            .find_map(|(_, variables)| variables.get(APP_ENV));

        // In a container, the web server has the same variables as this process. On a host, this shell's variables say
        // nothing about the web server's.
        let is_container = container::file(container::LINKS).is_some();
        Ok(ExplainQuery {
            subject: Subject::Request {
                script,
                app_env: options.app_env.or(set_app_env).cloned(),
                is_built_in_server: false,
            },
            process: if is_container {
                ProcessEnv::current()
            } else {
                ProcessEnv::default()
            },
            php,
            server_variables,
            notes: servers.iter().filter_map(note_for_server).collect(),
        })
    }
}

/// Returns a note if the answer would not hold for one of several servers, because it lacks the extension, or sets its
/// own environment or `APP_ENV`.
fn note_for_server(server: &PhpRuntime) -> Option<AnswerNote> {
    if let Some(obstacle) = &server.obstacle {
        return Some(AnswerNote::ServerIgnoresLinks(obstacle.clone()));
    }
    let what = match ["env", "environment"]
        .into_iter()
        .find(|name| server.setting(name).is_some())
    {
        Some(setting) => format!("cfgstore.{setting}"),
        None if server.variables.contains_key(APP_ENV) => APP_ENV.into(),
        None => return None,
    };
    Some(AnswerNote::ServerSets {
        server: server.name.clone(),
        what,
    })
}

/// Returns the named script, or the front page of the application's live copy.
pub(super) fn find_entry_script(user_path: &Path) -> Result<PathBuf, Error> {
    let path = std::path::absolute(user_path).unwrap_or_else(|_| user_path.into());
    let front_page = |folder: &Path| {
        document_roots(folder)
            .map(|root| root.join("index.php"))
            .find(|page| page.is_file())
    };
    if path.is_file() {
        return Ok(path);
    }
    if let Some(page) = front_page(&path) {
        return Ok(page);
    }
    if let Some(live) = copies_live_first(&path).next() {
        return Ok(front_page(&live).unwrap_or(live));
    }

    let reason = path
        .metadata()
        .err()
        .map(|error| format!(": {error}"))
        .unwrap_or_default();
    let message = cause!("cannot examine {}{reason}", path.display()).hint(
        "name a site's directory, as in `cfgctl env explain . DB_HOST`, or put a command after --, as in `cfgctl env explain -- php artisan migrate`",
    );
    Err(Error::new(ErrorKind::InvalidArgument, message))
}
