//! Finds the PHP servers whose settings cannot be read, such as php-cgi and LiteSpeed's. The files in their memory
//! still show whether they have the extension. Without it, they would run a site on its dotenv files, although the site
//! is linked to variables in the store.

use std::collections::BTreeMap;

use cfgstore_links::PhpCommand;

use super::host::uses_default_links_file;
use super::runtime::PhpRuntime;
use super::server::{FRANKENPHP, Server};
use crate::access::Process;

/// The servers that [`PhpRuntime::find_servers`] finds, and that are left out here.
const KNOWN_SERVERS: [&str; 3] = ["apache2", "httpd", FRANKENPHP];

/// Returns one such server for each program and user, described by its oldest process. It returns none if the command
/// uses another file of links than the host's servers do.
pub fn find() -> Vec<PhpRuntime> {
    if !uses_default_links_file() {
        return Vec::new();
    }
    let mut processes = Process::find_by_name(|name| !KNOWN_SERVERS.contains(&name) && !name.contains("fpm"));
    processes.retain(|process| is_server(process) && !process.is_in_container());
    processes.sort_by_key(|process| process.start_ticks);

    let mut oldest = BTreeMap::new();
    for process in processes {
        oldest
            .entry((process.name.clone(), process.user()))
            .or_insert(process);
    }

    let describe = |((name, user), process): ((String, Option<u32>), Process)| PhpRuntime {
        name,
        // A process of root starts workers for any user.
        user: user.filter(|user| *user != 0),
        started_ms: Some(process.started_ms()),
        obstacle: Server::without_pools(process).obstacle(),
        ..PhpRuntime::default()
    };
    oldest.into_iter().map(describe).collect()
}

/// Returns whether a process serves PHP pages. It is then either a program of PHP's for a gateway protocol, or a server
/// that has loaded PHP as a library.
fn is_server(process: &Process) -> bool {
    // A shell script may have such a name too, and then runs another program. So the process's own name counts only if
    // its executable is a PHP.
    let program = process.program_name().unwrap_or_else(|| process.name.clone());
    let is_gateway = |name: &String| name.contains("lsphp") || (name.contains("php") && name.contains("cgi"));
    let has_gateway_name = is_gateway(&program) || (program.contains("php") && is_gateway(&process.name));
    let has_library = || {
        let files = process.read_mapped_files().unwrap_or_default();
        files.iter().any(|file| file.contains("/libphp"))
    };
    // A process that runs a PHP command is no server.
    (has_gateway_name || has_library()) && PhpCommand::of_process(process.id).is_none()
}
