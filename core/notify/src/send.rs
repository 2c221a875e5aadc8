//! Makes one attempt to deliver a message.

use std::fmt;

use cfgstore_http::SystemRoots;
use url::Url;

use crate::allowed::AllowedTargets;
use crate::dogstatsd::Dogstatsd;
use crate::email;
use crate::failure::Failure;
use crate::message::Message;
use crate::rule::{Email, Rule, Slack, Target, Webhook};
use crate::secret::{SecretRef, Secrets};
use crate::validate::{InvalidRule, check_channel, http_url, is_reference, slack_url, smtp_server};
use crate::webhook::{DELIVERY_HEADER, SIGNATURE_HEADER, signature};
use crate::{http, slack, smtp, webhook};

/// Sends messages, with the secrets of this member.
pub struct Sender {
    secrets: Secrets,
    allowed: AllowedTargets,
    roots: SystemRoots,
    dogstatsd: Option<Dogstatsd>,
}

impl fmt::Debug for Sender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sender").finish_non_exhaustive()
    }
}

impl Sender {
    /// Creates a sender that resolves references with `secrets` and connects only to `allowed` targets.
    pub fn new(secrets: Secrets, allowed: AllowedTargets) -> Sender {
        Sender {
            secrets,
            allowed,
            roots: SystemRoots::default(),
            dogstatsd: None,
        }
    }

    /// Returns the targets that this sender connects to.
    pub fn allowed_targets(&self) -> &AllowedTargets {
        &self.allowed
    }

    /// Sets the server for rules with [`Target::Dogstatsd`].
    pub fn with_dogstatsd(self, dogstatsd: Option<Dogstatsd>) -> Sender {
        Sender { dogstatsd, ..self }
    }

    /// Refuses a new target that names a channel which its webhook would ignore. A URL in a secret that this member
    /// cannot read passes.
    pub fn check_channel(&self, target: &Target) -> Result<(), InvalidRule> {
        match target {
            Target::Slack(slack) if !slack.channel.is_empty() => {
                self.slack_url(slack).map_or(Ok(()), |url| check_channel(&url))
            }
            _ => Ok(()),
        }
    }

    /// Makes one attempt, which succeeds if the target acknowledges the message. Requires a tokio runtime
    /// with time and I/O. If the future is dropped, the message may or may not have arrived.
    pub async fn send(&self, rule: &Rule, message: &Message, now_unix_ms: i64) -> Result<(), Failure> {
        match &rule.target {
            Target::Webhook(webhook) => self.webhook(webhook, message, now_unix_ms).await,
            Target::Slack(slack) => self.slack(slack, message).await,
            Target::Email(email) => self.email(email, message, now_unix_ms).await,
            Target::Dogstatsd => self.dogstatsd(message).await,
        }
    }

    async fn webhook(&self, target: &Webhook, message: &Message, now_unix_ms: i64) -> Result<(), Failure> {
        let url = http_url(&target.url).map_err(Failure::permanent)?;
        let body = webhook::body(message);
        let mut headers = vec![(DELIVERY_HEADER, message.id())];
        if !target.secret.is_empty() {
            let secret = self.secret(&target.secret)?;
            headers.push((
                SIGNATURE_HEADER,
                signature(&secret, now_unix_ms.div_euclid(1000), &body),
            ));
        }
        http::post(&self.roots, &self.allowed, &url, &headers, body).await
    }

    fn slack_url(&self, target: &Slack) -> Result<Url, Failure> {
        if !is_reference(&target.url) {
            return slack_url(&target.url).map_err(Failure::permanent);
        }
        let url = slack_url(&self.secret(&target.url)?);
        // The failure is transient because the secret can be fixed without changing the rule.
        url.map_err(|why| Failure::transient(format!("the URL at {}: {why}", target.url)))
    }

    async fn slack(&self, target: &Slack, message: &Message) -> Result<(), Failure> {
        let url = self.slack_url(target)?;
        http::post(
            &self.roots,
            &self.allowed,
            &url,
            &[],
            slack::body(message, &target.channel),
        )
        .await
    }

    async fn email(&self, target: &Email, message: &Message, now_unix_ms: i64) -> Result<(), Failure> {
        let server = smtp_server(&target.server).map_err(Failure::permanent)?;
        let email = email::email(message, target, now_unix_ms).map_err(Failure::permanent)?;
        let password = match target.user.is_empty() {
            true => None,
            false => Some(self.secret(&target.password)?),
        };
        let login = password
            .as_deref()
            .map(|password| (target.user.as_str(), password));
        smtp::send(&self.allowed, &server, login, email).await
    }

    async fn dogstatsd(&self, message: &Message) -> Result<(), Failure> {
        let Some(server) = &self.dogstatsd else {
            return Err(Failure::transient(
                "this member has no DogStatsD server: start every member with --dogstatsd-url",
            ));
        };
        let sent = server.send(&[server.event(message)]).await;
        sent.map_err(|error| Failure::transient(error.to_string()))
    }

    /// Resolves a secret. Failures are transient because the member is at fault, not the message.
    fn secret(&self, reference: &str) -> Result<String, Failure> {
        let reference = SecretRef::parse(reference).map_err(Failure::transient)?;
        self.secrets.resolve(&reference).map_err(Failure::transient)
    }
}
