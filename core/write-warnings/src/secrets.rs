//! Secrets that are disclosed, lost or damaged.

use cfgstore_client::environment::{Name, Stored, Text};
use cfgstore_client::seal::{Keyring, SealError, is_envelope, key_id_of};
use cfgstore_common::listed;
use cfgstore_documents::Value;

use crate::change::Change;
use crate::likely_secrets::is_likely;
use crate::secret_variables::is_secret_variable;
use crate::warning::{Kind, Warning};

/// An encrypted `DB_HOST` could send the password to the proposer's own server.
pub(crate) fn hidden_from_review(change: &Change<'_>) -> Option<Warning> {
    let name = str::from_utf8(Name::of_key(&change.write.key)?.1).ok()?;
    let value = change
        .write
        .value
        .as_ref()
        .filter(|it| change.stored != Some(it))?;
    Stored::parse(value)
        .ok()
        .filter(|it| it.is_secret() && !it.is_empty())?;
    if is_secret_variable(name, &Text::literal("text")) {
        return None;
    }
    let cause = format!(
        "the new value of {name} is encrypted, so a reviewer cannot see where it would send the application"
    );
    let hint =
        "have it proposed with --plain if it is no secret, or let somebody who may reveal it review it";
    Some(change.warning(Kind::HiddenFromReview, cause).with_hint(hint))
}

pub(crate) fn check(change: &Change<'_>, keyring: Option<&Keyring>) -> impl Iterator<Item = Warning> {
    let (name, was_sealed) = (&change.name, change.stored.is_some_and(|it| is_envelope(it)));
    let encryption = match &change.write.value {
        None => (was_sealed && change.write.argument.is_none()).then(|| {
            change
                .warning(Kind::DeletedSecret, format!("this deletes the secret {name}"))
                .with_hint("if applications still read it, bring it back with `cfgctl rollback`")
        }),
        Some(value) if change.stored == Some(value) => None,
        Some(value) if is_envelope(value) => unreadable(change, value, keyring),
        Some(value) if change.stored.is_some_and(|it| unseals(it, value)) => Some(
            change
                .warning(
                    Kind::Unsealed,
                    format!("this replaces the sealed value of {name} with plaintext"),
                )
                .with_hint("`cfgctl keys reseal` seals it again, with a keyring whose patterns cover it"),
        ),
        Some(_) => in_plaintext(change, keyring),
    };
    encryption.into_iter().chain(final_line_break(change))
}

/// Returns whether plaintext replaces a sealed value.
pub fn unseals(old: &[u8], new: &[u8]) -> bool {
    is_envelope(old) && !is_envelope(new)
}

/// `keys drop` looks only at the present values, so the encryption key of an older one may be gone.
fn unreadable(change: &Change<'_>, value: &[u8], keyring: Option<&Keyring>) -> Option<Warning> {
    let (name, id) = (&change.name, key_id_of(value).unwrap_or_default());
    let Some(keyring) = keyring else {
        if change.write.is_from_store && change.stored.and_then(|it| key_id_of(it)) == Some(id) {
            return None;
        }
        let cause = format!(
            "the new value of {name} is sealed with the key {id:.64}, and cannot be decrypted if it was exported from \
             another key, or if that encryption key was dropped"
        );
        let warning = change.warning(Kind::UnverifiedSecret, cause);
        return Some(warning.with_hint("with --keyring, cfgctl checks that"));
    };
    let why = match keyring.open(&change.write.key, value).err()? {
        SealError::MissingKey { id, .. } => format!("it lacks the key {id}"),
        _ => "the value is damaged, or was sealed for another key".to_owned(),
    };
    let cause = format!(
        "the keyring cannot decrypt the new value of {name}, because {why}. Applications will fail to read it"
    );
    let hint = "write the secret again from its plaintext, or restore the keyring that sealed it";
    Some(change.warning(Kind::UnreadableSecret, cause).with_hint(hint))
}

fn in_plaintext(change: &Change<'_>, keyring: Option<&Keyring>) -> Option<Warning> {
    let mut paths = Vec::new();
    change.visit(|field| paths.extend(is_likely(field.name, field.new).then(|| field.path.clone())));
    if paths.is_empty() {
        paths.push(change.is_place_for_secrets.then(|| change.name.clone())?);
    }
    let hint = match keyring {
        None => "to encrypt them, use cfgctl with a --keyring whose patterns cover the key",
        Some(it) if it.covers(&change.write.key) => "`cfgctl keys reseal` encrypts them",
        Some(_) => {
            "no pattern of the keyring covers the key, so run `cfgctl keys add-pattern KEY` and `cfgctl keys reseal`"
        }
    };
    let cause = format!(
        "this stores likely secrets in plaintext, also in the history: {}",
        listed(paths)
    );
    Some(change.warning(Kind::PlaintextSecret, cause).with_hint(hint))
}

fn final_line_break(change: &Change<'_>) -> Option<Warning> {
    let mut paths = Vec::new();
    change.visit(|field| {
        if let Value::String(text) = field.new
            && text.ends_with(['\n', '\r'])
            && !text.trim_end().contains('\n')
            && (change.is_secret || change.has_variables() || is_likely(field.name, field.new))
        {
            paths.push(field.path.clone());
        }
    });
    paths.first()?;
    let cause = format!(
        "a final newline becomes a part of {}",
        change.place(&listed(paths))
    );
    let hint = "if that is not meant, remove it, for example by piping from `printf %s` instead of `echo`";
    Some(change.warning(Kind::FinalLineBreak, cause).with_hint(hint))
}
