//! A request to Consul's API whose caller is known and whose body has arrived, and the typed access to its parameters.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_common::duration;
use cfgstore_discovery::Caller;
use hyper::Method;
use percent_encoding::percent_decode_str;

use crate::blocking::BlockingLimits;
use crate::fields::Fields;
use crate::response::{ApiError, quoted};
use crate::router::{NO_PEERING, NO_TENANCY};

const MAX_PARAMETERS: usize = 128;

/// The parameters that every call accepts. The router checks `dc`, and `token` authenticates. The others choose when
/// and from where an answer comes, or how it looks.
const COMMON_PARAMETERS: [&str; 9] = [
    "dc",
    "index",
    "wait",
    "stale",
    "consistent",
    "cached",
    "near",
    "pretty",
    "token",
];

pub(crate) struct Request {
    pub method: Method,
    /// Decoded, and without `/v1/`, as in `kv/a/b`.
    pub path: String,
    pub query: Query,
    pub body: Bytes,
    /// The authenticated client, with whose rights the store is called.
    pub caller: Arc<dyn Caller>,
    /// The store's present revision, if this process knows it without asking. See
    /// [`cfgstore_discovery::PortAuthenticator::applied_revision`].
    pub applied_revision: Option<i64>,
    /// The limit and the stop signal that apply if the request is a blocking query (a long poll).
    pub blocking_limits: BlockingLimits,
}

impl Request {
    /// Refuses another method with 405, and [parameters](Query::allow) that the call does not know with 400.
    pub fn check_method_and_parameters(&self, method: Method, parameters: &[&str]) -> Result<(), ApiError> {
        if self.method != method {
            return Err(ApiError::method_not_allowed(&self.method, method.as_str()));
        }
        self.query.check_parameters(parameters)
    }

    /// Reads the body as a JSON object. An empty body has no fields.
    pub fn fields(&self) -> Result<Fields, ApiError> {
        Fields::parse(&self.body)
    }
}

/// The decoded parameters, in their order. It has no `Debug`, because one may be a token.
#[derive(Default)]
pub(crate) struct Query(Vec<(String, String)>);

impl Query {
    pub fn parse(text: &str) -> Result<Query, ApiError> {
        let decode = |part: &str| {
            let part = part.replace('+', " ");
            let decoded = percent_decode_str(&part).decode_utf8().map(Cow::into_owned);
            decoded.map_err(|_| ApiError::bad_request("a parameter is not UTF-8"))
        };
        let mut pairs = Vec::new();
        for pair in text.split('&').filter(|pair| !pair.is_empty()) {
            if pairs.len() == MAX_PARAMETERS {
                return Err(ApiError::bad_request(format!(
                    "a request has at most {MAX_PARAMETERS} parameters"
                )));
            }
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            pairs.push((decode(name)?, decode(value)?));
        }
        Ok(Query(pairs))
    }

    /// Returns all values of a parameter.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0
            .iter()
            .filter(move |(parameter, _)| parameter == name)
            .map(|(_, value)| value.as_str())
    }

    /// Returns the first value of a parameter.
    pub fn get(&self, name: &str) -> Option<&str> {
        let (_, value) = self.0.iter().find(|(parameter, _)| parameter == name)?;
        Some(value)
    }

    /// Returns whether a parameter is present. For Consul, even `recurse=false` recurses.
    pub fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// Reads a truth value as Go does. A parameter without a value is true.
    pub fn flag(&self, name: &str) -> Result<Option<bool>, ApiError> {
        match self.get(name) {
            None => Ok(None),
            Some("" | "1" | "t" | "T" | "true" | "True" | "TRUE") => Ok(Some(true)),
            Some("0" | "f" | "F" | "false" | "False" | "FALSE") => Ok(Some(false)),
            Some(other) => Err(invalid_value(name, other, "true or false")),
        }
    }

    pub fn number(&self, name: &str) -> Result<Option<u64>, ApiError> {
        let parse = |text: &str| {
            text.parse()
                .map_err(|_| invalid_value(name, text, "a whole number from 0"))
        };
        self.get(name).map(parse).transpose()
    }

    /// Reads a duration in Go's syntax. An empty value counts as none.
    pub fn duration(&self, name: &str) -> Result<Option<Duration>, ApiError> {
        let parse =
            |text| duration::parse(text).map_err(|_| invalid_value(name, text, "a duration such as 30s"));
        self.get(name)
            .filter(|text| !text.is_empty())
            .map(parse)
            .transpose()
    }

    /// Refuses every parameter that is neither common to all calls nor in `known`: ignoring it could change the result.
    pub fn check_parameters(&self, known: &[&str]) -> Result<(), ApiError> {
        for (name, value) in &self.0 {
            let reason = match (&**name, &**value) {
                (name, _) if COMMON_PARAMETERS.contains(&name) || known.contains(&name) => continue,
                // These values ask for no unsupported feature.
                ("filter" | "peer" | "sameness-group", "") | ("ns" | "partition", "" | "default") => continue,
                ("filter", _) => "cfgstore has no filter expressions; use tag, passing or node-meta",
                ("ns" | "partition", _) => NO_TENANCY,
                ("peer" | "sameness-group", _) => NO_PEERING,
                _ => "this call does not know it",
            };
            return Err(ApiError::bad_request(format!(
                "the parameter {} is not supported: {reason}",
                quoted(name)
            )));
        }
        if self.has("stale") && self.has("consistent") {
            return Err(ApiError::bad_request(
                "Cannot specify ?stale with ?consistent, conflicting semantics.",
            ));
        }
        Ok(())
    }
}

fn invalid_value(name: &str, value: &str, expected: &str) -> ApiError {
    ApiError::bad_request(format!(
        "Invalid value for ?{name}: {} is not {expected}",
        quoted(value)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_decoded_and_typed() {
        let query = Query::parse("tag=a+b&&tag=%2B&raw&passing=False&wait=1.5s&cas=7").unwrap();
        assert_eq!(Vec::from_iter(query.all("tag")), ["a b", "+"]);
        assert_eq!(
            [query.flag("raw").unwrap(), query.flag("passing").unwrap()],
            [Some(true), Some(false)]
        );
        assert_eq!(
            query.duration("wait").unwrap(),
            Some(Duration::from_millis(1_500))
        );
        assert_eq!(query.number("cas").unwrap(), Some(7));
        assert!(query.flag("tag").is_err() && query.number("raw").is_err() && query.duration("cas").is_err());
        assert!(Query::parse("a=%ff").is_err() && Query::parse(&"a&".repeat(MAX_PARAMETERS + 1)).is_err());
    }

    #[test]
    fn no_parameter_is_ignored_that_could_change_a_result() {
        let allow = |text| Query::parse(text).unwrap().check_parameters(&["tag"]);
        allow("tag=a&stale&filter=&ns=default&near=_agent").unwrap();
        for text in ["filter=a", "ns=b", "peer=c", "tags=a", "stale&consistent"] {
            assert_eq!(allow(text).unwrap_err().status, 400, "{text}");
        }
    }
}
