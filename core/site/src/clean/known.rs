//! The values that the store has or had for each variable. A host's override is none of them.

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_client::environment::{Name, Stored, Text, resolve};
use cfgstore_client::{Client, Error, ErrorKind, HistoryQuery, Range, cause};
use cfgstore_documents::{IfEmpty, Piece};
use cfgstore_local::Source;

use crate::host_server::{no_copy, with_source};

pub(super) struct Known {
    /// What all of the site's PHP gets from the store now.
    pub present: BTreeMap<String, String>,
    pub secrets: BTreeSet<String>,
    /// Each name with a template.
    texts: BTreeSet<(String, String)>,
}

impl Known {
    /// `allowed` are the values of `cfgstore.env_allow` on this host.
    pub async fn read(client: &Client, environment: &Name, allowed: &[String]) -> Result<Known, Error> {
        let stored = client.variables(environment, 0).await?;
        let read = |source: &mut Source| {
            source
                .basis_of(environment)
                .and_then(|basis| source.variables_in(&basis, environment))
        };
        let on_host = with_source(client.options().clone(), read).ok_or_else(|| no_copy(environment))??;
        if on_host.stored != stored {
            return Err(Error::new(
                ErrorKind::Unavailable,
                cause!("this host does not have the stored values of {environment} yet")
                    .hint("try again, or run `sudo cfgctl doctor`"),
            ));
        }

        let history = client
            .history(&HistoryQuery::of(Range::prefix(environment.folder())))
            .await?;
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
            if let Ok(text) = on_host.open(&name, value) {
                texts.insert((name.clone(), text.template()));
                oldest.entry(name).or_insert(text);
            }
        }

        let mut present = on_host.resolve(|_, _| None)?;
        // A dump has what the references gave at the import.
        let resolved = resolve(environment, &oldest)
            .unwrap_or_default()
            .into_iter()
            .chain(present.values.clone());
        texts.extend(resolved.map(|(name, value)| (name, Text::literal(value).template())));

        for list in allowed {
            present.keep_allowed(list);
        }
        Ok(Known {
            present: present.values,
            secrets: present.secrets,
            texts,
        })
    }

    /// Returns whether the store has had what a line says. `seen` is its value, if the application would use that line.
    pub fn has(&self, name: &str, pieces: &[Piece], seen: Option<String>) -> bool {
        let part = |piece: &Piece| match piece {
            Piece::Text(text) => Some(Text::literal(text).template()),
            Piece::Reference(target, IfEmpty::Nothing) => Some(format!("${{{target}}}")),
            _ => None,
        };
        let templates = [
            pieces.iter().map(part).collect(),
            seen.map(|value| Text::literal(value).template()),
        ];
        templates
            .into_iter()
            .flatten()
            .any(|template: String| template.is_empty() || self.texts.contains(&(name.to_owned(), template)))
    }
}
