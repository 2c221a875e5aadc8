//! Maps keys to file names for an export.

use std::collections::HashMap;

use cfgstore_client::{Message, cause};

/// Maximum lengths of a file name and of a path, in bytes.
const MAX_NAME: usize = 255;
const MAX_PATH: usize = 3000;

/// The paths in use, each with whether it is a directory. They are indexed in lowercase, because some file
/// systems ignore case.
#[derive(Default)]
pub struct Names(HashMap<String, (String, bool)>);

impl Names {
    /// Returns the relative path for a key. Fails if `apply` would not map that path back to the key.
    pub fn file_of(&mut self, key: &[u8], extension: &str) -> Result<String, Message> {
        let key = std::str::from_utf8(key)
            .map_err(|_| "the key is not valid UTF-8, which a file name requires".to_owned())?;
        let path = format!("{key}.{extension}");
        if path.len() > MAX_PATH {
            return Err(cause!("the key would be a path of more than {MAX_PATH} bytes"));
        }
        for part in key.split('/') {
            if part.is_empty() {
                return Err(cause!("the key begins or ends with /, or has two in a row")
                    .hint_after(": ", "export with a --prefix that ends there"));
            }
            if part.starts_with('.') {
                return Err("a part of the key begins with a dot, and hidden files are not read back".into());
            }
            if part.contains(char::is_control) {
                return Err(
                    "the key contains a control character, which is not allowed in a file name".into(),
                );
            }
        }
        if path.split('/').any(|part| part.len() > MAX_NAME) {
            return Err(cause!(
                "a part of the key would be a name of more than {MAX_NAME} bytes"
            ));
        }
        for (at, _) in path.match_indices('/') {
            self.claim(&path[..at], true)?;
        }
        self.claim(&path, false)?;
        Ok(path)
    }

    fn claim(&mut self, path: &str, is_dir: bool) -> Result<(), String> {
        let claim = (path.to_owned(), is_dir);
        let known = self.0.entry(path.to_lowercase()).or_insert_with(|| claim.clone());
        if *known == claim {
            Ok(())
        } else {
            Err(format!(
                "its file {path:?} and {:?} of another key would clash, on this system or another",
                known.0
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_stay_inside_the_directory_and_do_not_clash() {
        let file_of = |key: &[u8]| Names::default().file_of(key, "json");
        assert_eq!(file_of(b"a/b.c").unwrap(), "a/b.c.json");
        for bad in [
            &b""[..],
            b"/a",
            b"a/",
            b"a//b",
            b"..",
            b"../a",
            b"a/../b",
            b"a/./b",
            b".git/x",
            b"a\0b",
            b"a\nb",
            b"\xff",
            &[b'a'; 251],
        ] {
            assert!(file_of(bad).is_err(), "{bad:?}");
        }
        assert!(file_of(&[b'a'; 250]).is_ok());
        assert!(file_of("a/".repeat(1500).as_bytes()).is_err());
        let clashes = |keys: [&str; 2]| {
            let mut names = Names::default();
            keys.iter()
                .any(|key| names.file_of(key.as_bytes(), "json").is_err())
        };
        assert!(!clashes(["a", "a/b"]) && !clashes(["a/b", "a/c"]));
        assert!(clashes(["a", "A"]) && clashes(["a/b", "A/c"]) && clashes(["a", "a.json/b"]));
    }
}
