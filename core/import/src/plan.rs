//! Decides what an import of `.env` files stores, and reports what it leaves out.
//!
//! A variable is stored with its references, such as `${DB_HOST}`, where they mean the same in the store. It stays in
//! its file if its name is invalid or reserved, or if only the application can compute its value.
//!
//! Planning has two steps. Between [`ImportPlan::new`] and [`ImportPlan::finish`], the caller has the server reveal
//! (decrypt) some stored secrets.

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_client::environment::{Text, check_name};
use cfgstore_client::environments::{
    Environment, LeftOutVariable, Secrecy, VariableWrite, Variables, WriteVariablesRequest,
};
use cfgstore_client::variables::php::is_reserved;
use cfgstore_client::{Error, cause};

use crate::values::ImportedVariable;
use crate::wording;
use crate::{
    ABOVE_FILES, DOTENV_DUMP, DotenvFiles, ImportOptions, ResolvedVariable, Tool, Values, invalid_argument,
};

/// The variables that Symfony's Dotenv sets for its own use, which are never imported. `SYMFONY_DOTENV_VARS` lists the
/// variables that the files may overwrite, so storing it would let the files override the store.
const SYMFONY_INTERNAL_VARIABLES: [&str; 2] = ["SYMFONY_DOTENV_VARS", "SYMFONY_DOTENV_PATH"];

/// The variables of an import.
pub struct ImportPlan {
    /// The variables as the application gets them from the files.
    pub values: Values,
    /// The stored variables that the caller must decrypt for [`ImportPlan::finish`]. It has no secret that the user may
    /// not reveal.
    pub to_reveal: Variables,
    /// The variables to store.
    imports: Imports,
    /// The variables that would be stored if the environment were still empty.
    imports_without_store: Imports,
    /// The reserved names that the environment allows nevertheless.
    allowed: Vec<String>,
    /// The names of the environment's present variables.
    stored_names: BTreeSet<String>,
}

type Imports = BTreeMap<String, ImportedVariable>;

/// Why a variable is left out, or may not be stored as its author meant it. The dump is Symfony's `.env.local.php`,
/// which has the resolved values of all other files.
#[derive(Clone, Copy)]
pub(crate) enum ImportWarning {
    /// It is left out, and refers to an imported variable. But the application reads its resolved text from the dump.
    StaysInDump,
    InvalidName,
    ReservedName,
    /// Only the application can resolve its line, and a stored value outranks that line.
    OutrankedByStore,
    /// Only the application can resolve its line.
    Unresolvable,
    /// It is imported from the dump, in which its references have become text.
    TextFromDump,
    /// The shell of `cfgctl` has another value for it.
    DiffersInShell,
    /// One of its references is stored as text.
    ReferenceInlined,
    /// It refers to a variable that the files do not define.
    UndefinedReference,
    /// It has `${NAME:-text}` or `${NAME:?text}`, which the chosen library takes for text.
    UnknownSyntax,
}

impl ImportPlan {
    /// Plans the import into the `declared` environment. For a new environment, pass the default.
    pub fn new(files: &DotenvFiles<'_>, declared: Environment) -> Result<ImportPlan, Error> {
        let choices = files.choices;
        let allowed = declared.allowed;
        let mut values = files.values()?;
        values.retain(|name, _| !SYMFONY_INTERNAL_VARIABLES.contains(&name.as_str()));
        check_chosen_names(choices, &values, files.stored)?;
        // Only `cfgctl` searches Symfony's dump (`.env.local.php`) for secrets. The search takes quadratic time, and
        // the web console runs in a server, where a file that is merely named like the dump must not trigger it.
        if choices.tool == Tool::Cfgctl {
            files.find_dumped_secrets(&mut values);
        }

        let is_wanted = |name: &String| {
            check_name(name.as_bytes()).is_ok()
                && !is_reserved(name, &allowed)
                && !choices.except.contains(name)
        };
        let imports = files.variables_to_import(&values, is_wanted);
        check_chosen_secrets(choices, &imports, files.stored)?;

        // Repeating an import must not change a variable. Example: `A=${B}` comes before the line for `B`, so the
        // reference finds nothing, and the first import stores `A` without it. Later, the line for `B` is deleted. A
        // second import would now find the stored `B`, and turn `A` into a reference.
        //
        // To detect that, plan again as if the store were empty. If a stored variable's references (`uses`) match only
        // that second plan, `finish` needs the variable's text to decide.
        let files_only = DotenvFiles {
            stored: &Variables::new(),
            ..files.clone()
        };
        let imports_without_store =
            files_only.variables_to_import(&files_only.values().unwrap_or_default(), is_wanted);
        let mut to_reveal = files.stored.clone();
        to_reveal.retain(|name, stored| {
            let (Some(file_only_import), Some(import)) = (imports_without_store.get(name), imports.get(name))
            else {
                return false;
            };
            let matches_only_file_import =
                file_only_import.text.uses().eq(stored.uses()) && !import.text.uses().eq(stored.uses());
            matches_only_file_import && !choices.overwrite && (declared.may_reveal || !stored.is_secret())
        });

        Ok(ImportPlan {
            values,
            to_reveal,
            imports,
            imports_without_store,
            allowed,
            stored_names: files.stored.keys().cloned().collect(),
        })
    }

    /// Takes the texts of [`ImportPlan::to_reveal`]. Returns the write, which lacks the environment's name, and the warnings
    /// about the files.
    pub fn finish(
        mut self,
        choices: &ImportOptions,
        revealed: BTreeMap<String, Text>,
    ) -> (WriteVariablesRequest, Vec<String>) {
        // Keep a variable as it is if the files alone give exactly its stored text. See the example in `new`: a
        // reference that found nothing in the first import must not start to find a stored secret.
        for (name, stored_text) in revealed {
            if let Some(file_only_import) = self.imports_without_store.remove(&name)
                && file_only_import.text == stored_text
            {
                self.imports.insert(name, file_only_import);
            }
        }

        let warnings = wording::format_warnings(self.collect_warnings(choices), choices.tool);
        let left_out = self.left_out_variables(choices);
        (build_request(choices, self.imports, left_out), warnings)
    }

    /// Lists the valid names that are not imported. The server remembers each with a *precedence*, the rank of a
    /// source: `.env.local` outranks `.env`, for example. A later import cannot add the name from a source of a lower
    /// rank. `ABOVE_FILES` outranks every file.
    fn left_out_variables(&self, choices: &ImportOptions) -> Vec<LeftOutVariable> {
        let mut left_out = Vec::new();
        for name in self.values.keys().chain(&choices.except) {
            if self.imports.contains_key(name) || check_name(name.as_bytes()).is_err() {
                continue;
            }
            // A reserved variable keeps the rank of its line, so that the same file adds it once its name is allowed.
            let waits_for_permission = is_reserved(name, &self.allowed) && !choices.except.contains(name);
            let precedence = if waits_for_permission {
                self.values[name].line.precedence
            } else {
                ABOVE_FILES
            };
            left_out.push(LeftOutVariable {
                name: name.clone(),
                precedence,
            });
        }
        left_out
    }

    /// Returns the warnings about the variables, each with its variable's name.
    fn collect_warnings(&self, choices: &ImportOptions) -> Vec<(ImportWarning, &str)> {
        let mut warnings = Vec::new();
        for (name, seen) in &self.values {
            if choices.except.contains(name) {
                continue;
            }
            if let Some(import) = self.imports.get(name) {
                let warning = warning_for_imported(name, seen, import, choices.tool);
                warnings.extend(warning.map(|warning| (warning, name.as_str())));
                continue;
            }

            let mut references = seen.line.references();
            if seen.has_dumped_references && references.any(|(target, _)| self.imports.contains_key(target)) {
                warnings.push((ImportWarning::StaysInDump, name));
            }
            warnings.push((self.reason_for_leaving_out(name), name));
        }
        warnings
    }

    fn reason_for_leaving_out(&self, name: &str) -> ImportWarning {
        if check_name(name.as_bytes()).is_err() {
            ImportWarning::InvalidName
        } else if is_reserved(name, &self.allowed) {
            ImportWarning::ReservedName
        } else if self.stored_names.contains(name) {
            ImportWarning::OutrankedByStore
        } else {
            ImportWarning::Unresolvable
        }
    }
}

/// Returns the first reason why an imported variable may not be what its author meant.
fn warning_for_imported(
    name: &str,
    seen: &ResolvedVariable,
    import: &ImportedVariable,
    tool: Tool,
) -> Option<ImportWarning> {
    let differs_in_shell = || {
        tool.shell_variable(name)
            .is_some_and(|value| value != *seen.value())
    };
    if seen.has_dumped_references && seen.line.source == DOTENV_DUMP {
        Some(ImportWarning::TextFromDump)
    } else if differs_in_shell() && seen.line.precedence < ABOVE_FILES {
        Some(ImportWarning::DiffersInShell)
    } else if import.has_inlined_reference {
        Some(ImportWarning::ReferenceInlined)
    } else if seen.has_undefined_reference {
        Some(ImportWarning::UndefinedReference)
    } else if has_unresolved_default(&import.text) {
        Some(ImportWarning::UnknownSyntax)
    } else {
        None
    }
}

/// Returns whether the text seems to have `${NAME:-text}` or `${NAME:?text}` as literal text. In a template, a literal
/// `${` is escaped as `${$}{`.
fn has_unresolved_default(text: &Text) -> bool {
    let template = text.template();
    let mut after_braces = template.split("${$}{").skip(1);
    after_braces.any(|rest| rest.contains(":?") || rest.contains(":-"))
}

/// Checks the names that the user has chosen as secret or plain. A misspelt --secret would leave a password in
/// plaintext.
fn check_chosen_names(choices: &ImportOptions, values: &Values, stored: &Variables) -> Result<(), Error> {
    for name in choices.secret.iter().chain(&choices.plain) {
        check_name(name.as_bytes())?;
        if !values.contains_key(name) && !stored.contains_key(name) {
            return Err(invalid_argument(
                cause!("the files have no variable {name}").hint("correct --secret or --plain"),
            ));
        }
        if choices.secret.contains(name) && choices.plain.contains(name) {
            return Err(invalid_argument(cause!(
                "{name} cannot be both --secret and --plain"
            )));
        }
    }
    Ok(())
}

/// Refuses a --secret that would have no effect, because its variable is stored in plaintext and is not imported.
fn check_chosen_secrets(choices: &ImportOptions, imports: &Imports, stored: &Variables) -> Result<(), Error> {
    for name in &choices.secret {
        let is_stored_plain = stored.get(name).is_some_and(|variable| !variable.is_secret());
        if is_stored_plain && !imports.contains_key(name) {
            return Err(invalid_argument(
                cause!("{name} is not part of this import, and would stay in plaintext")
                    .hint("encrypt it with `cfgctl env set --secret`"),
            ));
        }
    }
    Ok(())
}

/// Builds the write. The user's choice of secret or plain comes first, and the server decides where nothing is known.
fn build_request(
    choices: &ImportOptions,
    imports: Imports,
    left_out: Vec<LeftOutVariable>,
) -> WriteVariablesRequest {
    let variables = imports.into_iter().map(|(name, import)| {
        let secrecy = if choices.plain.contains(&name) {
            Secrecy::Plain
        } else if import.is_secret || choices.secret.contains(&name) {
            Secrecy::Secret
        } else {
            Secrecy::Automatic
        };
        VariableWrite {
            name,
            template: Some(import.text.template()),
            secrecy: secrecy.into(),
            precedence: import.precedence,
            ..Default::default()
        }
    });
    WriteVariablesRequest {
        variables: variables.collect(),
        left_out,
        create: true,
        import: true,
        overwrite: choices.overwrite,
        ..Default::default()
    }
}
