//! `cfgctl env explain -- php OPTIONS…` runs that PHP to learn its settings. This chooses which of the options it gets.
//!
//! An option can load a library, or name a server and a file to send to it as a password. So root passes on none that a
//! site has chosen, or that leads to a site's file.

use std::path::Path;

use crate::access::is_safe_to_use;

/// The settings that a site may choose. They decide who gets which variables, and can do nothing else.
const HARMLESS_SETTINGS: [&str; 3] = ["cfgstore.env", "cfgstore.env_allow", "cfgstore.environment"];
/// The settings that make PHP load a library.
const LOADING_SETTINGS: [&str; 3] = ["extension", "zend_extension", "extension_dir"];

/// The options with which PHP is asked.
#[derive(Default)]
pub(super) struct PhpOptions {
    /// The arguments for PHP.
    pub words: Vec<String>,
    /// The names of the dropped options that might have changed the answer.
    pub left_out: Vec<String>,
}

impl PhpOptions {
    /// Keeps those of the `options` that affect PHP's settings and are safe. Each has its name and its value.
    ///
    /// `are_of_site` says that the options are in the first line of a script that root does not trust. Relative paths
    /// are resolved against the command's `directory`, because PHP is asked in another one.
    pub fn choose(options: &[(String, String)], are_of_site: bool, directory: &Path) -> PhpOptions {
        let mut chosen = PhpOptions::default();
        for (option, value) in options {
            match option.as_str() {
                "-n" | "--no-php-ini" => chosen.words.push("-n".into()),
                "-d" | "--define" => chosen.add_setting(value, are_of_site),
                "-c" | "--php-ini" => chosen.add_ini(&directory.join(value), are_of_site),
                _ => {}
            }
        }

        // PHP must not preload an application, which would run its code.
        chosen.words.extend(["-d".into(), "opcache.preload=".into()]);
        chosen
    }

    fn add_setting(&mut self, setting: &str, is_of_site: bool) {
        let (name, value) = setting.split_once('=').unwrap_or((setting, ""));
        let is_loading = LOADING_SETTINGS
            .iter()
            .any(|known| known.eq_ignore_ascii_case(name.trim()));

        // A site may only give plain values to harmless settings. The caller may set anything, except the path of a
        // library that another user can change. PHP is asked in `/`, so a relative path begins there.
        let is_safe = if is_of_site {
            let is_plain =
                |character: char| character.is_ascii_alphanumeric() || "/_-.,:*".contains(character);
            HARMLESS_SETTINGS.contains(&name) && value.chars().all(is_plain)
        } else {
            let path = Path::new("/").join(value.trim_matches(['"', '\'', ' ']));
            !is_loading || !value.contains('/') || is_safe_to_use(&path)
        };

        // A dropped setting is reported only if it could have changed the answer.
        if is_safe {
            self.words.extend(["-d".into(), setting.into()]);
        } else if is_loading || name.starts_with("cfgstore.") {
            self.left_out.push(format!("-d {name}"));
        }
    }

    fn add_ini(&mut self, path: &Path, is_of_site: bool) {
        // In a folder, PHP looks for a file of one of several names.
        let mut entries = cfgstore_links::deployment::children(path);
        if is_of_site || !is_safe_to_use(path) || !entries.all(|entry| is_safe_to_use(&entry)) {
            self.left_out.push("-c".into());
        } else {
            self.words.extend(["-c".into(), path.display().to_string()]);
        }
    }
}
