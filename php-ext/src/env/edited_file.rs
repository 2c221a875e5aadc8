//! Judges what a linked process has written into one of its site's dotenv files.
//!
//! | the edit of a stored variable | result |
//! |---|---|
//! | by a web request, as on a settings page | It gets a record, and so applies. |
//! | by a web request, if the variable is secret or protected | It is refused and undone. |
//! | by a command, which may be a deployment that brings old values | It has no effect, and is logged. |
//!
//! An edit that stays makes the host outdated. A later write to the store *overrules* it. If a web request then writes
//! that line again, its user may have chosen the value anew, or may never have seen it. The file cannot show which. So
//! the write is refused, and the line gets the stored value, after which a second save has only one meaning.

use std::cell::{Cell, OnceCell};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use cfgstore_client::blocking::{Client, Mode};
use cfgstore_client::environment::Name;
use cfgstore_client::paths::prefix::selects;
use cfgstore_client::{Error, Options, ProtectionRule};
use cfgstore_link_values::edits::{StoredState, find_applied_edits};
use cfgstore_link_values::notes::{Event, Notes, file_version};
use cfgstore_links::Link;
use cfgstore_links::deployment::is_same_file;
use cfgstore_links::dotenv::{self, DirectReader, ReadText, Values};
use cfgstore_links::file::MAX_FILE_BYTES;
use cfgstore_local::Source;

use super::declared::VariableSet;
use super::{left_out, notes, wording};
use crate::failure::Result;
use crate::module::globals;

/// Why a web request's edit does not apply.
pub enum Refusal {
    /// These variables are secrets, or outrank every edit for another reason.
    NotEditable(Vec<String>),
    /// Only the running application could compute these values.
    Computed(Vec<String>),
    Protected(Vec<String>),
    /// The store has not said whether the variables are protected.
    UnknownProtection(Error),
    /// The write repeats overruled values.
    Overruled {
        names: Vec<String>,
        /// The file's first text without those values, if they can be taken out.
        cleaned: Option<String>,
    },
    /// The record could not be written.
    NotRecorded(io::Error),
}

/// A file that the running script writes, and that is named like a dotenv file.
pub struct WrittenFile {
    pub path: PathBuf,
    /// Its text before the script's first write. A script may empty a file, and then add its old lines again.
    first_text: String,
    /// The same as bytes, or `None` if it did not exist.
    first_bytes: Option<Vec<u8>>,
    /// Whether that content has been put back.
    is_reset: Cell<bool>,
    /// Its text before the present write.
    previous_text: String,
    /// The same as bytes, or `None` if it did not exist.
    previous_bytes: Option<Vec<u8>>,
    protection: OnceCell<cfgstore_client::Result<Vec<ProtectionRule>>>,
}

/// A [`WrittenFile`] that the application loads, as it is now.
pub struct Edit<'a> {
    written: &'a WrittenFile,
    link: &'a Link,
    stored: &'a VariableSet,
    stored_values: Values,
    /// All files that the application loads, and the written one among them.
    files: Vec<PathBuf>,
    file: PathBuf,
    /// The variables that the application would have from that file without a link. `None` is an unknown value.
    lines: BTreeMap<String, Option<String>>,
    /// The stored variables that the present write has given other values than the store has.
    edited: Vec<String>,
    /// Those that have had another value than the store since before the script's first write.
    repeated: Vec<String>,
    /// Whether any of `lines` is new since the script's first write.
    pub has_changed_lines: bool,
}

/// Reads the files as they were when one of them had an earlier text.
struct EarlierText<'a> {
    file: &'a Path,
    text: &'a str,
}

impl ReadText for EarlierText<'_> {
    fn text_of(&self, file: &Path) -> String {
        if file == self.file {
            return self.text.into();
        }
        DirectReader.text_of(file)
    }
}

impl WrittenFile {
    pub fn new(path: PathBuf) -> WrittenFile {
        WrittenFile {
            first_text: DirectReader.text_of(&path),
            first_bytes: read_if_small(&path),
            is_reset: Cell::new(false),
            path,
            previous_text: String::new(),
            previous_bytes: None,
            protection: OnceCell::new(),
        }
    }

    /// Remembers the present content, because a write follows.
    pub fn begin_write(&mut self) {
        self.previous_text = DirectReader.text_of(&self.path);
        self.previous_bytes = read_if_small(&self.path);
    }

    pub fn has_existed(&self) -> bool {
        self.previous_bytes.is_some()
    }

    /// Puts the previous content back. A new file stays, because the script may have just deleted the only other copy.
    pub fn undo(&self, refusal: &Refusal) -> io::Result<()> {
        let content = match refusal {
            // A script that rebuilds the file line by line may stop here, and must not lose the remaining lines.
            Refusal::Overruled { cleaned, .. } if !self.is_reset.replace(true) => cleaned
                .as_ref()
                .map(String::as_bytes)
                .or(self.first_bytes.as_deref()),
            _ => self.previous_bytes.as_deref(),
        };
        content.map_or(Ok(()), |bytes| fs::write(&self.path, bytes))
    }

    /// Compares the file with its earlier texts. Returns `None` unless it is among the application's `files`.
    pub fn compare<'a>(
        &'a self,
        files: Vec<PathBuf>,
        link: &'a Link,
        stored: &'a VariableSet,
    ) -> Option<Edit<'a>> {
        let file = files.iter().find(|file| is_same_file(file, &self.path))?.clone();
        let stored_values = stored.values();
        let lines_of = |reader: &dyn ReadText| {
            let all = dotenv::read_last_assignments(reader, &files, &stored_values).into_iter();
            BTreeMap::from_iter(
                all.filter(|(_, line)| line.file == file)
                    .map(|(name, line)| (name, line.value)),
            )
        };
        let first = lines_of(&EarlierText {
            file: &file,
            text: &self.first_text,
        });
        let previous = lines_of(&EarlierText {
            file: &file,
            text: &self.previous_text,
        });
        let lines = lines_of(&DirectReader);

        let (mut edited, mut repeated) = (Vec::new(), Vec::new());
        for (name, value) in &lines {
            if stored_values
                .get(name)
                .is_none_or(|stored| Some(stored) == value.as_ref())
            {
                continue;
            }
            if first.get(name) == Some(value) {
                repeated.push(name.clone());
            } else if previous.get(name) != Some(value) {
                edited.push(name.clone());
            }
        }
        Some(Edit {
            written: self,
            link,
            stored,
            stored_values,
            files,
            file,
            has_changed_lines: lines != first,
            lines,
            edited,
            repeated,
        })
    }
}

impl Edit<'_> {
    /// Returns why a web request must not make this edit. Unless the write `is_complete`, an empty value does not count,
    /// because the rest of its line may follow.
    pub fn find_refusal(&self, is_complete: bool) -> Option<Refusal> {
        let names_where = |is_wanted: &dyn Fn(&String) -> bool| {
            let counts = |name: &&String| is_complete || self.lines[*name].as_deref() != Some("");
            let names = Vec::from_iter(
                self.edited
                    .iter()
                    .filter(counts)
                    .filter(|name| is_wanted(name))
                    .cloned(),
            );
            (!names.is_empty()).then_some(names)
        };
        if let Some(names) = names_where(&|name| !self.stored.editable.contains_key(name)) {
            return Some(Refusal::NotEditable(names));
        }
        if let Some(names) = names_where(&|name| self.lines[name].is_none()) {
            return Some(Refusal::Computed(names));
        }
        let names = self.find_overruled();
        if !names.is_empty() {
            let cleaned = self.first_text_without(&names);
            return Some(Refusal::Overruled { names, cleaned });
        }
        if self.edited.is_empty() {
            return None;
        }

        let rules = match self.written.protection.get_or_init(read_protection) {
            Ok(rules) => rules,
            Err(error) => return Some(Refusal::UnknownProtection(error.clone())),
        };
        let environment: Name = self.link.environment().parse().ok()?;
        let covers = |rule: &ProtectionRule, key: &[u8]| {
            if rule.is_subtree {
                selects(&rule.prefix, key)
            } else {
                key.starts_with(&rule.prefix)
            }
        };
        names_where(&|name| {
            rules
                .iter()
                .any(|rule| covers(rule, environment.key(name).as_bytes()))
        })
        .map(Refusal::Protected)
    }

    /// Adds the records that the file lacks: those that the write has dropped, and if it `applies`, those of its edits.
    pub fn add_records(&self, applies: bool) -> io::Result<()> {
        let text = DirectReader.text_of(&self.file);
        let earlier_texts = [&self.written.first_text, &self.written.previous_text];
        let mut records = String::new();
        for name in self.lines.keys() {
            let Some(state) = self.stored.editable.get(name) else {
                continue;
            };
            if self.edited.contains(name) {
                if applies && !state.is_recorded(name, &text) {
                    records += &state.record(name);
                }
            } else if let Some(last) = earlier_texts
                .iter()
                .flat_map(|earlier| records_in(earlier, name))
                .last()
                && records_in(&text, name).all(|record| record != last)
            {
                records.extend([last, "\n"]);
            }
        }
        if records.is_empty() {
            return Ok(());
        }

        if !text.ends_with('\n') {
            records.insert(0, '\n');
        }
        let mut file = File::options().append(true).open(&self.file)?;
        file.write_all(records.as_bytes())?;
        file.sync_data()
    }

    /// Neither a saved copy nor the values of a canary show what the store has decided.
    fn knows_decisions(&self) -> bool {
        !self.stored.is_saved && self.stored.canaries.is_empty()
    }

    /// Returns whether a `record` of a variable has no effect. One that is newer than this script's variables, as in a
    /// worker of Octane, still has.
    fn is_overruled(&self, name: &str, state: StoredState, record: &str) -> bool {
        let is_older = revision_in(record) < revision_in(&state.record(name));
        !state.is_recorded(name, record) && (is_older || self.stored.is_saved)
    }

    /// Returns the variables whose lines repeat an edit that the store has overruled.
    fn find_overruled(&self) -> Vec<String> {
        let present_text = DirectReader.text_of(&self.file);
        let texts = [
            &self.written.first_text,
            &self.written.previous_text,
            &present_text,
        ];
        let mut names = Vec::new();
        for name in &self.repeated {
            let mut records = texts.iter().flat_map(|text| records_in(text, name));
            if let Some(state) = self.stored.editable.get(name)
                && dotenv::has_edit_record(&self.written.first_text, name)
                && records.all(|record| self.is_overruled(name, *state, record))
            {
                names.push(name.clone());
            }
        }
        names
    }

    /// Returns the file's first text without the overruled values of some variables, if it is safe to change their lines.
    fn first_text_without(&self, names: &[String]) -> Option<String> {
        let may_span_lines =
            |name: &String| self.lines[name].as_ref().is_none_or(|value| value.contains('\n'));
        if !self.knows_decisions() || names.iter().any(may_span_lines) {
            return None;
        }
        let mut text = String::from_utf8(self.written.first_bytes.clone()?).ok()?;
        for name in names {
            text = self.with_stored_value(&text, name)?;
        }
        Some(text)
    }

    /// Removes each overruled record whose line has a newer record, or is gone. Beside a line with the stored value, it
    /// stays, because the next write to the store outdates that line.
    pub fn remove_needless_records(&self) -> io::Result<()> {
        if !self.knows_decisions() {
            return Ok(());
        }
        let original = fs::read_to_string(&self.file)?;
        let mut text = original.clone();
        for (name, state) in &self.stored.editable {
            if !dotenv::has_edit_record(&original, name) {
                continue;
            }
            let is_overruled = |record: &str| self.is_overruled(name, *state, record);
            if !self.lines.contains_key(name) || !records_in(&original, name).all(is_overruled) {
                text = without_lines(&text, |line| {
                    dotenv::has_edit_record(line, name) && is_overruled(line)
                });
            }
        }

        if text != original {
            // The file is never empty meanwhile, and needs no new space.
            let mut file = File::options().write(true).open(&self.file)?;
            file.write_all(text.as_bytes())?;
            file.set_len(text.len() as u64)?;
            file.sync_data()?;
        }
        Ok(())
    }

    /// Returns the file's `text` with a variable's stored value, because many pages can only replace a line that exists.
    /// A value that has references or needs escapes gets no line. Returns `None` if any other variable would change.
    fn with_stored_value(&self, text: &str, name: &str) -> Option<String> {
        let values_of = |text: &str| {
            let (file, files) = (&self.file, std::slice::from_ref(&self.file));
            let lines =
                dotenv::read_last_assignments(&EarlierText { file, text }, files, &self.stored_values);
            BTreeMap::from_iter(lines.into_iter().map(|(name, line)| (name, line.value)))
        };
        let (state, value) = (self.stored.editable.get(name)?, self.stored_values.get(name)?);
        let needs_escape = |char: char| char.is_control() || "'\\".contains(char);
        let is_writable = state.is_literal(value) && !value.contains(needs_escape);
        let is_bare = |char: char| char.is_ascii_alphanumeric() || "_-./:@".contains(char);
        let quote = if value.chars().all(is_bare) { "" } else { "'" };

        let mut changed = String::new();
        for line in text.split_inclusive('\n') {
            let assigns = |start: &&str| start.trim().trim_start_matches("export ").trim() == name;
            match line.split_once('=').map(|(start, _)| start).filter(assigns) {
                Some(start) if is_writable => changed.extend([start, "=", quote, value, quote, "\n"]),
                Some(_) => {}
                None => changed += line,
            }
        }

        let mut expected = values_of(text);
        expected.remove(name);
        expected.extend(is_writable.then(|| (name.to_owned(), Some(value.clone()))));
        (values_of(&changed) == expected).then_some(changed)
    }

    /// Returns the names in the file whose lines have no effect.
    fn ignored_names(&self) -> Vec<String> {
        let (files, stored) = (&self.files, &self.stored_values);
        let mut applied = find_applied_edits(&DirectReader, files, stored, &self.stored.editable);
        let applied = applied.remove(&self.file).unwrap_or_default();

        let mut ignored = dotenv::find_ignored_lines(&DirectReader, files, stored, &self.stored.secrets);
        let mut names = ignored.remove(&self.file).unwrap_or_default();
        names.retain(|name| !applied.contains_key(name));
        names
    }

    /// Tells the log and the host's status about the edited lines that have no effect.
    pub fn report_ignored_edits(&self) -> Result {
        self.report(|name| self.edited.contains(name))
    }

    /// Does the same after a request has written the file without changing a line. Its user may have chosen the very
    /// value that an outdated line has.
    pub fn report_outdated_lines(&self) -> Result {
        self.report(|name| self.stored.editable.contains_key(name))
    }

    fn report(&self, is_new: impl Fn(&String) -> bool) -> Result {
        let mut names = self.ignored_names();
        if names.is_empty() {
            return Ok(());
        }
        let new_names = Vec::from_iter(names.iter().filter(|name| is_new(name)).map(String::as_str));
        if !new_names.is_empty() {
            left_out::log_error(wording::edit_overridden(self.link, &self.file, &new_names))?;
        }

        // The note replaces the last one about this file, whose names may still be undecided.
        let file = self.file.canonicalize().unwrap_or_else(|_| self.file.clone());
        let Some((revision, undecided)) = self.read_undecided(&file) else {
            return Ok(());
        };
        names.retain(|name| is_new(name) || undecided.contains(name));
        let event = Event::Edited {
            version: file_version(&file).unwrap_or_default(),
            file,
            revision,
            names,
            is_applied: false,
        };
        notes::save_note(self.link, event);
        Ok(())
    }

    /// Returns the store's newest revision, and the names in the last note about ignored lines of the `real` file that
    /// nobody has written since. Returns `None` during an outage.
    fn read_undecided(&self, real: &Path) -> Option<(i64, Vec<String>)> {
        if self.stored.is_saved {
            return None;
        }
        // The script's own view of the store may be older, and must not move.
        let mut source = Source::with_options(store_options().ok()?, Mode::NoThread).ok()?;
        let snapshot = source.newest().ok()?;
        let mut notes = Notes::default();
        notes.add_mirror(source.mirror_dir()?, &snapshot);

        let mut undecided = Vec::new();
        for note in notes.iter().filter(|note| note.belongs_to(self.link)) {
            if let Event::Edited {
                file,
                names,
                is_applied: false,
                ..
            } = &note.event
                && file == real
            {
                undecided.clone_from(names);
            }
        }
        Some((snapshot.revision(), undecided))
    }
}

fn read_if_small(path: &Path) -> Option<Vec<u8>> {
    let metadata = path.metadata();
    let is_small = metadata.is_ok_and(|file| file.is_file() && file.len() <= MAX_FILE_BYTES as u64);
    if is_small { fs::read(path).ok() } else { None }
}

fn records_in<'a>(text: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    text.lines()
        .filter(move |line| dotenv::has_edit_record(line, name))
}

/// Returns the revision of the stored variable, with which a record ends.
fn revision_in(record: &str) -> Option<i64> {
    record.split_whitespace().next_back()?.parse().ok()
}

fn without_lines(text: &str, is_unwanted: impl Fn(&str) -> bool) -> String {
    text.split_inclusive('\n')
        .filter(|line| !is_unwanted(line))
        .collect()
}

fn store_options() -> cfgstore_client::Result<Options> {
    let scope = globals().registry.scope_of_default_store();
    let unusable = |_| {
        Error::new(
            cfgstore_client::ErrorKind::Unavailable,
            "the store's settings are invalid",
        )
    };
    Ok(scope.map_err(unusable)?.store.source().options().clone())
}

fn read_protection() -> cfgstore_client::Result<Vec<ProtectionRule>> {
    Client::new(store_options()?, Mode::NoThread)?.run(async |client| client.protection().await)
}
