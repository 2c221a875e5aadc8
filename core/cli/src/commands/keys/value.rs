//! Turns the value argument of `put` and `set` into what is stored.

use cfgstore_client::Client;
use cfgstore_client::paths::path;
use cfgstore_write_warnings::{
    ArgumentError, ExpectedType, ValueType, is_label, read_argument, read_as, read_expected_type,
    spells_its_type,
};

use crate::arguments::{Intent, TypeChoice, ValueFormat};
use crate::clients::{encrypts_key, loaded_keyring};
use crate::failure::Failure;
use crate::input::{Input, is_json, read_typed, unreadable_argument};
use crate::steps::check::{WriteCheck, advise, before_write_of, object, refuse_if_protected};
use crate::steps::paths::document_of_field;

/// What has decided the type of a value, and so whether a change of that type deserves a warning.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum TypeSource {
    /// The present value, a document or a file. A change is probably an accident.
    Implied,
    /// The argument's quotes, --format or a schema.
    Spelled,
    /// --type or --text.
    Chosen,
}

/// The key or field for which an argument is read.
pub struct Place<'a> {
    pub client: &'a Client,
    pub name: &'a str,
    pub choice: Option<TypeChoice>,
    pub intent: &'a Intent,
    /// Whether the write demands that the name has no value, so that a present one says nothing of its type.
    pub must_be_absent: bool,
    /// A file that the user has named keeps its final line break.
    pub is_from_file: bool,
}

impl Place<'_> {
    /// Returns whether the keyring encrypts the key, or a document of which the name may be a field.
    pub fn is_secret(&self) -> bool {
        encrypts_key(self.client, self.name)
            || path::documents(self.name.as_bytes()).any(|(document, _)| encrypts_key(self.client, document))
    }

    async fn expected_type(&self) -> Result<ExpectedType, Failure> {
        let store = WriteCheck::new(self.client, Vec::new(), self.intent.caution);
        let keyring = loaded_keyring(self.client);
        let name = self.name.as_bytes();
        let expected = read_expected_type(&store, name, keyring.as_deref()).await;
        let mut expected = expected.map_err(|error| before_write_of(name, error))?;
        if self.must_be_absent {
            expected.present = None;
        }
        Ok(expected)
    }

    /// Refuses to replace a value with an empty file or pipe, which is what a failed command leaves.
    pub async fn refuse_lost_input(&self, input: &Input) -> Result<(), Failure> {
        if let Some(origin) = input.origin()
            && input.bytes.is_empty()
            && self.expected_type().await?.present.is_some()
        {
            let warning = format!("{origin} is empty, so this erases the value of {:?}", self.name);
            object(self.intent.caution, &[warning])?;
        }
        Ok(())
    }

    /// Converts an argument to JSON.
    pub async fn read(&self, text: &str) -> Result<(String, TypeSource), Failure> {
        let unreadable = |error: ArgumentError| unreadable_argument(self.name, text, &error, self.choice);
        let no_type = ExpectedType::default();
        if self.choice.is_some() {
            let json = read_typed(text, self.choice, &no_type).map_err(unreadable)?;
            self.refuse_final_newline(text, &json)?;
            return Ok((json, TypeSource::Chosen));
        }
        if spells_its_type(text) {
            return Ok((text.to_owned(), TypeSource::Spelled));
        }
        if text.trim_ascii_start().starts_with(['{', '[']) {
            let json = read_argument(text, &no_type).map_err(unreadable)?;
            return Ok((json, TypeSource::Implied));
        }

        // A line break after a number or a boolean belongs to its file or to `echo`, even if the value becomes a
        // string.
        let text = if text.ends_with('\n') && is_json(text.as_bytes()) {
            text.trim_ascii()
        } else {
            text
        };
        let expected = self.expected_type().await?;
        let has_schema = expected.declared.is_some();
        let json = match read_argument(text, &expected) {
            Ok(json) => json,
            // The store refuses such a value in the words of its schema, unless it gets the value encrypted.
            Err(_) if has_schema && !self.is_secret() => {
                let json = read_argument(text, &no_type).map_err(unreadable)?;
                return Ok((json, TypeSource::Spelled));
            }
            Err(error) => {
                if !self.intent.proposes {
                    refuse_if_protected(self.client, &[self.name.as_bytes()]).await?;
                }
                return Err(unreadable(error));
            }
        };

        self.refuse_final_newline(text, &json)?;
        if !has_schema && matches!(expected.present, None | Some(ValueType::Null)) {
            self.question_new_text(text, &json)?;
        }
        // A schema that also allows the present type gives no reason to change it.
        let forbids_present = |declared: &Vec<ValueType>| {
            expected
                .present
                .is_none_or(|present| !declared.contains(&present))
        };
        let source = if expected.declared.as_ref().is_some_and(forbids_present) {
            TypeSource::Spelled
        } else {
            TypeSource::Implied
        };
        Ok((json, source))
    }

    /// Refuses a single line that keeps the line break which `echo` has added.
    fn refuse_final_newline(&self, text: &str, json: &str) -> Result<(), Failure> {
        let is_line = text.strip_suffix('\n').is_some_and(|line| !line.contains('\n'));
        if is_line && !self.is_from_file && ValueType::of_stored(json.as_bytes()) == ValueType::String {
            let warning = format!(
                "a final newline becomes a part of {:?}; pipe from `printf %s` instead of `echo`",
                self.name
            );
            object(self.intent.caution, &[warning])?;
        }
        Ok(())
    }

    /// Warns of a new string that looks like another type. Later writes would keep it a string.
    fn question_new_text(&self, text: &str, json: &str) -> Result<(), Failure> {
        if ValueType::of_stored(json.as_bytes()) != ValueType::String {
            return Ok(());
        }
        let warning = |meant: &str| {
            [format!(
                "{:?} becomes a string; add --type {meant} if it is none, or else --type string",
                self.name
            )]
        };
        match text.to_ascii_lowercase().as_str() {
            // PHP takes each of these strings for true, and so would take a later `False` or `off`.
            "true" | "false" => object(self.intent.caution, &warning("boolean"))?,
            "on" | "off" | "yes" | "no" => advise(self.intent.caution, &warning("boolean"))?,
            _ if text.contains('.') && !is_label(self.name) && read_as(text, ValueType::Float).is_ok() => {
                advise(self.intent.caution, &warning("float"))?;
            }
            _ => {}
        }
        Ok(())
    }
}

/// What `put` stores.
pub struct PutValue {
    pub bytes: Vec<u8>,
    pub type_source: TypeSource,
    /// Says that readers may not get what the user expects of a file.
    pub warning: Option<String>,
}

/// Reads the argument of `put`. Unlike a field, a key can also hold bytes that are not JSON.
pub async fn read_put_value(
    place: &Place<'_>,
    input: Input,
    format: Option<ValueFormat>,
) -> Result<PutValue, Failure> {
    place.refuse_lost_input(&input).await?;
    // The verb completes a warning such as "the value was stored as text". With --strict, any warning prevents the
    // write, so the value was only read.
    let verb = if place.intent.caution.strict {
        "read"
    } else if place.intent.proposes {
        "proposed"
    } else {
        "stored"
    };
    let is_file = input.is_file();
    let is_json_file = input.is_json_file();
    let (mut bytes, warning) = match place.choice {
        Some(_) => (input.text()?.into_bytes(), None),
        None => input.into_stored_value(format, verb)?,
    };

    let mut type_source = match format {
        Some(ValueFormat::Raw | ValueFormat::Text) => TypeSource::Spelled,
        _ => TypeSource::Implied,
    };
    let is_verbatim =
        format.is_some() || (is_file && place.choice.is_none() && (is_json_file || !is_json(&bytes)));
    if !is_verbatim && let Ok(text) = str::from_utf8(&bytes) {
        let json;
        (json, type_source) = place.read(text).await?;
        // Readers take text that is not JSON for a string anyway, and clients of etcd and Consul want it unquoted.
        if is_json(&bytes) || ValueType::of_stored(json.as_bytes()) != ValueType::String {
            bytes = json.into_bytes();
        }
    }

    // A document holds only JSON, so a field gets text as the string that readers would take it for.
    if !matches!(format, Some(ValueFormat::Raw))
        && !is_json(&bytes)
        && let Ok(text) = str::from_utf8(&bytes)
        && document_of_field(place.client, place.name).await.is_some()
    {
        bytes = serde_json::Value::from(text).to_string().into_bytes();
    }
    Ok(PutValue {
        bytes,
        type_source,
        warning,
    })
}
