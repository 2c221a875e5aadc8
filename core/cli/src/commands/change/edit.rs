//! `cfgctl edit` opens the value of a key or a field in the user's editor, and writes the result.
//!
//! The text is in a draft on disk, which is kept if it cannot be written, so that `--resume` can continue with it. If
//! somebody else changes the key meanwhile, that change is merged into the draft. A sealed value is one that is stored
//! encrypted. The draft has its plaintext, and the keyring encrypts it again.
//!
//! A concurrent change is recognised by the value and not by the revision. So a kept edit can be continued after
//! a compaction or a restore, and a write that only renews a key's time to live is no conflict.

use std::process::ExitCode;

use bytes::Bytes;
use cfgstore_client::paths::{Layers, edit, json};
use cfgstore_client::seal::is_envelope;
use cfgstore_client::{
    Apply, ChangeSet, Client, Error, ErrorKind, KeyDifference, KeyValue, Message, PutOptions,
    RESERVED_PREFIX, Txn, cause, checked_comment,
};
use cfgstore_common::printable;
use cfgstore_promotion::{merge, mixes_flags};
use cfgstore_write_warnings::PlannedWrite;

use super::draft::{Draft, resume_command_line};
use super::editor::{Answer, Editor, prompt_for_answer};
use super::merge::LineComparison;
use super::wording::{self, NoWriteReason};
use crate::arguments::{Caution, Connection, Edit, EditFormat};
use crate::clients::connect_with_keyring;
use crate::failure::Failure;
use crate::output::Output;
use crate::print::difference::JsonDifference;
use crate::print::secrets;
use crate::print::show::DifferenceStyle;
use crate::question::is_interactive;
use crate::signals::Signals;
use crate::stderr::say;
use crate::steps::check::WriteCheck;
use crate::steps::{hints, paths, proposal};
use crate::value::to_line;

/// How a round of editing ends, unless it fails.
enum EditOutcome {
    /// The value is written, at this revision.
    Written(i64),
    /// The value is stored as a proposal for review.
    Proposed(Box<ChangeSet>),
    /// Nothing is written, for this reason, and nothing is to be kept.
    NothingWritten(NoWriteReason),
    EditAgain,
    /// This signal has ended the edit.
    Interrupted(libc::c_int),
}

/// The key that is being edited, and how it is to be written.
struct EditedKey<'a> {
    /// The name that the user has given.
    name: &'a str,
    /// The same name, or for a field the key of its document.
    key: &'a str,
    comment: &'a str,
    proposes: bool,
    caution: Caution,
    /// This client decrypts nothing, so that it shows whether a value is sealed.
    client: Client,
}

pub async fn run(
    connection: &Connection,
    arguments: &Edit,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    if arguments.key.as_bytes().starts_with(RESERVED_PREFIX) {
        return Err(Failure::invalid(wording::key_is_reserved(&arguments.key)));
    }
    let editor = Editor::from_environment()?;
    let decrypting = connect_with_keyring(connection)?;
    let document = paths::document_of_field(&decrypting, &arguments.key).await;
    let key = EditedKey {
        name: &arguments.key,
        key: document.map_or(&arguments.key[..], |document| &arguments.key[..document.len()]),
        comment: checked_comment(arguments.intent.comment.as_bytes())?,
        proposes: arguments.intent.proposes,
        caution: arguments.intent.caution,
        client: decrypting.as_stored(),
    };

    let stored = key.value_in(key.read().await?.as_ref());
    if stored.is_none() && arguments.resume.is_none() {
        if key.path().is_some() {
            return Err(wording::missing_field(key.name, key.key));
        }
        if !output.is_json() {
            say(&format!("key {:?} is new", key.name));
            hints::suggest_for_missing_key(&key.client, key.name, "`edit` takes one of them").await;
        }
    }

    let mut signals = Signals::new()?;
    let mut draft = open_draft(&key, arguments, stored, output)?;
    // Each round runs the editor, and then checks the text. `editor.run` returns `None` after a normal exit, and
    // otherwise the signal that has ended the edit. A finished edit returns from the function. A failed or interrupted
    // one breaks out of the loop, so that `keep_unfinished_draft` runs.
    let code = loop {
        let outcome = match editor.run(&draft.file, &mut signals).await {
            Ok(None) => tokio::select! {
                biased;
                signal = signals.next() => Ok(EditOutcome::Interrupted(signal)),
                outcome = validate_and_write(&key, &mut draft, output) => outcome,
            },
            Ok(Some(signal)) => Ok(EditOutcome::Interrupted(signal)),
            Err(failure) => Err(failure),
        };
        match outcome {
            Ok(EditOutcome::EditAgain) => {}
            Ok(EditOutcome::Written(revision)) => {
                let removed = draft.remove();
                output.written(revision)?;
                return removed.map(|()| ExitCode::SUCCESS);
            }
            Ok(EditOutcome::Proposed(set)) => {
                let removed = draft.remove();
                return removed.and(proposal::report_proposed(&key.client, &set, output).await);
            }
            Ok(EditOutcome::NothingWritten(reason)) => {
                draft.remove()?;
                output.print(
                    format!("nothing is written: {reason}"),
                    serde_json::json!({ "revision": null }),
                )?;
                return Ok(ExitCode::SUCCESS);
            }
            Ok(EditOutcome::Interrupted(signal)) => {
                // This is a shell's exit code for a process that a signal has ended.
                break Ok(ExitCode::from(128u8.saturating_add(signal as u8)));
            }
            Err(failure) => break Err(failure),
        }
    };
    keep_unfinished_draft(&key, &draft, code, output)
}

/// Opens the draft that --resume names, or creates one from the stored value.
fn open_draft(
    key: &EditedKey<'_>,
    arguments: &Edit,
    stored: Option<Bytes>,
    output: &Output,
) -> Result<Draft, Failure> {
    let draft = match &arguments.resume {
        Some(file) => Draft::resume(key.name, file)?,
        None => {
            let format = arguments
                .format
                .unwrap_or(EditFormat::default_for(stored.as_deref()));
            Draft::create(key.name, stored, format, key.is_sealed())?
        }
    };

    // A draft of a secret must not be written as plaintext. If the key is new, or was deleted meanwhile, only the draft
    // shows that it is a secret.
    if draft.is_sealed && !key.is_sealed() {
        return Err(wording::needs_keyring(key.name).into());
    }

    let unfinished = draft.find_other_drafts(key.name);
    if !output.is_json() {
        for file in &unfinished {
            say(&format!(
                "another edit of this key is unfinished: {}",
                resume_command_line(file)
            ));
        }
    }
    Ok(draft)
}

/// Ends an edit that has failed or was interrupted. It keeps the draft, unless that holds no work, and says how to go
/// on.
fn keep_unfinished_draft(
    key: &EditedKey<'_>,
    draft: &Draft,
    code: Result<ExitCode, Failure>,
    output: &Output,
) -> Result<ExitCode, Failure> {
    // Remove a draft without work before printing anything, because the terminal may have hung up.
    if draft.is_unchanged() && !draft.has_editor_files() {
        draft.remove()?;
        return code;
    }

    let code = code.unwrap_or_else(|failure| failure.report(output.is_json()));
    say(&format!("your edit is kept in {}", draft.file.display()));
    if key.is_sealed() {
        say(&wording::draft_has_plaintext(&draft.directory));
    }
    say(&format!("continue with: {}", resume_command_line(&draft.file)));
    Ok(code)
}

/// Checks the text that the editor has left, and writes it. It starts over whenever the key has changed meanwhile.
async fn validate_and_write(
    key: &EditedKey<'_>,
    draft: &mut Draft,
    output: &mut Output,
) -> Result<EditOutcome, Failure> {
    loop {
        let file = draft.read()?;
        if draft.is_unchanged() {
            return Ok(EditOutcome::NothingWritten(NoWriteReason::Unchanged));
        }
        if draft.format.is_emptied(&file) {
            return Ok(EditOutcome::NothingWritten(NoWriteReason::EmptyFile));
        }

        // In a script, a syntax error may end up in a log, so it must not quote a secret.
        let is_secret = key.is_sealed() && !is_interactive();
        let value = match draft.format.parse(&file, draft.base.as_deref(), is_secret) {
            Ok(value) => value,
            Err(failure) => return offer_to_edit_again(failure, output).await,
        };

        let format = draft.format;
        // A stored document counts as equal even if its formatting differs.
        let equals_edit = |stored: Option<&[u8]>| {
            stored == Some(&value)
                || format
                    .parse_stored(stored)
                    .is_some_and(|document| document.to_json() == value)
        };
        if equals_edit(draft.base.as_deref()) {
            return Ok(EditOutcome::NothingWritten(NoWriteReason::Unchanged));
        }

        let current = key.read().await?;
        let stored = key.value_in(current.as_ref());
        if equals_edit(stored.as_deref()) {
            return Ok(EditOutcome::NothingWritten(NoWriteReason::AlreadyStored));
        }
        if stored != draft.base {
            match merge_concurrent_change(key, draft, &value, stored, output).await? {
                Some(outcome) => return Ok(outcome),
                None => continue,
            }
        }

        let sealed = match key.whole_value(current.as_ref(), &value) {
            Ok(whole) => key.encrypt_if_covered(&whole)?,
            Err(failure) => return offer_to_edit_again(failure, output).await,
        };
        match key.dry_run(sealed.clone()).await {
            Err(error) if is_fixable_by_editing(&error) => {
                return offer_to_edit_again(error.into(), output).await;
            }
            checked => checked?,
        }
        print_change(key, format, stored.clone(), Some(value.clone()), output)?;
        let write = PlannedWrite {
            // `expires` suppresses the warning that a key with a time to live becomes permanent. A direct write keeps
            // the key's lease, so that warning would be wrong.
            expires: !key.proposes,
            ..PlannedWrite::new(key.key.as_bytes(), Some(sealed.clone()))
        };
        // A terminal is asked about every edit below, so it needs no second question about a warning.
        let caution = Caution {
            yes: key.caution.yes || is_interactive(),
            ..key.caution
        };
        let check = WriteCheck {
            is_change_set: key.proposes,
            ..WriteCheck::new(&key.client, vec![write], caution)
        };
        check.check_without_writing().await?;

        if is_interactive() && !key.caution.yes {
            let answer = ask_whether_to_write(key).await;
            if answer != Answer::Write {
                return outcome_for_answer(
                    answer,
                    Error::new(ErrorKind::Canceled, "nothing is written").into(),
                );
            }
        }
        match key.write(sealed, current.as_ref()).await {
            // The key has changed since it was read above, so the next round merges that change.
            Err(error) if error.kind == ErrorKind::Conflict => {}
            Err(error) if is_fixable_by_editing(&error) => {
                return offer_to_edit_again(error.into(), output).await;
            }
            written => return Ok(written?),
        }
    }
}

/// Merges somebody else's change into the draft. Returns `None` if the caller can go on with the merged text.
async fn merge_concurrent_change(
    key: &EditedKey<'_>,
    draft: &mut Draft,
    edited: &[u8],
    stored: Option<Bytes>,
    output: &mut Output,
) -> Result<Option<EditOutcome>, Failure> {
    let verb = if stored.is_some() { "changed" } else { "deleted" };
    if !output.is_json() {
        say(&format!(
            "key {:?} was {verb} while you were editing it:",
            key.name
        ));
        print_change(key, draft.format, draft.base.clone(), stored.clone(), output)?;
    }

    // A merged value is written only if a user will see it first.
    let is_merged = rebase_draft(key.name, draft, edited, stored)?;
    if is_merged && is_interactive() {
        say(wording::CHANGES_ARE_MERGED);
        return Ok(None);
    }

    let conflict = wording::concurrent_change(key.name, verb, is_merged);
    offer_to_edit_again(conflict.into(), output).await.map(Some)
}

async fn ask_whether_to_write(key: &EditedKey<'_>) -> Answer {
    let answers = [
        ("yes", Answer::Write),
        ("edit", Answer::Edit),
        ("no", Answer::Keep),
        ("discard", Answer::Discard),
    ];
    let verb = if key.proposes { "Propose" } else { "Write" };
    let question = format!("{verb} this? [y]es, [e]dit again, [n]ot now, [d]iscard:");
    prompt_for_answer(&question, &answers).await
}

/// Returns whether a change of the text could cure an error.
fn is_fixable_by_editing(error: &Error) -> bool {
    matches!(error.kind, ErrorKind::SchemaViolation | ErrorKind::TooLarge)
}

/// Reports a failure, and asks whether the user wants to edit again. Without a terminal, it only fails.
async fn offer_to_edit_again(failure: Failure, output: &Output) -> Result<EditOutcome, Failure> {
    if !is_interactive() {
        return Err(failure);
    }
    failure.report(output.is_json());
    let answers = [
        ("", Answer::Edit),
        ("yes", Answer::Edit),
        ("edit", Answer::Edit),
        ("no", Answer::Keep),
        ("discard", Answer::Discard),
    ];
    let answer = prompt_for_answer("Edit again? [Y]es, [n]ot now, [d]iscard:", &answers).await;
    outcome_for_answer(answer, failure)
}

/// Turns an answer that does not write into an outcome. "Not now" returns the `failure`, which keeps the draft.
fn outcome_for_answer(answer: Answer, failure: Failure) -> Result<EditOutcome, Failure> {
    match answer {
        Answer::Edit => Ok(EditOutcome::EditAgain),
        Answer::Discard => Ok(EditOutcome::NothingWritten(NoWriteReason::Discarded)),
        Answer::HungUp => Ok(EditOutcome::Interrupted(libc::SIGHUP)),
        Answer::Write | Answer::Keep => Err(failure),
    }
}

/// Merges the key's new `stored` value with the user's edit, `mine`, and makes it the draft's base. Returns false if
/// the changes overlap, in which case the draft has both versions between conflict markers.
fn rebase_draft(key: &str, draft: &mut Draft, mine: &[u8], stored: Option<Bytes>) -> Result<bool, Failure> {
    let format = draft.format;
    let sides = [draft.base.as_deref(), Some(mine), stored.as_deref()];
    // Documents are merged field by field. `merge` returns two versions with the changes of both sides: where the
    // changes overlap, one has the user's and the other has the store's. So equal versions mean a clean merge. Plain
    // text is not merged. Nor are two different rules of a feature flag, because neither author chose their mixture.
    let [mine, theirs] = match sides.map(|side| format.parse_stored(side)) {
        [base, mine @ Some(_), theirs @ Some(_)] if !mixes_flags(key, sides) => {
            merge(base.as_ref(), mine.as_ref(), theirs.as_ref()).map(|version| {
                let json = version.map(|document| document.to_json());
                format.print(json.as_deref().map(str::as_bytes))
            })
        }
        _ => [Some(mine), stored.as_deref()].map(|side| format.print(side)),
    };

    let is_merged = mine == theirs;
    let text = if is_merged {
        mine
    } else {
        LineComparison::of([&mine, &theirs]).with_conflict_markers()
    };
    draft.replace(&text, stored)?;
    Ok(is_merged)
}

/// Prints a change of the key: as JSON, line by line for a text, or path by path for a document.
fn print_change(
    key: &EditedKey<'_>,
    format: EditFormat,
    before: Option<Bytes>,
    after: Option<Bytes>,
    output: &mut Output,
) -> Result<(), Failure> {
    // In a script, the output may end up in a log. So nothing of a sealed value is printed, and likely secrets are
    // masked.
    if !is_interactive() && (output.is_json() || key.is_sealed()) {
        return Ok(());
    }
    let mut difference = KeyDifference {
        key: key.name.to_owned().into(),
        before,
        after,
        unopened: None,
    };
    if !is_interactive() {
        let no_prefix = b"";
        difference = secrets::mask_for_log(&key.client, no_prefix, &difference);
    }

    if output.is_json() {
        say(&serde_json::to_string(&JsonDifference::of(&difference)).unwrap_or_default());
    } else if let (EditFormat::Text, Some(before), Some(after)) =
        (format, &difference.before, &difference.after)
    {
        output.line(&format!("~ {}", to_line(&difference.key)))?;
        let [before, after] = [before, after].map(|text| String::from_utf8_lossy(text));
        for (sign, lines) in ['-', '+']
            .into_iter()
            .zip(LineComparison::of([&before, &after]).different)
        {
            for line in lines {
                output.line(&format!("    {sign} {}", printable(line)))?;
            }
        }
    } else {
        DifferenceStyle::of_stdout().print_change(output, &difference)?;
    }
    Ok(())
}

impl EditedKey<'_> {
    /// Returns the path in the document, if a field is edited.
    fn path(&self) -> Option<&[u8]> {
        self.name.as_bytes().get(self.key.len() + 1..)
    }

    /// Returns the part of the key that is edited.
    fn value_in(&self, current: Option<&KeyValue>) -> Option<Bytes> {
        let whole = &current?.value;
        match self.path() {
            Some(path) => json::find(whole, path).map(|field| whole.slice_ref(field)),
            None => Some(whole.clone()),
        }
    }

    /// Returns the key's value with the edited part in its place.
    fn whole_value(&self, current: Option<&KeyValue>, edited: &Bytes) -> Result<Bytes, Failure> {
        let Some(path) = self.path() else {
            return Ok(edited.clone());
        };
        let document = current.ok_or_else(|| Failure::not_found(self.key))?;
        match edit::set(&document.value, path, edited) {
            Ok(whole) => Ok(whole.into()),
            Err(error) => Err(Failure::invalid(
                cause!("cannot change {:?}", self.name).because(Message::ending_in(&error, &error.hint())),
            )),
        }
    }

    /// Returns whether the keyring encrypts values for this key, whatever is stored now.
    fn is_sealed(&self) -> bool {
        crate::clients::encrypts_key(&self.client, self.key)
    }

    /// Returns the key with its plaintext, or `None` if it does not exist. Refuses a value that could not be written
    /// back as it is stored: a secret that only the server can decrypt, one that the keyring would not encrypt again,
    /// and binary data.
    async fn read(&self) -> Result<Option<KeyValue>, Error> {
        let name = self.key;
        let Some(mut kv) = self.client.get(name).await? else {
            return Ok(None);
        };
        if cfgstore_client::seal::is_managed(&kv.value) {
            return Err(Error::managed_secret(&kv.key));
        }
        if is_envelope(&kv.value) && !self.is_sealed() {
            return Err(wording::needs_keyring(name));
        }
        if let Some(keyring) = &self.client.options().keyring
            && let Some(plain) = keyring.open(name.as_bytes(), &kv.value)?
        {
            kv.value = plain.into();
        }
        if kv.value.contains(&0) || str::from_utf8(&kv.value).is_err() {
            return Err(wording::binary_value(name));
        }
        Ok(Some(kv))
    }

    /// Returns the value as it is to be stored, which is encrypted if the keyring covers the key.
    fn encrypt_if_covered(&self, value: &Bytes) -> Result<Bytes, Error> {
        let envelope = match &self.client.options().keyring {
            Some(keyring) => keyring.seal(self.key.as_bytes(), value)?,
            None => None,
        };
        Ok(envelope.map_or_else(|| value.clone(), Bytes::from))
    }

    /// Asks the store whether it would accept the value. An etcd server lacks this call, which is no error, because it
    /// has no schemas either.
    async fn dry_run(&self, value: Bytes) -> Result<(), Error> {
        let apply = Apply {
            entries: vec![(self.key.into(), value)],
            dry_run: true,
            ..Apply::default()
        };
        match self.client.apply(&apply).await {
            Err(error) if error.kind != ErrorKind::Unsupported => Err(error),
            _ => Ok(()),
        }
    }

    /// Replaces `current`, or proposes that. The key keeps its lease, and so the time at which it expires.
    async fn write(&self, value: Bytes, current: Option<&KeyValue>) -> Result<EditOutcome, Error> {
        // The revision 0 demands that the key does not exist, and the lease 0 is no lease.
        let (revision, lease) = current.map_or((0, 0), |kv| (kv.mod_revision, kv.lease));
        if self.proposes {
            let txn = Txn::new()
                .if_revision(self.key, revision)
                .put_with_lease(self.key, value, lease);
            return Ok(EditOutcome::Proposed(
                self.client.propose(&txn, self.comment).await?.into(),
            ));
        }
        if current.is_none() {
            // A write by name refuses the new key if a document has appeared whose field it would hide.
            let txn = Txn::new()
                .if_absent(self.key)
                .put_bytes(self.key, value, None)
                .comment(self.comment);
            let outcome = self.client.write_names(&Layers::single(Vec::new()), txn).await?;
            return Ok(EditOutcome::Written(outcome.revision));
        }
        let options = PutOptions {
            if_revision: Some(revision),
            lease,
            comment: self.comment.to_owned(),
            ..PutOptions::default()
        };
        self.client
            .put(self.key, value, &options)
            .await
            .map(EditOutcome::Written)
    }
}
