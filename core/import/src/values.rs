//! Resolves references as the application's reader does, and finds those that can stay references.

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_client::environment::{MAX_VARIABLE_BYTES, Part, Problem, Stored, Text};
use cfgstore_client::environments::Variables;
use cfgstore_client::variables::php::is_reserved;
use cfgstore_client::{Error, cause};
use cfgstore_documents::{IfEmpty, Piece};
use cfgstore_write_warnings::is_secret_variable;

use crate::{ABOVE_FILES, APP_ENV, Choices, DUMP, MAX_FILE_BYTES, Reader, invalid, precedence};

/// Stands for text that only the running application knows. No file contains it.
const UNKNOWN: &str = "\0";
/// A shorter secret, such as `null` or `root`, is part of other values by chance.
const MIN_SECRET_BYTES: usize = 6;

/// One assignment.
#[derive(Clone, Default)]
pub struct Line {
    /// The variable.
    pub name: String,
    pub(crate) pieces: Option<Vec<Piece>>,
    /// The name of its file, or of another origin.
    pub source: String,
    pub(crate) precedence: u32,
}

/// What the application sees of a variable.
#[derive(Clone, Default)]
pub struct Seen {
    /// The assignment that counts.
    pub line: Line,
    /// What each piece gave, and whether that is a secret.
    results: Vec<(String, bool)>,
    /// Whether its origin was encrypted.
    pub is_secret: bool,
    pub(crate) lacks_target: bool,
    /// Whether the application reads it from a dump, in which its references have become text.
    pub(crate) has_dumped_references: bool,
}

/// The variables by name.
pub type Values = BTreeMap<String, Seen>;

impl Seen {
    /// Returns an entry of [`Values`] without references.
    pub fn literal(name: &str, value: &str, source: &str, precedence: u32) -> (String, Seen) {
        let pieces = Some(Vec::from_iter(
            (!value.is_empty()).then(|| Piece::Text(value.to_owned())),
        ));
        let line = Line {
            name: name.to_owned(),
            pieces,
            source: source.to_owned(),
            precedence,
        };
        (
            name.to_owned(),
            Seen {
                line,
                results: vec![(value.to_owned(), false)],
                ..Seen::default()
            },
        )
    }

    /// Returns the resolved text.
    pub fn value(&self) -> String {
        self.results.iter().map(|it| it.0.as_str()).collect()
    }
}

impl Line {
    fn pieces(&self) -> &[Piece] {
        self.pieces.as_deref().unwrap_or_default()
    }

    /// Returns the target and the form of each reference.
    pub fn references(&self) -> impl Iterator<Item = (&String, &IfEmpty)> {
        self.pieces().iter().filter_map(|piece| match piece {
            Piece::Reference(name, if_empty) => Some((name, if_empty)),
            _ => None,
        })
    }
}

/// The files of one import.
#[derive(Clone)]
pub struct Reading<'a> {
    /// The options of the import.
    pub choices: &'a Choices,
    /// The chosen library, or the one that was found beside the files.
    pub reader: Option<Reader>,
    /// The lines of all files, in the order in which the application loads them.
    pub lines: Vec<Line>,
    /// The last comment above each name, if the choices ask for descriptions.
    pub(crate) comments: BTreeMap<String, String>,
    /// The names that an export has [marked](crate::mark_secrets) in the files.
    pub marked_secrets: BTreeSet<String>,
    /// The variables that exist before the files are read, and so outrank them.
    pub given: Values,
    /// What the environment has now.
    pub stored: &'a Variables,
}

impl<'a> Reading<'a> {
    /// Begins without files.
    pub fn new(choices: &'a Choices, stored: &'a Variables) -> Reading<'a> {
        let app_env = choices.app_env.iter();
        let given = app_env
            .map(|it| Seen::literal(APP_ENV, it, "--app-env", ABOVE_FILES))
            .collect();
        Reading {
            choices,
            reader: choices.reader,
            lines: Vec::new(),
            comments: BTreeMap::new(),
            marked_secrets: BTreeSet::new(),
            given,
            stored,
        }
    }

    /// Returns what the application sees.
    pub fn values(&self) -> Result<Values, Error> {
        let (mut values, mut size_bytes) = (self.given.clone(), 0);
        for line in self.order()? {
            if self.is_ignored(line, &values) {
                continue;
            }
            let mut seen = self.resolve(line, &mut values)?;
            size_bytes += seen.value().len();
            if size_bytes > MAX_FILE_BYTES {
                return Err(refusal(Problem::Full, "the environment"));
            }
            let name = line.name.clone();
            let given = self.given.get(&name);
            let is_dumped = name != APP_ENV && given.is_some_and(|it| it.line.source == DUMP);
            seen.has_dumped_references = is_dumped && line.references().any(|it| *it.0 != name);
            match given {
                // The line says the same, and may have references.
                Some(given) if given.value() == seen.value() => {
                    seen.is_secret = given.is_secret;
                    // A value that somebody chose is no default, even if it equals one.
                    if given.line.precedence == ABOVE_FILES {
                        seen.line.precedence = line.precedence.max(precedence(".env"));
                    }
                    values.insert(name, seen)
                }
                // The dump has what one machine or the vault once gave, which must not outrank the next dump.
                Some(_) if is_dumped && seen.value().contains(UNKNOWN) => values.insert(name, seen),
                Some(given) => {
                    let mut given = given.clone();
                    given.is_secret |= is_dumped && seen.results.iter().any(|it| it.1);
                    given.has_dumped_references = seen.has_dumped_references;
                    values.insert(name, given)
                }
                None if line.pieces.is_none() => values.remove(&name),
                None => values.insert(name, seen),
            };
        }
        Ok(values)
    }

    /// If a file repeats a name, CodeIgniter replaces only a value that PHP calls empty.
    fn is_ignored(&self, line: &Line, values: &Values) -> bool {
        self.reader == Some(Reader::Codeigniter)
            && values
                .get(&line.name)
                .is_some_and(|it| it.line.source == line.source && !matches!(&*it.value(), "" | "0"))
    }

    /// Symfony resolves only the last line of each name, whose targets may come later.
    fn order(&self) -> Result<Vec<&Line>, Error> {
        if self.reader != Some(Reader::Symfony) {
            return Ok(self.lines.iter().collect());
        }
        let (mut order, mut waiting) = (
            Vec::new(),
            BTreeMap::from_iter(self.lines.iter().map(|it| (&it.name, it))),
        );
        while let Some(first) = waiting.keys().next() {
            let is_ready = |line: &&Line| {
                line.references()
                    .all(|(it, _)| *it == line.name || !waiting.contains_key(it))
            };
            let next = waiting
                .values()
                .copied()
                .find(is_ready)
                .ok_or_else(|| refusal(Problem::Cycle, first))?;
            order.extend(waiting.remove(&next.name));
        }
        Ok(order)
    }

    fn resolve(&self, line: &Line, values: &mut Values) -> Result<Seen, Error> {
        let (mut seen, mut size_bytes) = (
            Seen {
                line: line.clone(),
                ..Seen::default()
            },
            0,
        );
        for piece in line.pieces() {
            let result = match piece {
                Piece::Text(text) => (text.clone(), false),
                Piece::Command => (UNKNOWN.to_owned(), false),
                // In `$$NAME`, Symfony's next pass takes the value for a name.
                Piece::Reference(name, _)
                    if self.reader == Some(Reader::Symfony)
                        && seen.results.last().is_some_and(|it| it.0.ends_with('$'))
                        && (name.is_empty() || values.contains_key(name)) =>
                {
                    (UNKNOWN.to_owned(), false)
                }
                Piece::Reference(name, if_empty) => {
                    let found = self.target(line, name, if_empty, values);
                    seen.lacks_target |= found.is_none();
                    let text = self.substitute(line, name, if_empty, found, values)?;
                    let is_secret = values.get(name).is_some_and(|it| self.is_secret(it, &text));
                    (text, is_secret)
                }
            };
            size_bytes += result.0.len();
            if size_bytes > MAX_VARIABLE_BYTES {
                return Err(refusal(Problem::TooLarge, &line.name));
            }
            seen.results.push(result);
        }
        Ok(seen)
    }

    fn is_secret(&self, seen: &Seen, text: &str) -> bool {
        let name = &seen.line.name;
        seen.is_secret
            || seen.results.iter().any(|it| it.1)
            || self.choices.secret.contains(name)
            || self.stored.get(name).is_some_and(Stored::is_secret)
            || is_secret_variable(name, &Text::literal(text))
    }

    /// Marks the new values that contain a secret and come from a dump alone, where no line shows the reference.
    pub(crate) fn find_dumped_secrets(&self, values: &mut Values) {
        let secrets = Vec::from_iter(values.iter().filter_map(|(name, seen)| {
            let text = seen.value();
            (text.len() >= MIN_SECRET_BYTES && self.is_secret(seen, &text)).then(|| (name.clone(), text))
        }));
        for (name, seen) in values {
            let text = seen.value();
            if seen.line.source == DUMP
                && name != APP_ENV
                && !self.stored.contains_key(name)
                && secrets.iter().any(|it| it.0 != *name && text.contains(&it.1))
            {
                (seen.is_secret, seen.has_dumped_references) = (true, true);
            }
        }
    }

    /// Returns the value that a line finds under a name.
    fn target(&self, line: &Line, name: &String, if_empty: &IfEmpty, values: &Values) -> Option<String> {
        let (found, unknown) = (values.get(name), Some(UNKNOWN.to_owned()));
        let mut definitions = self.lines.iter().filter(|it| it.name == *name);
        if self.choices.except.contains(name) {
            return unknown;
        } else if self.reader == Some(Reader::Symfony) && !self.given.contains_key(name) {
            // Symfony substitutes unresolved text in several passes. Where that matters, the line is left to it.
            let assigns = |it: (&String, &IfEmpty)| {
                it.0 == name && matches!(it.1, IfEmpty::Assign(_)) && it.1 != if_empty
            };
            let is_empty = found.is_none_or(|it| it.value().is_empty());
            let has_side_effect = found.is_some_and(|Seen { line, .. }| {
                line.references().any(|it| {
                    it.0 == name && line.pieces().len() > 1 || is_empty && !if_empty.text().is_empty()
                })
            });
            if has_side_effect || is_empty && self.lines.iter().flat_map(Line::references).any(assigns) {
                return unknown;
            } else if *name == line.name {
                let first = definitions.clone().next().filter(|it| it.source != line.source)?;
                return match definitions.rfind(|it| it.source == first.source)?.pieces() {
                    [] => Some(String::new()),
                    [Piece::Text(text)] if !text.contains('\\') => Some(text.clone()),
                    _ => unknown,
                };
            }
        }
        let is_elsewhere = self.stored.contains_key(name)
            || is_reserved(name, &[])
            || self.choices.tool.shell_variable(name).is_some();
        found
            .map(Seen::value)
            .or_else(|| unknown.filter(|_| is_elsewhere && definitions.next().is_none()))
    }

    fn substitute(
        &self,
        line: &Line,
        name: &str,
        if_empty: &IfEmpty,
        found: Option<String>,
        values: &mut Values,
    ) -> Result<String, Error> {
        // The target is not named, because it may be the end of a password.
        let refuse = |what: &str, hint: &str| {
            Err(invalid(
                cause!("{}: {} {what}", line.source, line.name).hint(hint),
            ))
        };
        Ok(match (found, self.reader, if_empty) {
            (Some(text), Some(Reader::SymfonyLegacy), _) if !text.is_empty() => text.replace("\\\\", "\\"),
            (Some(text), ..) if !text.is_empty() => text,
            (_, _, IfEmpty::Fail) => return refuse("requires a variable that is empty", "give that a value"),
            (None, None, _) => {
                return refuse(
                    "refers to a variable that no earlier line defines",
                    &format!("define it, or {}", self.choices.tool.reader_hint()),
                );
            }
            (None, Some(Reader::Phpdotenv | Reader::Codeigniter), _) => format!("${{{name}}}"),
            (_, Some(Reader::SymfonyLegacy), IfEmpty::Assign(text)) if !self.given.contains_key(name) => {
                values.extend([Seen::literal(name, text, &line.source, line.precedence)]);
                text.clone()
            }
            _ => if_empty.text().to_owned(),
        })
    }

    /// Returns what to store for the names that `is_wanted`, unless only the application can compute a value.
    pub(crate) fn imports(
        &self,
        values: &Values,
        is_wanted: impl Fn(&String) -> bool,
    ) -> BTreeMap<String, Import> {
        let mut names = BTreeSet::from_iter(values.keys().filter(|it| is_wanted(it)));
        loop {
            let mut imports = BTreeMap::new();
            for &name in &names {
                let is_target = |it: &String| match values.contains_key(it) {
                    true => names.contains(it) && !reaches(&imports, it, name),
                    false => self.stored.contains_key(it),
                };
                let import = Import::of(&values[name], values, is_target);
                imports.insert(name.clone(), import);
            }
            names.retain(|it| !imports[*it].text.template().contains(UNKNOWN));
            if names.len() == imports.len() {
                return imports;
            }
        }
    }
}

/// A variable as it will be stored.
#[derive(Default)]
pub(crate) struct Import {
    pub text: Text,
    pub precedence: u32,
    pub is_secret: bool,
    /// Whether a reference to another variable of the files became text.
    pub is_detached: bool,
}

impl Import {
    fn of(seen: &Seen, values: &Values, is_target: impl Fn(&String) -> bool) -> Import {
        let mut import = Import {
            precedence: seen.line.precedence,
            is_secret: seen.is_secret,
            ..Import::default()
        };
        let parts = seen
            .line
            .pieces()
            .iter()
            .zip(&seen.results)
            .map(|(piece, (result, is_secret))| {
                if let Piece::Reference(name, if_empty) = piece {
                    let (target, default) = (values.get(name), if_empty.text().to_owned());
                    let last = target.map_or(UNKNOWN.to_owned(), Seen::value);
                    if result == if last.is_empty() { &default } else { &last } && is_target(name) {
                        return Part::Reference {
                            name: name.clone(),
                            default,
                        };
                    }
                    import.is_secret |= is_secret;
                    import.is_detached |= target.is_some() && *name != seen.line.name;
                    // Without the overriding file, the next import would see a reference here, and change the value.
                    import.precedence = import.precedence.max(target.map_or(0, |it| it.line.precedence));
                }
                Part::Literal(result.clone())
            });
        import.text = parts.collect();
        import
    }
}

fn reaches(imports: &BTreeMap<String, Import>, from: &str, to: &str) -> bool {
    let (mut visited, mut waiting) = (BTreeSet::from([from]), vec![from]);
    while let Some(name) = waiting.pop() {
        waiting.extend(
            imports
                .get(name)
                .into_iter()
                .flat_map(|it| it.text.uses())
                .filter(|it| visited.insert(it)),
        );
    }
    visited.contains(to)
}

fn refusal(problem: Problem, name: &str) -> Error {
    problem.of(name).into()
}
