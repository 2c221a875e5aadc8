//! Notification targets and their JSON form.

use serde_json::{Map, Value, json};

use crate::error::{Error, ErrorKind, Result};

pub use cfgstore_proto::cfgstore::v1::{Email, Slack, Webhook};

/// The destination of notifications. Secrets are given as `env:NAME` or `file:PATH` references, which the
/// members resolve.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NotificationTarget {
    /// An HTTP POST with a JSON body.
    Webhook(Webhook),
    /// A POST in the format of Slack's incoming webhooks.
    Slack(Slack),
    /// An e-mail.
    Email(Email),
    /// An event for the DogStatsD server that the leader's `--dogstatsd-url` names.
    Dogstatsd,
}

impl NotificationTarget {
    /// Returns `{"webhook": {"url", "secret"}}`, `{"slack": {"url", "channel"}}`, `{"dogstatsd": {}}` or
    /// `{"email": {"server", "from", "to", "user", "password"}}`.
    pub fn to_json(&self) -> Value {
        match self {
            NotificationTarget::Webhook(Webhook { url, secret }) => {
                json!({ "webhook": { "url": url, "secret": secret } })
            }
            NotificationTarget::Slack(Slack { url, channel }) => {
                json!({ "slack": { "url": url, "channel": channel } })
            }
            NotificationTarget::Dogstatsd => json!({ "dogstatsd": {} }),
            NotificationTarget::Email(Email {
                server,
                from,
                to,
                user,
                password,
            }) => {
                json!({ "email": { "server": server, "from": from, "to": to, "user": user, "password": password } })
            }
        }
    }

    /// Parses the output of [`NotificationTarget::to_json`]. `secret`, `channel`, `user` and `password` are
    /// optional. Only the structure is checked here. The cluster validates the values, such as URLs.
    ///
    /// # Errors
    /// Returns [`ErrorKind::InvalidArgument`]. The message names the invalid field but never quotes its
    /// value.
    pub fn from_json(json: &Value) -> Result<NotificationTarget> {
        let mut kinds = json.as_object().into_iter().flatten();
        let (Some((kind, fields)), None) = (kinds.next(), kinds.next()) else {
            return Err(invalid("give one of webhook, slack, email and dogstatsd"));
        };
        if kind == "dogstatsd" {
            // PHP encodes an empty array as a list.
            let is_empty = *fields == json!({}) || *fields == json!([]);
            return is_empty
                .then_some(NotificationTarget::Dogstatsd)
                .ok_or_else(|| invalid("dogstatsd takes no fields"));
        }
        let Some(object) = fields.as_object() else {
            return Err(invalid(&format!("{kind} is not an object")));
        };
        let fields = Fields { kind, object };
        match kind.as_str() {
            "webhook" => {
                fields.only(&["url", "secret"])?;
                Ok(NotificationTarget::Webhook(Webhook {
                    url: fields.text("url")?,
                    secret: fields.text_or_empty("secret")?,
                }))
            }
            "slack" => {
                fields.only(&["url", "channel"])?;
                Ok(NotificationTarget::Slack(Slack {
                    url: fields.text("url")?,
                    channel: fields.text_or_empty("channel")?,
                }))
            }
            "email" => {
                fields.only(&["server", "from", "to", "user", "password"])?;
                Ok(NotificationTarget::Email(Email {
                    server: fields.text("server")?,
                    from: fields.text("from")?,
                    to: fields.texts("to")?,
                    user: fields.text_or_empty("user")?,
                    password: fields.text_or_empty("password")?,
                }))
            }
            other => Err(invalid(&format!(
                "{other:?} is not webhook, slack, email or dogstatsd"
            ))),
        }
    }
}

/// The JSON fields of a target.
struct Fields<'a> {
    kind: &'a str,
    object: &'a Map<String, Value>,
}

impl Fields<'_> {
    fn only(&self, known: &[&str]) -> Result<()> {
        match self.object.keys().find(|name| !known.contains(&name.as_str())) {
            Some(name) => {
                let known = known.join(", ");
                Err(invalid(&format!(
                    "{} has no field {name:?}; expected {known}",
                    self.kind
                )))
            }
            None => Ok(()),
        }
    }

    fn text(&self, name: &str) -> Result<String> {
        match self.object.get(name) {
            Some(Value::String(text)) => Ok(text.clone()),
            Some(_) => Err(self.invalid(name, "is not a string")),
            None => Err(self.invalid(name, "is missing")),
        }
    }

    fn text_or_empty(&self, name: &str) -> Result<String> {
        match self.object.contains_key(name) {
            true => self.text(name),
            false => Ok(String::new()),
        }
    }

    fn texts(&self, name: &str) -> Result<Vec<String>> {
        let Some(value) = self.object.get(name) else {
            return Err(self.invalid(name, "is missing"));
        };
        let items = value.as_array().map(|items| items.iter().map(Value::as_str));
        let texts: Option<Vec<String>> =
            items.and_then(|items| items.map(|item| item.map(str::to_owned)).collect());
        texts.ok_or_else(|| self.invalid(name, "is not a list of strings"))
    }

    fn invalid(&self, name: &str, why: &str) -> Error {
        invalid(&format!("{}.{name} {why}", self.kind))
    }
}

fn invalid(why: &str) -> Error {
    let message = format!("invalid notification target: {why}");
    Error::new(ErrorKind::InvalidArgument, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error_message(json: &Value) -> String {
        let error = NotificationTarget::from_json(json).unwrap_err();
        assert_eq!(error.kind, ErrorKind::InvalidArgument);
        error.message["invalid notification target: ".len()..].to_owned()
    }

    #[test]
    fn json_round_trip() {
        let text = |text: &str| text.to_owned();
        let targets = [
            NotificationTarget::Webhook(Webhook {
                url: text("http://a"),
                secret: text("env:B"),
            }),
            NotificationTarget::Slack(Slack {
                url: text("file:a"),
                channel: text("#b"),
            }),
            NotificationTarget::Email(Email {
                server: text("smtp://a"),
                from: text("b"),
                to: vec![text("c"), text("d")],
                user: text("e"),
                password: text("env:F"),
            }),
        ];
        for target in targets {
            assert_eq!(NotificationTarget::from_json(&target.to_json()).unwrap(), target);
        }
        let short = json!({ "email": { "server": "a", "from": "b", "to": [] } });
        let read = NotificationTarget::from_json(&short).unwrap();
        assert_eq!(read.to_json()["email"]["password"], "");
    }

    #[test]
    fn errors_name_the_invalid_field() {
        let none = "give one of webhook, slack, email and dogstatsd";
        assert_eq!(error_message(&json!([])), none);
        assert_eq!(error_message(&json!({ "webhook": {}, "slack": {} })), none);
        assert_eq!(
            error_message(&json!({ "pager": {} })),
            r#""pager" is not webhook, slack, email or dogstatsd"#
        );
        assert_eq!(
            error_message(&json!({ "webhook": "http://a" })),
            "webhook is not an object"
        );
        assert_eq!(error_message(&json!({ "webhook": {} })), "webhook.url is missing");
        assert_eq!(
            error_message(&json!({ "slack": { "url": 1 } })),
            "slack.url is not a string"
        );
        assert_eq!(
            error_message(&json!({ "webhook": { "url": "a", "sekret": "hunter2" } })),
            r#"webhook has no field "sekret"; expected url, secret"#
        );
        let to = |to: Value| error_message(&json!({ "email": { "server": "a", "from": "b", "to": to } }));
        assert_eq!(to(json!("c")), "email.to is not a list of strings");
        assert_eq!(to(json!(["c", 1])), "email.to is not a list of strings");
    }
}
