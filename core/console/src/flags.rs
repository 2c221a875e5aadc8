//! The call `/console/flags`, which checks, edits and tries the definitions of feature flags for the page.
//!
//! It uses the evaluator that applications use, so that the page needs no second one. The definitions come with the
//! request. The call reaches no store, and therefore needs no token.

use cfgstore_flags::{
    Condition, Flag, FlagChange, FlagState, Form, InvalidFlag, MAX_CONTEXT_BYTES, flag_name_in_key,
    parse_context, set_attribute, set_enabled, state_and_audience,
};
use cfgstore_promotion::is_flag;
use cfgstore_write_warnings::read_attribute;
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::Status;

pub(crate) const MAX_BODY_BYTES: usize = 1 << 20;
const MAX_FLAGS_PER_REQUEST: usize = 100;

/// A request about one flag. Its optional fields say what to do with the flag.
#[derive(Deserialize)]
struct Question {
    /// The flag's name or its whole key. For a key, the answer also has the flag's folder and name.
    name: String,
    /// The JSON text of the flag. Without it, a new flag is used.
    definition: Option<String>,
    /// Turns the flag on or off, before anything is checked or tried.
    enabled: Option<bool>,
    /// Replaces the flag's users, conditions and percentage, before anything is checked or tried.
    form: Option<Form>,
    /// The JSON text of a context, such as a user's attributes, for which the flag is evaluated.
    context: Option<String>,
    /// Attributes to add to the context, each as its path and the text that the user has typed for its value.
    #[serde(default)]
    attributes: Vec<(String, String)>,
    /// The old and the new value of the key `name`. With these, the answer only describes that change.
    versions: Option<[Option<String>; 2]>,
}

/// Returns one response for each request in a list.
pub(crate) fn handle_flags(body: Value) -> Result<Value, Status> {
    let requests =
        Vec::<Question>::deserialize(body).map_err(|error| Status::invalid_argument(error.to_string()))?;
    if requests.len() > MAX_FLAGS_PER_REQUEST {
        return Err(Status::invalid_argument(format!(
            "a request has at most {MAX_FLAGS_PER_REQUEST} flags"
        )));
    }
    let attributes = requests.iter().flat_map(|request| &request.attributes);
    let attribute_bytes: usize = attributes.map(|(name, text)| name.len() + text.len()).sum();
    if attribute_bytes > MAX_CONTEXT_BYTES {
        return Err(Status::invalid_argument(format!(
            "the attributes have at most {MAX_CONTEXT_BYTES} bytes"
        )));
    }

    Ok(requests.into_iter().map(describe_flag_with_location).collect())
}

/// Handles one request. An invalid flag gives a response with a `problem`, and no error. If the request has a whole
/// key, the response's `place` has the flag's folder and name.
fn describe_flag_with_location(request: Question) -> Value {
    let key = &request.name;
    let location =
        flag_name_in_key(key).map(|name| json!({ "prefix": key.strip_suffix(name), "name": name }));
    let is_flag = request
        .definition
        .as_ref()
        .is_some_and(|definition| is_flag(key.as_bytes(), definition.as_bytes()));

    let mut response =
        edit_and_describe_flag(request).unwrap_or_else(|invalid| json!({ "problem": invalid.to_string() }));
    if let Some(location) = location {
        response["place"] = location;
        response["is_flag"] = is_flag.into();
    }
    response
}

/// Applies the request's edits to the flag, and describes the result. With a context, it also evaluates the flag.
fn edit_and_describe_flag(request: Question) -> Result<Value, InvalidFlag> {
    if let Some(versions) = &request.versions {
        let [before, after] = versions
            .each_ref()
            .map(|version| version.as_deref().map(str::as_bytes));
        return Ok(json!({ "change": FlagChange::of(request.name.as_bytes(), before, after) }));
    }

    // The edits come first, so that everything else describes their result.
    let mut definition = match request.definition {
        Some(definition) => definition.into_bytes(),
        None => FlagState::Off.apply(Form::NEW)?,
    };
    let mut warnings = Vec::new();
    if let Some(form) = request.form {
        warnings.extend(form.conditions.iter().filter_map(Condition::warning));
        warnings.extend(Form::user_list_warning(&form.users));
        definition = form.write(&definition)?;
    }
    if let Some(is_on) = request.enabled {
        definition = set_enabled(&definition, is_on)?;
    }

    let flag = Flag::compile(request.name.as_bytes(), &definition)?;
    // The mistakes of a flag that is off are in the rule that it has when it is on.
    let when_on = Flag::compile(request.name.as_bytes(), &set_enabled(&definition, true)?)?;
    let evaluation = request
        .context
        .map(|context| evaluate_flag(&flag, &context, &request.attributes, &mut warnings));

    let (is_on, audience) = state_and_audience(&definition);
    Ok(json!({
        "definition": String::from_utf8_lossy(&definition),
        "problem": when_on.check().err().map(|invalid| invalid.to_string()),
        "enabled": is_on,
        "gives_default": FlagState::of(&definition) == Some(FlagState::Disabled),
        "is_boolean": flag.is_boolean(),
        "audience": audience,
        "form": Form::read(&definition),
        "trial": evaluation,
        "warnings": warnings,
    }))
}

/// Evaluates a flag for a `context` with further `attributes`, and explains the result. The flag's warnings about that
/// context are appended to `warnings`. An invalid context is reported in the result's `message`.
fn evaluate_flag(
    flag: &Flag,
    context: &str,
    attributes: &[(String, String)],
    warnings: &mut Vec<String>,
) -> Value {
    let (outcome, steps) = match parse_context(context.as_bytes()) {
        Ok(mut context) => {
            if let Some(members) = context.as_object_mut() {
                for (path, text) in attributes {
                    // The page evaluates while the user types, so an unfinished list is no error.
                    let value = read_attribute(text).unwrap_or_else(|_| text.as_str().into());
                    set_attribute(members, path, value);
                }
            }
            warnings.extend(flag.warnings(&context));
            flag.explain(&context, cfgstore_os::now_unix_ms)
        }
        Err(fault) => (fault.into(), Vec::new()),
    };
    json!({
        "value": outcome.variant.map(|variant| &variant.json),
        "variant": outcome.variant.map(|variant| &variant.name),
        "reason": outcome.reason_name(),
        "message": outcome.fault().map(|fault| &fault.message),
        "steps": steps,
    })
}
