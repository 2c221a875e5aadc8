//! This process's command line, for a message that suggests a similar command.

use std::ffi::OsString;

/// Returns the program and its arguments without a password, and without these options and their values.
pub fn words_without(options: &[&str]) -> Vec<OsString> {
    let mut arguments = std::env::args_os();
    let mut words: Vec<OsString> = Vec::new();
    while let Some(argument) = arguments.next() {
        let text = argument.to_string_lossy();
        let (option, value) = match text.split_once('=') {
            Some((option, value)) => (option, Some(value.into())),
            None => (&*text, None),
        };
        if option == "--" {
            // Nothing after it counts as an option.
            words.extend(std::iter::once(argument).chain(&mut arguments));
        } else if option == "--user" || option == "--password" || options.contains(&option) {
            let value: OsString = value.or_else(|| arguments.next()).unwrap_or_default();
            // The name in `--user NAME:PASSWORD` stays.
            if option == "--user" {
                words.push(option.into());
                words.extend(value.to_string_lossy().split(':').next().map(OsString::from));
            }
        } else {
            words.push(argument);
        }
    }
    words
}
