//! The answer, for people and as JSON. `docs/links.md` describes its fields.

use cfgstore_common::listed;
use serde::Serialize;

use crate::failure::Failure;
use crate::output::Output;

#[derive(Clone, Copy, Default, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Gets {
    Variables,
    #[default]
    None,
    /// The variables of `cfgstore.env`.
    Documents,
    /// It is not PHP, and has the variables of a linked parent.
    Inherited,
    Fails,
    /// An alias chooses the site, or the caller cannot tell whether PHP can read the environment.
    Unknown,
}

/// A link, and where it is written. It has no file if it comes from `cfgstore.environment`.
#[derive(Serialize)]
pub struct Origin {
    pub directory: String,
    pub environment: String,
    pub options: Vec<String>,
    pub file: Option<String>,
    pub line: Option<usize>,
}

#[derive(Serialize)]
pub struct Ignored {
    pub file: String,
    pub names: Vec<String>,
}

#[derive(Serialize)]
pub struct Variable {
    pub name: String,
    /// The first one wins.
    pub sources: Vec<Source>,
}

#[derive(Serialize)]
pub struct Source {
    pub source: String,
    /// Only the store knows which values are secrets, so no other source shows one.
    pub value: Option<String>,
    pub equals_stored: Option<bool>,
}

#[derive(Default, Serialize)]
pub struct Answer {
    pub program: String,
    pub link: Option<Origin>,
    pub outcome: Gets,
    /// The environment whose variables the program gets.
    pub environment: Option<String>,
    pub documents: Option<String>,
    pub reason: &'static str,
    pub because: String,
    /// Whether Laravel would use a configuration cache.
    pub allows_config_cache: bool,
    /// The state of `cache-config` for web requests.
    pub cache_config: Vec<cfgstore_config_cache::Report>,
    pub names: Vec<String>,
    pub from_shell: Vec<String>,
    pub files: Vec<String>,
    pub from_files: Vec<String>,
    pub ignored: Vec<Ignored>,
    pub differing: Vec<String>,
    pub missing: Vec<String>,
    pub not_compared: Vec<String>,
    pub variable: Option<Variable>,
    pub notes: Vec<String>,
    pub to_change: Option<String>,
}

impl Answer {
    pub fn grant(&mut self, environment: &str) {
        self.outcome = Gets::Variables;
        self.environment = Some(environment.into());
        self.to_change = Some(format!("run `cfgctl env set {environment} NAME=VALUE`"));
    }

    /// Replaces the decision's reason with one that lies outside of it.
    pub fn restate(&mut self, reason: &'static str, because: String) {
        self.reason = reason;
        self.because = because;
        self.to_change = None;
    }

    pub fn print(&self, output: &mut Output) -> Result<(), Failure> {
        if output.is_json() {
            return Ok(output.json(self)?);
        }
        let mut rows = vec![
            ("program", self.program.clone()),
            ("link", self.link.as_ref().map_or("none".into(), Origin::text)),
            (
                "variables",
                format!("{}, because {}", self.outcome_text(), self.because),
            ),
        ];
        rows.extend(match &self.variable {
            Some(variable) => self.rows_of(variable),
            None => self.rows_of_all(),
        });
        for report in &self.cache_config {
            let hint = report
                .hint
                .as_ref()
                .map(|it| format!("; {it}"))
                .unwrap_or_default();
            rows.push(("config", format!("{}{hint}", report.text)));
        }
        rows.extend(self.notes.iter().map(|it| ("note", it.clone())));
        rows.extend(self.to_change.clone().map(|it| ("to change", it)));
        Ok(output.table("", rows.into_iter().map(|(title, text)| [title.to_owned(), text]))?)
    }

    fn outcome_text(&self) -> String {
        let environment = self.environment.as_deref().unwrap_or_default();
        match self.outcome {
            Gets::Variables => format!("from {environment}"),
            Gets::None => "none".into(),
            Gets::Documents => format!("from {}", self.documents.as_deref().unwrap_or_default()),
            Gets::Inherited => "inherited".into(),
            Gets::Fails => "none, and it fails".into(),
            Gets::Unknown if environment.is_empty() => "not known yet".into(),
            Gets::Unknown => format!("from {environment} if PHP can read it"),
        }
    }

    fn rows_of_all(&self) -> Vec<(&str, String)> {
        let files = self.files.join(" and ");
        let mut rows = Vec::new();
        if self.outcome == Gets::None && !files.is_empty() {
            rows.push(("instead", files.clone()));
        }
        let mut add = |title, names: &[String], rest: &str| {
            if !names.is_empty() {
                rows.push((title, format!("{}{rest}", listed(names.to_vec()))));
            }
        };
        add("stored", &self.names, "");
        add("shell", &self.from_shell, ", where the shell's value wins");
        add("files", &self.from_files, &format!(", only in {files}"));
        add("differing", &self.differing, "");
        add("missing", &self.missing, "");
        add("not compared", &self.not_compared, "");
        for Ignored { file, names } in &self.ignored {
            rows.push((
                "ignored",
                format!("{} in {file}, because the stored value differs", names.join(", ")),
            ));
        }
        rows
    }

    fn rows_of<'a>(&self, Variable { name, sources }: &'a Variable) -> Vec<(&'a str, String)> {
        if sources.is_empty() {
            return vec![(name, "none of the examined sources has it".into())];
        }
        let is_uncertain = self.outcome == Gets::Unknown
            || self.environment.is_some() && self.names.is_empty() && self.from_shell.is_empty();
        let row = |(index, source): (usize, &Source)| {
            let value = match (&source.value, source.equals_stored) {
                (Some(value), _) => format!(": {value}"),
                (None, Some(true)) => ": the stored value".into(),
                (None, Some(false)) => ": not the stored value".into(),
                (None, None) if !is_uncertain && self.environment.as_ref() == Some(&source.source) => {
                    ": a secret".into()
                }
                (None, None) => String::new(),
            };
            let title = if index == 0 { name.as_str() } else { "" };
            let effect = match index {
                _ if is_uncertain => "may be used",
                0 => "used",
                _ => "ignored",
            };
            (
                title,
                format!("{}. {}{value} ({effect})", index + 1, source.source),
            )
        };
        sources.iter().enumerate().map(row).collect()
    }
}

impl Origin {
    fn text(&self) -> String {
        let target = format!("{} {}", self.environment, self.options.join(" "));
        match self.file.as_ref().zip(self.line) {
            Some((file, line)) => format!("{} = {}  ({file}:{line})", self.directory, target.trim()),
            None => format!("{}  (cfgstore.environment)", target.trim()),
        }
    }
}
