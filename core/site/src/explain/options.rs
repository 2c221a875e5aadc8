//! `cfgctl env explain -- php OPTIONS…` runs that PHP to learn its settings. This chooses which of the options it gets.
//!
//! An option can load a library, or name a server and a file to send to it as a password. So root passes on none that a
//! site has chosen, or that leads to a site's file.

use std::path::Path;

use crate::access::is_safe_to_use;

/// The settings that a site may choose. They decide who gets which variables, and can do nothing else.
const HARMLESS_SETTINGS: [&str; 3] = ["cfgstore.env", "cfgstore.env_allow", "cfgstore.environment"];
/// The settings that make PHP load a library.
const LIBRARY_SETTINGS: [&str; 3] = ["extension", "zend_extension", "extension_dir"];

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
    /// `are_untrusted` says that the options are in the first line of a script that root does not trust. Relative paths
    /// are resolved against the command's `directory`, because PHP is asked in another one.
    pub fn filter_safe(options: &[(String, String)], are_untrusted: bool, directory: &Path) -> PhpOptions {
        let mut chosen = PhpOptions::default();
        for (option, value) in options {
            match option.as_str() {
                "-n" | "--no-php-ini" => chosen.words.push("-n".into()),
                "-d" | "--define" => chosen.add_setting(value, are_untrusted),
                "-c" | "--php-ini" => chosen.add_ini(&directory.join(value), are_untrusted),
                _ => {}
            }
        }

        // PHP must not preload an application, which would run its code.
        chosen.words.extend(["-d".into(), "opcache.preload=".into()]);
        chosen
    }

    fn add_setting(&mut self, setting: &str, is_untrusted: bool) {
        let (name, value) = setting.split_once('=').unwrap_or((setting, ""));
        let loads_library = LIBRARY_SETTINGS
            .iter()
            .any(|known| known.eq_ignore_ascii_case(name.trim()));

        // A site may only give plain values to harmless settings. The caller may set anything, except the path of a
        // library that another user can change. PHP is asked in `/`, so a relative path begins there.
        let is_safe = if is_untrusted {
            let is_plain =
                |character: char| character.is_ascii_alphanumeric() || "/_-.,:*".contains(character);
            HARMLESS_SETTINGS.contains(&name) && value.chars().all(is_plain)
        } else {
            let path = Path::new("/").join(value.trim_matches(['"', '\'', ' ']));
            !loads_library || !value.contains('/') || is_safe_to_use(&path)
        };

        // A dropped setting is reported only if it could have changed the answer.
        if is_safe {
            self.words.extend(["-d".into(), setting.into()]);
        } else if loads_library || name.starts_with("cfgstore.") {
            self.left_out.push(format!("-d {name}"));
        }
    }

    fn add_ini(&mut self, path: &Path, is_untrusted: bool) {
        // In a folder, PHP looks for a file of one of several names.
        let mut entries = cfgstore_links::deployment::list_entries(path);
        if is_untrusted || !is_safe_to_use(path) || !entries.all(|entry| is_safe_to_use(&entry)) {
            self.left_out.push("-c".into());
        } else {
            self.words.extend(["-c".into(), path.display().to_string()]);
        }
    }
}
