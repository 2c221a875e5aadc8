//! Finds the git repository that a directory belongs to. It reads git's files, because an image that deploys may lack
//! the program, and git refuses a checkout of another user.

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the remote of the checkout around an absolute path, as `HOST/PATH`, and the path inside that checkout.
pub fn locate(path: &Path) -> Option<(String, &Path)> {
    let root = path.ancestors().find(|folder| folder.join(".git").exists())?;
    let config = fs::read_to_string(common_folder(root).join("config")).ok()?;
    Some((normalize(remote_url(&config)?), path.strip_prefix(root).ok()?))
}

/// Returns the folder with a checkout's `config`. In a submodule or a linked work tree, `.git` is a file that leads there.
fn common_folder(root: &Path) -> PathBuf {
    let mut folder = root.join(".git");
    if let Ok(link) = fs::read_to_string(&folder) {
        folder = root.join(link.trim_start_matches("gitdir:").trim());
    }
    if let Ok(link) = fs::read_to_string(folder.join("commondir")) {
        folder.push(link.trim());
    }
    folder
}

/// Returns the URL of the remote `origin`, or else of the first remote.
fn remote_url(config: &str) -> Option<&str> {
    let mut section = "";
    let mut first = None;
    for line in config.lines().map(str::trim) {
        if line.starts_with('[') {
            section = line;
        } else if let Some((name, url)) = line.split_once('=')
            && name.trim() == "url"
            && section.starts_with("[remote ")
        {
            let url = url.trim().trim_matches('"');
            if section.starts_with(r#"[remote "origin"]"#) {
                return Some(url);
            }
            first = first.or(Some(url));
        }
    }
    first
}

/// Returns a URL without its scheme, credentials and port, so that the forms for ssh and https are equal.
fn normalize(url: &str) -> String {
    let (scheme, address) = url.split_once("://").unwrap_or(("", url));
    let is_local = address.starts_with(['/', '.']);
    let address = match address.rsplit_once('@') {
        Some((_, rest)) if !is_local => rest,
        _ => address,
    };
    let address = address.split('?').next().unwrap_or_default();
    // The short form for ssh is `HOST:PATH`.
    let separator = if scheme.is_empty() { ':' } else { '/' };
    let (host, path) = address.split_once(separator).unwrap_or(("", address));
    let host = host.split(':').next().unwrap_or_default();
    let path = path.trim_matches('/').trim_end_matches(".git");
    format!("{host}/{path}").to_lowercase()
}
