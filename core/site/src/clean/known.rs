//! Collects the values that the store has or had for each variable. `cfgctl env clean` removes a line from a dotenv
//! file only if it has such a value, so that no value is lost.
//!
//! A host can override a variable for itself. Such a value does not count, because the store has never had it.

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_client::environment::{Name, Stored, Text, resolve};
use cfgstore_client::{Client, Error, ErrorKind, HistoryQuery, Range, cause};
use cfgstore_documents::{IfEmpty, ValuePiece};
use cfgstore_local::Source;

use crate::host_server::{missing_copy_error, with_host_copy};

pub(super) struct StoredValueHistory {
    /// The resolved values that every PHP of the site gets from the store now.
    pub present: BTreeMap<String, String>,
    /// The names of the secrets among the variables.
    pub secrets: BTreeSet<String>,
    /// When each variable was last written, as far as the history knows.
    pub written_unix_ms: BTreeMap<String, u64>,
    /// Every present or earlier value, as the variable's name and a template. In a template, `${NAME}` is a reference,
    /// and a literal `${` is escaped. The present and the oldest values are also here with their references resolved.
    texts: BTreeSet<(String, String)>,
}

impl StoredValueHistory {
    /// Reads the environment and its history. `allow_lists` has the value of `cfgstore.env_allow` of each PHP that runs
    /// the site.
    pub async fn read(
        client: &Client,
        environment: &Name,
        allow_lists: &[String],
    ) -> Result<StoredValueHistory, Error> {
        // The site's PHP reads this host's copy of the store, so that copy must be up to date before any line goes.
        let latest_revision = 0;
        let stored = client.variables(environment, latest_revision).await?;
        let read = |source: &mut Source| {
            source
                .choose_copy(environment)
                .and_then(|basis| source.variables_in(&basis, environment))
        };
        let host_copy = with_host_copy(client.options().clone(), read)
            .ok_or_else(|| missing_copy_error(environment))??;
        if host_copy.stored != stored {
            return Err(Error::new(
                ErrorKind::Unavailable,
                cause!("this host does not have the stored values of {environment} yet")
                    .hint("try again, or run `sudo cfgctl doctor`"),
            ));
        }

        // Collect the texts in the history and the present ones. One that cannot be decrypted is skipped, so a line
        // with that value stays.
        let history = client
            .history(&HistoryQuery::of(Range::prefix(environment.folder())))
            .await?;
        let mut written_unix_ms = BTreeMap::new();
        for change in &history {
            if let Some((_, name)) = Name::of_key(&change.key) {
                let name = String::from_utf8_lossy(name).into_owned();
                written_unix_ms.insert(name, change.time_unix_ms as u64);
            }
        }
        let earlier = history.iter().filter_map(|change| {
            let (_, name) = Name::of_key(&change.key)?;
            Some((
                String::from_utf8_lossy(name).into_owned(),
                Stored::parse(&change.value).ok()?,
            ))
        });
        let mut texts = BTreeSet::new();
        let mut oldest = BTreeMap::new();
        for (name, value) in earlier.chain(stored) {
            if let Ok(text) = host_copy.open(&name, value) {
                texts.insert((name.clone(), text.template()));
                oldest.entry(name).or_insert(text);
            }
        }

        // The closure says that no variable of this process replaces a stored one.
        let mut present = host_copy.resolve(|_, _| None)?;
        // Add the resolved values, both the present ones and the oldest. The oldest are needed for Symfony's compiled
        // `.env.local.php`, which has the references as they resolved at the import.
        let resolved = resolve(environment, &oldest)
            .unwrap_or_default()
            .into_iter()
            .chain(present.values.clone());
        texts.extend(resolved.map(|(name, value)| (name, Text::literal(value).template())));

        // Each PHP of the site may restrict the variables that it takes.
        for list in allow_lists {
            present.retain_allowed(list);
        }
        Ok(StoredValueHistory {
            present: present.values,
            secrets: present.secrets,
            written_unix_ms,
            texts,
        })
    }

    /// Returns whether a variable has or had a resolved value.
    pub fn has_had(&self, name: &str, value: &str) -> bool {
        self.texts
            .contains(&(name.to_owned(), Text::literal(value).template()))
    }

    /// Returns whether the store has or had the value of a line, or the line is empty. `pieces` are the value as it is
    /// written. `resolved_value` is its resolved value, if the application would use that line.
    pub fn contains_value(&self, name: &str, pieces: &[ValuePiece], resolved_value: Option<String>) -> bool {
        let template_of = |piece: &ValuePiece| match piece {
            ValuePiece::Text(text) => Some(Text::literal(text).template()),
            ValuePiece::Reference(target, IfEmpty::Nothing) => Some(format!("${{{target}}}")),
            _ => None,
        };
        let as_written: Option<String> = pieces.iter().map(template_of).collect();
        let as_resolved = resolved_value.map(|value| Text::literal(value).template());

        let is_known =
            |template: String| template.is_empty() || self.texts.contains(&(name.to_owned(), template));
        as_written.is_some_and(is_known) || as_resolved.is_some_and(is_known)
    }
}
