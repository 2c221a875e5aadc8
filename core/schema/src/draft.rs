//! The versions of JSON Schema, which are called drafts, and how a schema's `$schema` names one.

use std::fmt;

/// A version of JSON Schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Draft {
    V4,
    V6,
    V7,
    V2019,
    V2020,
}

impl Draft {
    /// All drafts, oldest first. `draft as usize` is an index into this list.
    pub const ALL: [Draft; 5] = [Draft::V4, Draft::V6, Draft::V7, Draft::V2019, Draft::V2020];

    /// Returns the draft that a URI names, in any common spelling.
    pub fn of_uri(uri: &str) -> Option<Draft> {
        let version = version_in_uri(uri)?;
        // `draft-04` becomes `4`, and `draft/2019-09` becomes `2019-09`.
        match version
            .trim_start_matches("draft")
            .trim_start_matches(['/', '-', '0'])
        {
            // Draft-05 only corrected the text of draft-04.
            "4" | "5" => Some(Draft::V4),
            "6" => Some(Draft::V6),
            "7" | "draft-07" => Some(Draft::V7),
            "2019-09" => Some(Draft::V2019),
            "2020-12" => Some(Draft::V2020),
            // The URI without a version meant "the latest draft", and was withdrawn after draft-07.
            "" if version.is_empty() => Some(Draft::V7),
            _ => None,
        }
    }

    /// Returns whether `uri` names JSON Schema but no version of it.
    pub fn is_unversioned(uri: &str) -> bool {
        version_in_uri(uri) == Some("")
    }

    /// Returns the official URI, without its empty fragment.
    pub fn uri(self) -> &'static str {
        match self {
            Draft::V4 => "http://json-schema.org/draft-04/schema",
            Draft::V6 => "http://json-schema.org/draft-06/schema",
            Draft::V7 => "http://json-schema.org/draft-07/schema",
            Draft::V2019 => "https://json-schema.org/draft/2019-09/schema",
            Draft::V2020 => "https://json-schema.org/draft/2020-12/schema",
        }
    }

    /// Returns the keyword that gives a subschema a URI.
    pub fn id_keyword(self) -> &'static str {
        if self == Draft::V4 { "id" } else { "$id" }
    }

    /// Returns whether `$ref` replaces the keywords beside it.
    pub fn ref_stands_alone(self) -> bool {
        self < Draft::V2019
    }
}

impl fmt::Display for Draft {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Draft::V4 => "draft-04",
            Draft::V6 => "draft-06",
            Draft::V7 => "draft-07",
            Draft::V2019 => "draft 2019-09",
            Draft::V2020 => "draft 2020-12",
        })
    }
}

/// Returns the part of a meta-schema's URI between the host and the file name.
fn version_in_uri(uri: &str) -> Option<&str> {
    let uri = uri.trim().trim_end_matches(['#', '/']);
    let uri = uri.trim_start_matches("http://").trim_start_matches("https://");
    let path = uri.trim_start_matches("www.").strip_prefix("json-schema.org/")?;
    let path = path.trim_end_matches(".json").trim_end_matches("schema");
    Some(path.trim_end_matches("hyper-").trim_end_matches('/'))
}
