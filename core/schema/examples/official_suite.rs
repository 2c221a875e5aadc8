//! Runs the official JSON-Schema-Test-Suite. Pass files below its `tests` as arguments. A file's directory,
//! such as `draft7`, names the draft of the schemas without `$schema`.
//!
//! Groups with external references or custom dialects are expected to fail compilation. All others must pass.

use std::process::ExitCode;

use cfgstore_schema::{Schema, SchemaError, Steps};
use serde_json::Value;

fn main() -> ExitCode {
    let (mut right, mut wrong, mut refused) = (0, 0, 0);
    for file in std::env::args().skip(1) {
        let groups = std::fs::read(&file).expect("the file can be read");
        let groups: Vec<Value> = serde_json::from_slice(&groups).expect("the file holds a list of groups");
        let draft = file.split('/').rev().find_map(|name| name.strip_prefix("draft"));
        let draft = draft.expect("a directory names the draft");
        for group in &groups {
            let mut schema = group["schema"].clone();
            if let Some(keywords) = schema.as_object_mut() {
                let uri = format!("https://json-schema.org/draft/{draft}/schema");
                keywords.entry("$schema").or_insert(uri.into());
            }
            let schema = match Schema::compile(schema.to_string().as_bytes()) {
                Ok(schema) => schema,
                Err(SchemaError::Reference { .. } | SchemaError::Dialect { .. }) => {
                    refused += 1;
                    continue;
                }
                Err(error) => {
                    wrong += 1;
                    println!("{file}: {}: {error}", group["description"]);
                    continue;
                }
            };
            for test in group["tests"].as_array().into_iter().flatten() {
                let violations = schema.validate(&test["data"], &mut Steps::new(Steps::PER_WRITE));
                if violations.is_empty() == (test["valid"] == Value::Bool(true)) {
                    right += 1;
                } else {
                    wrong += 1;
                    println!(
                        "{file}: {}: {}: {violations:?}",
                        group["description"], test["description"]
                    );
                }
            }
        }
    }
    println!("{right} right, {wrong} wrong, {refused} groups refused");
    ExitCode::from(u8::from(wrong > 0))
}
