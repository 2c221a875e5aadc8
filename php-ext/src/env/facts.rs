//! Asks PHP's engine what is running: which kind of server, which script, and with which arguments and variables.
//!
//! From these facts, `cfgstore_links` decides whether the script gets the variables of a link. A *link* gives the PHP
//! scripts in a directory the variables of an *environment*, an application's set of variables in the store.

use std::ffi::{CStr, OsStr};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::LazyLock;

use cfgstore_links::process::own_ancestor_commands;
use cfgstore_links::{Decision, Links, PhpCommand, ProcessEnv, Program, ProgramFacts, Request, decide_link};

use super::sys;
use crate::engine::sapi_name;

/// The name that PHP gives as the script for `php -r` and for piped code.
const STDIN_SCRIPT_NAME: &str = "Standard input code";

/// The environment variables with which PHP was started. php-fpm clears them in its workers, so its master must read
/// them first.
pub static STARTUP_ENV: LazyLock<ProcessEnv> = LazyLock::new(ProcessEnv::current);

/// The kind of program in which this PHP runs.
pub static SAPI: LazyLock<Sapi> = LazyLock::new(|| match sapi_name() {
    "cli" | "phpdbg" => Sapi::CommandLine,
    "cli-server" => Sapi::BuiltInServer,
    "frankenphp" => Sapi::FrankenPhp,
    _ => Sapi::OtherServer,
});

/// PHP's server APIs, as far as they differ for links.
#[derive(PartialEq)]
pub enum Sapi {
    CommandLine,
    BuiltInServer,
    FrankenPhp,
    OtherServer,
}

/// Returns whether this is the command line or the built-in server. A shell starts those, and its variables outrank the
/// stored ones. Such a PHP has one thread.
pub fn is_cli_or_cli_server() -> bool {
    matches!(*SAPI, Sapi::CommandLine | Sapi::BuiltInServer)
}

/// Returns the facts about a program. `has_documents` is always false, because a request with `cfgstore.env` never asks
/// for a decision.
pub fn program_facts<'a>(program: Program<'a>, links: &'a Links) -> ProgramFacts<'a> {
    ProgramFacts {
        program,
        process: &STARTUP_ENV,
        ancestors: &own_ancestor_commands,
        links,
        has_documents: false,
    }
}

/// Returns the entry point of the running request. The result lasts until that script runs.
pub fn request_script<'a>() -> Option<&'a Path> {
    let path = match *SAPI {
        // FrankenPHP puts PATH_INFO into the field that usually has the script's path. The HTTP client chooses that
        // value, so it must not select the link.
        // SAFETY: a request is starting, and the callers own nothing yet that a bailout could leak.
        Sapi::FrankenPhp => unsafe { sys::cfg_script_filename() },
        _ => sys::cfg_script_path(),
    };
    if path.is_null() {
        // The router of `artisan serve` also answers for files that do not exist. The working directory then stands for
        // the script.
        return (*SAPI == Sapi::BuiltInServer).then_some(Path::new("."));
    }
    // SAFETY: the path is a C string.
    Some(Path::new(OsStr::from_bytes(
        unsafe { CStr::from_ptr(path) }.to_bytes(),
    )))
}

/// Decides what the running web request gets.
pub fn decide_for_request(script: Option<&Path>, links: &Links) -> Decision {
    let app_env = server_variable(c"APP_ENV").map(CStr::to_string_lossy);
    let request = Request {
        script,
        app_env: app_env.as_deref(),
        is_built_in_server: *SAPI == Sapi::BuiltInServer,
    };
    decide_link(&program_facts(Program::Request(request), links))
}

/// Returns a variable that the web server or the pool sets for this request. The result lasts until the script runs.
pub fn server_variable<'a>(name: &CStr) -> Option<&'a CStr> {
    // SAFETY: the name is a C string of that length, and the result is null or a C string.
    unsafe {
        let value = sys::cfg_server_variable(name.as_ptr(), name.count_bytes());
        value.as_ref().map(|text| CStr::from_ptr(text))
    }
}

/// Returns the command line of this PHP.
pub fn current_command() -> PhpCommand {
    // SAFETY: each argument is a C string, and null follows the last.
    let words = (0..).map_while(|index| unsafe { Some(CStr::from_ptr(sys::cfg_argument(index).as_ref()?)) });
    let mut words = words.map(|word| word.to_string_lossy().into_owned());

    // Prefer the script's path as it was typed, which is the first word. PHP's own path has its symbolic links
    // resolved, and may so lead out of the site, as with a `vendor` that several sites share.
    let typed_script = match words.next() {
        // Code without a file must match no directory's link, so it gets a path in `/` that does not exist. A relative
        // path would not do, because another user can put a file of this name into the working directory.
        Some(word) if word == STDIN_SCRIPT_NAME => Some(Path::new("/").join(word)),
        word => word
            .and_then(|word| std::path::absolute(word).ok())
            .filter(|path| path.is_file()),
    };

    PhpCommand {
        script: typed_script
            .or_else(|| request_script().map(Into::into))
            .unwrap_or_default(),
        arguments: words.collect(),
        directory: std::env::current_dir().unwrap_or_default(),
    }
}
