//! Finds the script and the web server of a site.

use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_client::{cause, container};
use cfgstore_links::app_env::APP_ENV;
use cfgstore_links::deployment::live_first;
use cfgstore_links::{Process, document_roots, dotenv};

use super::question::{Question, Subject};
use crate::arguments::env::Explain;
use crate::failure::Failure;
use crate::views::links::{Examiner, Php, set_by_apache};

pub fn question(arguments: &Explain, examiner: Examiner, timeout: Duration) -> Result<Question, Failure> {
    let script = script(arguments.path.as_deref().unwrap_or(Path::new(".")))?;
    let mut servers = (examiner.servers)(arguments.pool.as_deref(), timeout);
    if let (Some(pool), []) = (&arguments.pool, &servers[..]) {
        let message = cause!("found no running php-fpm with a pool named {pool}");
        return Err(Failure::invalid(
            message.hint("`sudo cfgctl doctor` lists the pools"),
        ));
    }
    // Of several servers, any may serve the site. Only the user knows which.
    let php = if servers.len() == 1 {
        servers.remove(0)
    } else {
        Php::default()
    };
    let htaccess = script.with_file_name(".htaccess");
    let of_server = vec![
        (
            htaccess.display().to_string(),
            set_by_apache(&dotenv::text_of(&htaccess)),
        ),
        (php.name.clone(), php.variables.clone()),
    ];
    let app_env = of_server.iter().find_map(|(_, variables)| variables.get(APP_ENV));
    // A container's processes share its variables. On a host, this shell's say nothing of the web server's.
    let is_container = container::file(container::LINKS).is_some();
    Ok(Question {
        subject: Subject::Request {
            script,
            app_env: arguments.app_env.as_ref().or(app_env).cloned(),
            is_built_in_server: false,
        },
        process: if is_container {
            Process::current()
        } else {
            Process::default()
        },
        php,
        of_server,
        notes: servers.iter().filter_map(exception).collect(),
    })
}

/// Says why the answer would not hold for one of several servers.
fn exception(server: &Php) -> Option<String> {
    let is_set = |name: &&str| server.settings.get(*name).is_some_and(|it| !it.is_empty());
    let own = match ["env", "environment"].into_iter().find(is_set) {
        _ if server.obstacle.is_some() => return server.obstacle.clone(),
        Some(setting) => format!("cfgstore.{setting}"),
        None if server.variables.contains_key(APP_ENV) => APP_ENV.into(),
        None => return None,
    };
    Some(format!(
        "{} sets {own}; if it serves this site, name it with --pool",
        server.name
    ))
}

/// Returns the named script, or the front page of the application's live copy.
pub fn script(named: &Path) -> Result<PathBuf, Failure> {
    let path = std::path::absolute(named)?;
    let front_page = |folder: &Path| {
        document_roots(folder)
            .map(|it| it.join("index.php"))
            .find(|it| it.is_file())
    };
    if path.is_file() {
        return Ok(path);
    }
    if let Some(page) = front_page(&path) {
        return Ok(page);
    }
    let Some(live) = live_first(&path).next() else {
        let why = path
            .metadata()
            .err()
            .map(|it| format!(": {it}"))
            .unwrap_or_default();
        return Err(Failure::invalid(cause!("cannot examine {}{why}", path.display()).hint(
            "name a site's directory, as in `cfgctl env explain . DB_HOST`, or put a command after --, as in `cfgctl env explain -- php artisan migrate`",
        )));
    };
    Ok(front_page(&live).unwrap_or(live))
}
