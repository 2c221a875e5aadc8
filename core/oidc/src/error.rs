//! The reasons for which a login at an OpenID Connect provider fails.

/// A cause is cut to this length, because a provider can put a text of any length into its responses.
const MAX_CAUSE_CHARS: usize = 400;

/// Why a login has failed. The messages are for the person who tried it, and contain no secret.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The provider gave no response that could be used.
    #[error("the identity provider is not available: {0}; try again later, or log in with a password")]
    Unavailable(String),
    /// The provider did not exchange the authorization code for tokens.
    #[error("the identity provider refused the login: {0}; try again, or tell an administrator")]
    Refused(String),
    /// The ID token did not pass a check.
    #[error("the identity provider's token is not valid: {0}; try again, or tell an administrator")]
    InvalidToken(String),
    /// The person has so many groups that the provider has left them out.
    #[error(
        "you are in too many groups for the identity provider to send them (group overage); ask an administrator to \
         have it send only the groups that are assigned to this application, or to use application roles"
    )]
    GroupOverage,
}

/// Describes an error together with its chain of sources, because `openidconnect` puts the details there.
pub(crate) fn describe_error(error: &dyn std::error::Error) -> String {
    let texts = std::iter::successors(Some(error), |error| error.source()).map(ToString::to_string);
    truncate_cause(&Vec::from_iter(texts).join(": "))
}

pub(crate) fn truncate_cause(text: &str) -> String {
    text.chars().take(MAX_CAUSE_CHARS).collect()
}
