//! Works out what an application sees in its `.env` files, and how to store the same in an environment.
//!
//! A line such as `URL=https://${HOST}/` has a reference, whose target is `HOST`. Each dotenv library (a
//! [`DotenvLibrary`]) resolves references in its own way, which [`DotenvFiles::values`] imitates.
//! `DotenvFiles::variables_to_import` then keeps each reference that gives the same text in the store, and turns the
//! others into text.
//!
//! The dump is Symfony's `.env.local.php`. It has the resolved values of all files, and outranks them.

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_client::environment::{MAX_VARIABLE_BYTES, Part, Problem, Stored, Text};
use cfgstore_client::environments::Variables;
use cfgstore_client::variables::php::is_reserved;
use cfgstore_client::{Error, cause};
use cfgstore_documents::{IfEmpty, ValuePiece};
use cfgstore_write_warnings::is_secret_variable;

use crate::{
    ABOVE_FILES, APP_ENV, DOTENV_DUMP, DotenvLibrary, ImportOptions, MAX_FILE_BYTES, invalid_argument,
    precedence,
};

/// A placeholder for text that only the running application knows, such as the output of `$(command)`. No file contains
/// this character. A variable whose value has the placeholder is not imported.
const UNKNOWN_VALUE: &str = "\0";
/// The shortest secret that is searched for in other values. A shorter one, such as `root`, occurs there by chance.
const MIN_SECRET_BYTES: usize = 6;

/// One line `NAME=value`.
#[derive(Clone, Default)]
pub struct Assignment {
    /// The variable.
    pub name: String,
    /// The texts, references and commands of the value. It is `None` for a line with only a name.
    pub(crate) pieces: Option<Vec<ValuePiece>>,
    /// The name of its file, or of another origin.
    pub source: String,
    /// The rank of that origin. A higher one overrides a lower one.
    pub(crate) precedence: u32,
}

/// A variable as the application gets it from the files, with its references resolved.
#[derive(Clone, Default)]
pub struct ResolvedVariable {
    /// The assignment that counts.
    pub line: Assignment,
    /// The resolved text of each piece of the line, in the same order.
    resolved: Vec<ResolvedPiece>,
    /// Whether its origin was encrypted.
    pub is_secret: bool,
    /// Whether one of its references found no variable.
    pub(crate) has_undefined_reference: bool,
    /// Whether the application reads it from a dump, in which its references have become text.
    pub(crate) has_dumped_references: bool,
}

#[derive(Clone)]
struct ResolvedPiece {
    text: String,
    /// Whether the text comes from a reference to a secret.
    is_secret: bool,
}

impl ResolvedPiece {
    fn plain(text: &str) -> ResolvedPiece {
        ResolvedPiece {
            text: text.to_owned(),
            is_secret: false,
        }
    }
}

/// The variables by name.
pub type Values = BTreeMap<String, ResolvedVariable>;

impl ResolvedVariable {
    /// Returns an entry of [`Values`] without references.
    pub fn literal(name: &str, value: &str, source: &str, precedence: u32) -> (String, ResolvedVariable) {
        let pieces = if value.is_empty() {
            Vec::new()
        } else {
            vec![ValuePiece::Text(value.to_owned())]
        };
        let line = Assignment {
            name: name.to_owned(),
            pieces: Some(pieces),
            source: source.to_owned(),
            precedence,
        };
        let seen = ResolvedVariable {
            line,
            resolved: vec![ResolvedPiece::plain(value)],
            ..ResolvedVariable::default()
        };
        (name.to_owned(), seen)
    }

    /// Returns the resolved text.
    pub fn value(&self) -> String {
        self.resolved.iter().map(|piece| piece.text.as_str()).collect()
    }

    fn refers_to_secret(&self) -> bool {
        self.resolved.iter().any(|piece| piece.is_secret)
    }
}

impl Assignment {
    fn pieces(&self) -> &[ValuePiece] {
        self.pieces.as_deref().unwrap_or_default()
    }

    /// Returns the target and the form of each reference.
    pub fn references(&self) -> impl Iterator<Item = (&String, &IfEmpty)> {
        self.pieces().iter().filter_map(|piece| match piece {
            ValuePiece::Reference(name, if_empty) => Some((name, if_empty)),
            _ => None,
        })
    }
}

/// The files of one import.
#[derive(Clone)]
pub struct DotenvFiles<'a> {
    /// The options of the import.
    pub choices: &'a ImportOptions,
    /// The chosen library, or the one that was found beside the files.
    pub reader: Option<DotenvLibrary>,
    /// The lines of all files, in the order in which the application loads them.
    pub lines: Vec<Assignment>,
    /// The last comment above each name, if the choices ask for descriptions.
    pub(crate) comments: BTreeMap<String, String>,
    /// The names that an export has [marked](crate::secrets_comment) in the files.
    pub marked_secrets: BTreeSet<String>,
    /// The names that an export has [marked](crate::deletions_comment) as deleted.
    pub marked_deletions: BTreeSet<String>,
    /// The variables that exist before the files are read, and so outrank them.
    pub given: Values,
    /// The variables that the environment has in the store now.
    pub stored: &'a Variables,
}

impl<'a> DotenvFiles<'a> {
    /// Begins without files.
    pub fn new(choices: &'a ImportOptions, stored: &'a Variables) -> DotenvFiles<'a> {
        let app_env = choices.app_env.iter();
        let given = app_env
            .map(|value| ResolvedVariable::literal(APP_ENV, value, "--app-env", ABOVE_FILES))
            .collect();
        DotenvFiles {
            choices,
            reader: choices.reader,
            lines: Vec::new(),
            comments: BTreeMap::new(),
            marked_secrets: BTreeSet::new(),
            marked_deletions: BTreeSet::new(),
            given,
            stored,
        }
    }

    /// Resolves all lines, and returns the variables as the application gets them.
    pub fn values(&self) -> Result<Values, Error> {
        let mut values = self.given.clone();
        let mut size_bytes = 0;
        for line in self.lines_in_order_of_resolution()? {
            if self.is_ignored(line, &values) {
                continue;
            }
            let seen = self.resolve(line, &mut values)?;
            size_bytes += seen.value().len();
            if size_bytes > MAX_FILE_BYTES {
                return Err(variable_error(Problem::Full, "the environment"));
            }

            match self.given.get(&line.name) {
                Some(given) => values.insert(line.name.clone(), combine_with_given(seen, given)),
                // A line with only a name unsets the variable.
                None if line.pieces.is_none() => values.remove(&line.name),
                None => values.insert(line.name.clone(), seen),
            };
        }
        Ok(values)
    }

    /// Returns whether the library ignores a line. Only CodeIgniter does: if a file repeats a name, the first value
    /// stays, unless it is `""` or `"0"`, which PHP counts as empty.
    fn is_ignored(&self, line: &Assignment, values: &Values) -> bool {
        if self.reader != Some(DotenvLibrary::Codeigniter) {
            return false;
        }
        values.get(&line.name).is_some_and(|earlier| {
            earlier.line.source == line.source && !matches!(&*earlier.value(), "" | "0")
        })
    }

    /// Returns the lines in the order in which to resolve them. Most libraries resolve line by line. Symfony resolves
    /// only the last line of each name, whose targets may come later, so its lines are sorted topologically.
    fn lines_in_order_of_resolution(&self) -> Result<Vec<&Assignment>, Error> {
        if self.reader != Some(DotenvLibrary::Symfony) {
            return Ok(self.lines.iter().collect());
        }

        let mut order = Vec::new();
        let mut pending = BTreeMap::from_iter(self.lines.iter().map(|line| (&line.name, line)));
        while let Some(first_name) = pending.keys().next() {
            let is_ready = |line: &&Assignment| {
                line.references()
                    .all(|(target, _)| *target == line.name || !pending.contains_key(target))
            };
            let Some(next) = pending.values().copied().find(is_ready) else {
                return Err(variable_error(Problem::Cycle, first_name));
            };
            pending.remove(&next.name);
            order.push(next);
        }
        Ok(order)
    }

    /// Resolves one line against the `values` of the lines before it.
    fn resolve(&self, line: &Assignment, values: &mut Values) -> Result<ResolvedVariable, Error> {
        let mut seen = ResolvedVariable {
            line: line.clone(),
            ..ResolvedVariable::default()
        };
        let mut size_bytes = 0;

        for piece in line.pieces() {
            let follows_dollar = seen
                .resolved
                .last()
                .is_some_and(|previous| previous.text.ends_with('$'));
            let resolved = match piece {
                ValuePiece::Text(text) => ResolvedPiece::plain(text),
                ValuePiece::Command => ResolvedPiece::plain(UNKNOWN_VALUE),
                // In `$$NAME`, Symfony's next pass takes `$` and the value of `NAME` for another reference.
                ValuePiece::Reference(name, _)
                    if self.reader == Some(DotenvLibrary::Symfony)
                        && follows_dollar
                        && (name.is_empty() || values.contains_key(name)) =>
                {
                    ResolvedPiece::plain(UNKNOWN_VALUE)
                }
                ValuePiece::Reference(name, if_empty) => {
                    let target_value = self.value_of_target(line, name, if_empty, values);
                    seen.has_undefined_reference |= target_value.is_none();
                    let text = self.substitute(line, name, if_empty, target_value, values)?;
                    let is_secret = values
                        .get(name)
                        .is_some_and(|target| self.is_secret(target, &text));
                    ResolvedPiece { text, is_secret }
                }
            };

            size_bytes += resolved.text.len();
            if size_bytes > MAX_VARIABLE_BYTES {
                return Err(variable_error(Problem::TooLarge, &line.name));
            }
            seen.resolved.push(resolved);
        }
        Ok(seen)
    }

    /// Returns whether there is any reason to take a variable with this `text` for a secret.
    fn is_secret(&self, seen: &ResolvedVariable, text: &str) -> bool {
        let name = &seen.line.name;
        seen.is_secret
            || seen.refers_to_secret()
            || self.choices.secret.contains(name)
            || self.stored.get(name).is_some_and(Stored::is_secret)
            || is_secret_variable(name, &Text::literal(text))
    }

    /// Marks each new value from the dump as a secret if it contains the text of another secret. The dump has resolved
    /// its references, so only the text shows that, say, a URL includes a password.
    pub(crate) fn find_dumped_secrets(&self, values: &mut Values) {
        let mut secrets = Vec::new();
        for (name, seen) in values.iter() {
            let text = seen.value();
            if text.len() >= MIN_SECRET_BYTES && self.is_secret(seen, &text) {
                secrets.push((name.clone(), text));
            }
        }

        for (name, seen) in values {
            if seen.line.source != DOTENV_DUMP || name == APP_ENV || self.stored.contains_key(name) {
                continue;
            }
            let text = seen.value();
            if secrets
                .iter()
                .any(|(secret_name, secret)| secret_name != name && text.contains(secret))
            {
                seen.is_secret = true;
                seen.has_dumped_references = true;
            }
        }
    }

    /// Returns the value that a reference in `line` finds under `name`. It is [`UNKNOWN_VALUE`] if only the application
    /// can tell, and `None` if there is no such variable.
    fn value_of_target(
        &self,
        line: &Assignment,
        name: &String,
        if_empty: &IfEmpty,
        values: &Values,
    ) -> Option<String> {
        if self.choices.except.contains(name) {
            return Some(UNKNOWN_VALUE.to_owned());
        }

        let target = values.get(name);
        if self.reader == Some(DotenvLibrary::Symfony) && !self.given.contains_key(name) {
            if self.depends_on_symfony_passes(name, if_empty, target) {
                return Some(UNKNOWN_VALUE.to_owned());
            }
            if *name == line.name {
                return self.value_in_first_file(line);
            }
        }
        if let Some(target) = target {
            return Some(target.value());
        }

        // A name that no file defines may still be set when the application runs.
        let may_be_set_elsewhere = self.stored.contains_key(name)
            || is_reserved(name, &[])
            || self.choices.tool.shell_variable(name).is_some();
        if may_be_set_elsewhere && !self.lines.iter().any(|other| other.name == *name) {
            return Some(UNKNOWN_VALUE.to_owned());
        }
        None
    }

    /// Returns whether a reference to `name` is too hard to predict, because Symfony substitutes unresolved text in
    /// several passes. Its line is then not imported, and is left to Symfony.
    fn depends_on_symfony_passes(
        &self,
        name: &String,
        if_empty: &IfEmpty,
        target: Option<&ResolvedVariable>,
    ) -> bool {
        let is_empty = target.is_none_or(|target| target.value().is_empty());

        if let Some(ResolvedVariable { line: definition, .. }) = target {
            let refers_to_itself = definition.references().any(|(other, _)| other == name);
            let extends_itself = refers_to_itself && definition.pieces().len() > 1;
            // Example: `A=${B:-x}` and `B=${C}`, with an empty `C`. Symfony may see `B` as the text `${C}`, which is
            // not empty, and so skip the default `x`.
            let has_references = definition.references().next().is_some();
            let may_miss_default = has_references && is_empty && !if_empty.text().is_empty();
            if extends_itself || may_miss_default {
                return true;
            }
        }

        // Another reference of the form `${NAME:=text}` may give an empty target a value.
        let assigns_target = |(other, form): (&String, &IfEmpty)| {
            other == name && matches!(form, IfEmpty::Assign(_)) && form != if_empty
        };
        is_empty
            && self
                .lines
                .iter()
                .flat_map(Assignment::references)
                .any(assigns_target)
    }

    /// Returns the value that Symfony finds for a line that refers to its own name, such as `A=${A}x`. That value comes
    /// from the first file that defines the name. The result is `None` if that is the line's own file, and
    /// [`UNKNOWN_VALUE`] unless the value is simple text.
    fn value_in_first_file(&self, line: &Assignment) -> Option<String> {
        let mut definitions = self.lines.iter().filter(|other| other.name == line.name);
        let first_file = &definitions.clone().next()?.source;
        if *first_file == line.source {
            return None;
        }

        let last_in_first_file = definitions.rfind(|other| other.source == *first_file)?;
        match last_in_first_file.pieces() {
            [] => Some(String::new()),
            [ValuePiece::Text(text)] if !text.contains('\\') => Some(text.clone()),
            _ => Some(UNKNOWN_VALUE.to_owned()),
        }
    }

    /// Returns the text that replaces a reference to `name`. The libraries differ if the target is empty or missing.
    fn substitute(
        &self,
        line: &Assignment,
        name: &str,
        if_empty: &IfEmpty,
        target_value: Option<String>,
        values: &mut Values,
    ) -> Result<String, Error> {
        // An error does not name the target, because what looks like a reference may be the end of a password.
        let refuse = |what: &str, hint: &str| {
            Err(invalid_argument(
                cause!("{}: {} {what}", line.source, line.name).hint(hint),
            ))
        };

        match (target_value, self.reader, if_empty) {
            (Some(text), Some(DotenvLibrary::SymfonyLegacy), _) if !text.is_empty() => {
                Ok(text.replace("\\\\", "\\"))
            }
            (Some(text), ..) if !text.is_empty() => Ok(text),
            (_, _, IfEmpty::Fail) => refuse("requires a variable that is empty", "give that a value"),
            (None, None, _) => refuse(
                "refers to a variable that no earlier line defines",
                &format!("define it, or {}", self.choices.tool.reader_hint()),
            ),
            // These libraries leave a reference without a target as it stands.
            (None, Some(DotenvLibrary::Phpdotenv | DotenvLibrary::Codeigniter), _) => {
                Ok(format!("${{{name}}}"))
            }
            // `${NAME:=text}` also sets its target.
            (_, Some(DotenvLibrary::SymfonyLegacy), IfEmpty::Assign(text))
                if !self.given.contains_key(name) =>
            {
                values.extend([ResolvedVariable::literal(
                    name,
                    text,
                    &line.source,
                    line.precedence,
                )]);
                Ok(text.clone())
            }
            _ => Ok(if_empty.text().to_owned()),
        }
    }

    /// Returns the variables to store. These are the names that `is_wanted` accepts, without those whose value only the
    /// application can compute.
    pub(crate) fn variables_to_import(
        &self,
        values: &Values,
        is_wanted: impl Fn(&String) -> bool,
    ) -> BTreeMap<String, ImportedVariable> {
        let mut names = BTreeSet::from_iter(values.keys().filter(|name| is_wanted(name)));
        // A variable that contains `UNKNOWN_VALUE` is dropped, and can then no longer be the target of a reference.
        // That may make other values unknown, so the loop repeats until nothing is dropped.
        loop {
            let mut imports = BTreeMap::new();
            for &name in &names {
                // A target must exist in the store afterwards, and must not close a cycle.
                let can_be_target = |target: &String| {
                    if values.contains_key(target) {
                        names.contains(target) && !refers_through_chain(&imports, target, name)
                    } else {
                        self.stored.contains_key(target)
                    }
                };
                let import = ImportedVariable::of(&values[name], values, can_be_target);
                imports.insert(name.clone(), import);
            }

            names.retain(|name| !imports[*name].text.template().contains(UNKNOWN_VALUE));
            if names.len() == imports.len() {
                return imports;
            }
        }
    }
}

/// Decides between a line of the files (`from_line`) and a variable of the same name that is `given` before the files
/// are read, as by the dump or --app-env. The given variable wins, with the two exceptions below.
fn combine_with_given(mut from_line: ResolvedVariable, given: &ResolvedVariable) -> ResolvedVariable {
    let line = &from_line.line;
    let is_dumped = line.name != APP_ENV && given.line.source == DOTENV_DUMP;
    from_line.has_dumped_references = is_dumped && line.references().any(|(target, _)| *target != line.name);

    // If the line says the same, it is the better source, because it may have references.
    if given.value() == from_line.value() {
        from_line.is_secret = given.is_secret;
        // Somebody has chosen this value explicitly. So it gets at least the rank of `.env`, even if the equal line is
        // in a file of defaults.
        if given.line.precedence == ABOVE_FILES {
            from_line.line.precedence = from_line.line.precedence.max(precedence(".env"));
        }
        return from_line;
    }

    // Only the application can compute this line. The dump has the result of one machine at one time, perhaps from
    // Symfony's vault. Storing that would outrank the next dump, so the unknown value stays, and is not imported.
    if is_dumped && from_line.value().contains(UNKNOWN_VALUE) {
        return from_line;
    }

    let mut given = given.clone();
    given.is_secret |= is_dumped && from_line.refers_to_secret();
    given.has_dumped_references = from_line.has_dumped_references;
    given
}

/// A variable as it will be stored.
#[derive(Default)]
pub(crate) struct ImportedVariable {
    pub text: Text,
    pub precedence: u32,
    pub is_secret: bool,
    /// Whether a reference to another variable of the files became text.
    pub has_inlined_reference: bool,
}

impl ImportedVariable {
    /// Converts a variable for the store. A reference is kept if it will give the same text there, and if
    /// `can_be_target` accepts its target. Otherwise it is replaced by its present text.
    fn of(
        seen: &ResolvedVariable,
        values: &Values,
        can_be_target: impl Fn(&String) -> bool,
    ) -> ImportedVariable {
        let mut import = ImportedVariable {
            precedence: seen.line.precedence,
            is_secret: seen.is_secret,
            ..ImportedVariable::default()
        };

        let mut parts = Vec::new();
        for (piece, resolved) in seen.line.pieces().iter().zip(&seen.resolved) {
            if let ValuePiece::Reference(name, if_empty) = piece {
                // In the store, a reference always finds its target's final value, whereas in a file it may have found
                // an earlier one. The reference is kept only if both give the same text.
                let target = values.get(name);
                let default = if_empty.text().to_owned();
                let final_value = target.map_or(UNKNOWN_VALUE.to_owned(), ResolvedVariable::value);
                let text_in_store = if final_value.is_empty() {
                    &default
                } else {
                    &final_value
                };
                if resolved.text == *text_in_store && can_be_target(name) {
                    parts.push(Part::Reference {
                        name: name.clone(),
                        default,
                    });
                    continue;
                }

                import.is_secret |= resolved.is_secret;
                if let Some(target) = target {
                    import.has_inlined_reference |= *name != seen.line.name;
                    // The text comes from the target's file, so the variable gets at least that file's rank. Otherwise
                    // a later import without that file would replace the text with a reference, and change the value.
                    import.precedence = import.precedence.max(target.line.precedence);
                }
            }
            parts.push(Part::Literal(resolved.text.clone()));
        }

        import.text = parts.into_iter().collect();
        import
    }
}

/// Returns whether `from` is `to`, or refers to it through any chain of references.
fn refers_through_chain(imports: &BTreeMap<String, ImportedVariable>, from: &str, to: &str) -> bool {
    let mut visited = BTreeSet::from([from]);
    let mut pending = vec![from];
    while let Some(name) = pending.pop() {
        let Some(import) = imports.get(name) else { continue };
        for target in import.text.uses() {
            if visited.insert(target) {
                pending.push(target);
            }
        }
    }
    visited.contains(to)
}

fn variable_error(problem: Problem, name: &str) -> Error {
    problem.of(name).into()
}
