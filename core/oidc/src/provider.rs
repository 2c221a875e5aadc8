//! The two steps of a login at an OpenID Connect provider.
//!
//! [`Provider::start`] returns the provider's page, to which the browser goes. The browser comes back with a code,
//! which [`Provider::finish`] exchanges for an ID token with the person's name and groups. *UserInfo* is an endpoint of
//! the provider that can supply the claims which the token lacks.
//!
//! The login is for cfgstore's web console. The provider's *metadata* has its endpoints and signing keys.

use std::time::Duration;

use cfgstore_tls::Connector;
use openidconnect::core::{
    CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreGenderClaim, CoreProviderMetadata,
};
use openidconnect::{
    AccessToken, AuthType, AuthorizationCode, ClaimsVerificationError, ClientId, ClientSecret, CsrfToken,
    EndpointMaybeSet, EndpointNotSet, EndpointSet, IdTokenClaims, IssuerUrl, Nonce, OAuth2TokenResponse,
    PkceCodeChallenge, PkceCodeVerifier, RedirectUrl, RequestTokenError, Scope, SubjectIdentifier,
    UserInfoClaims, UserInfoError,
};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::claims::{Claims, Identity, OtherClaims};
use crate::discovery::{MIN_LOAD_INTERVAL, MetadataCache};
use crate::error::{Error, describe_error, truncate_cause};
use crate::http::{HttpClient, TokenEndpointClient, parse_secure_url};
use crate::id_token::{self, IdToken};

/// The maximum age of the cached signing keys. A key that the provider has withdrawn is accepted for at most this time.
const MAX_KEY_AGE: Duration = Duration::from_secs(60);
/// At most this many logins are finished at the same time. Further ones are refused.
const MAX_CONCURRENT_LOGINS: usize = 32;

/// The library's client. The type parameters say which of the provider's endpoints it knows.
type Client = CoreClient<
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;

/// How the console is registered at the provider.
pub struct Settings {
    /// The provider's URL, exactly as in its tokens.
    pub issuer: String,
    /// The console's id at the provider.
    pub client_id: String,
    /// The console's password at the provider, or `None` if it is registered without one, as a *public client*.
    pub client_secret: Option<String>,
    /// The console's address, to which the provider returns the browser.
    pub redirect_url: String,
    /// The scopes besides `openid`.
    pub scopes: Vec<String>,
    /// The name or path of the claim that has the groups.
    pub groups_claim: String,
    /// The audiences that an ID token may have besides the client.
    pub trusted_audiences: Vec<String>,
    /// Verifies the provider's certificate.
    pub tls: Connector,
}

/// A login that has begun. It is sent to the browser, which keeps the secrets until it returns from the provider.
#[derive(Serialize)]
pub struct StartedLogin {
    /// The provider's page, to which the browser goes.
    url: String,
    redirect_url: String,
    /// The browser must find this in the address to which it returns.
    state: String,
    /// The ID token must contain this, which ties it to this login.
    nonce: String,
    /// The secret of PKCE, without which the provider does not exchange the code.
    verifier: String,
}

/// The provider's code, with the secrets that the browser has kept from [`StartedLogin`].
#[derive(Deserialize)]
pub struct Callback {
    /// The authorization code, which can be exchanged only once.
    pub code: String,
    nonce: Nonce,
    verifier: PkceCodeVerifier,
}

/// An OpenID Connect provider.
pub struct Provider {
    client_id: ClientId,
    client_secret: Option<ClientSecret>,
    redirect_url: RedirectUrl,
    scopes: Vec<Scope>,
    groups_claim: String,
    trusted_audiences: Vec<String>,
    http: HttpClient,
    metadata_cache: MetadataCache,
    login_permits: Semaphore,
}

impl Provider {
    /// Creates the provider without contacting it. Fails if one of the URLs is invalid.
    pub fn new(settings: Settings) -> Result<Provider, openidconnect::url::ParseError> {
        let scopes = settings.scopes.into_iter().filter(|scope| scope != "openid");
        Ok(Provider {
            client_id: ClientId::new(settings.client_id),
            client_secret: settings.client_secret.map(ClientSecret::new),
            redirect_url: RedirectUrl::new(settings.redirect_url)?,
            scopes: scopes.map(Scope::new).collect(),
            groups_claim: settings.groups_claim,
            trusted_audiences: settings.trusted_audiences,
            http: HttpClient(settings.tls),
            metadata_cache: MetadataCache::new(IssuerUrl::new(settings.issuer)?),
            login_permits: Semaphore::new(MAX_CONCURRENT_LOGINS),
        })
    }

    /// Returns the claim that has the groups.
    pub fn groups_claim(&self) -> &str {
        &self.groups_claim
    }

    /// Begins a login. It contacts the provider first, so that an outage yields our error message instead of a
    /// browser's error page.
    pub async fn start(&self) -> Result<StartedLogin, Error> {
        let metadata = self.metadata_cache.get(&self.http, MIN_LOAD_INTERVAL).await?;
        // The person will type a password into that page, so it must use TLS or stay on this machine.
        parse_secure_url(metadata.authorization_endpoint())
            .map_err(|cause| Error::Unavailable(truncate_cause(&cause)))?;

        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let flow = CoreAuthenticationFlow::AuthorizationCode;
        let (url, state, nonce) = self
            .build_client(&metadata)
            .authorize_url(flow, CsrfToken::new_random, Nonce::new_random)
            .add_scopes(self.scopes.clone())
            .set_pkce_challenge(challenge)
            .url();
        Ok(StartedLogin {
            url: url.into(),
            redirect_url: self.redirect_url.to_string(),
            state: state.into_secret(),
            nonce: nonce.secret().clone(),
            verifier: verifier.into_secret(),
        })
    }

    /// Exchanges the code for an ID token, and checks that. UserInfo supplies only what the token lacks.
    pub async fn finish(&self, callback: Callback) -> Result<Identity, Error> {
        let busy = |_| Error::Unavailable(format!("{MAX_CONCURRENT_LOGINS} logins are waiting for it"));
        let _permit = self.login_permits.try_acquire().map_err(busy)?;
        let metadata = self.metadata_cache.get(&self.http, MAX_KEY_AGE).await?;
        let (token, access_token) = self
            .exchange_code(&metadata, callback.code, callback.verifier)
            .await?;
        let claims = self.verify_id_token(&token, &metadata, &callback.nonce).await?;
        self.read_identity(&claims, access_token).await
    }

    /// Checks an ID token, and returns its claims. After a bad signature, it loads the provider's keys again and
    /// retries once.
    async fn verify_id_token(
        &self,
        token: &IdToken,
        metadata: &CoreProviderMetadata,
        nonce: &Nonce,
    ) -> Result<IdTokenClaims<OtherClaims, CoreGenderClaim>, Error> {
        let verify_with = |metadata: &CoreProviderMetadata| {
            id_token::verify(token, metadata, &self.client_id, nonce, &self.trusted_audiences)
        };
        let verified = match verify_with(metadata) {
            // The provider may have rotated its signing key, and may even have reused the old key's id.
            Err(ClaimsVerificationError::SignatureVerification(_)) => {
                let fresh_metadata = self.metadata_cache.get(&self.http, Duration::ZERO).await?;
                verify_with(&fresh_metadata)
            }
            verified => verified,
        };

        verified.map_err(|error| {
            let cause = describe_error(&error);
            Error::InvalidToken(match error {
                ClaimsVerificationError::InvalidAudience(_) => {
                    format!("{cause} (see --oidc-client-id and --oidc-trusted-audience)")
                }
                _ => cause,
            })
        })
    }

    /// Takes the name and the groups from a verified token, and asks UserInfo for what is missing.
    async fn read_identity(
        &self,
        verified: &IdTokenClaims<OtherClaims, CoreGenderClaim>,
        access_token: AccessToken,
    ) -> Result<Identity, Error> {
        let from_token = Claims::read(verified, verified.additional_claims(), &self.groups_claim);
        let mut from_user_info = Claims::default();
        if from_token.groups.is_none() || from_token.name.is_none() {
            match self.fetch_user_info(access_token, verified.subject()).await {
                Ok(claims) => from_user_info = claims,
                // Unknown groups must not count as none, which would revoke the person's roles.
                Err(error) if from_token.groups.is_none() && !from_token.has_overage => return Err(error),
                // The failure is harmless if only the name is missing. If the token has left the groups out because
                // there are too many (an *overage*), the check below refuses the login with a better message.
                Err(error) => tracing::warn!(reason = error.to_string(), "cannot use UserInfo"),
            }
        }

        let groups = from_token.groups.or(from_user_info.groups);
        if groups.is_none() && (from_token.has_overage || from_user_info.has_overage) {
            return Err(Error::GroupOverage);
        }
        Ok(Identity {
            subject: verified.subject().as_str().to_owned(),
            name: from_token.name.or(from_user_info.name).unwrap_or_default(),
            groups,
        })
    }

    /// Asks the provider's UserInfo endpoint for the claims of the person `subject`.
    async fn fetch_user_info(
        &self,
        token: AccessToken,
        subject: &SubjectIdentifier,
    ) -> Result<Claims, Error> {
        let client = self.build_client(&*self.metadata_cache.get(&self.http, MAX_KEY_AGE).await?);
        // A provider need not have the endpoint.
        let Ok(request) = client.user_info(token, Some(subject.clone())) else {
            return Ok(Claims::default());
        };
        let response = request.request_async(&self.http).await;
        let claims: UserInfoClaims<OtherClaims, CoreGenderClaim> = response.map_err(|error| {
            let text = format!(
                "the ID token lacks a claim, and UserInfo failed: {}",
                describe_error(&error)
            );
            match error {
                UserInfoError::ClaimsVerification(_) => Error::InvalidToken(text),
                UserInfoError::Response(status, ..) => Error::Unavailable(format!("{text} ({status})")),
                _ => Error::Unavailable(text),
            }
        })?;
        Ok(Claims::read(
            &claims,
            claims.additional_claims(),
            &self.groups_claim,
        ))
    }

    /// Exchanges the browser's code for the tokens, which are not checked yet.
    async fn exchange_code(
        &self,
        metadata: &CoreProviderMetadata,
        code: String,
        verifier: PkceCodeVerifier,
    ) -> Result<(IdToken, AccessToken), Error> {
        let client = self.build_client(metadata);
        let request = client.exchange_code(AuthorizationCode::new(code));
        let request = request.map_err(|error| Error::Unavailable(describe_error(&error)))?;
        let response = request
            .set_pkce_verifier(verifier)
            .request_async(&TokenEndpointClient(&self.http))
            .await;
        let response = response.map_err(|error| match &error {
            RequestTokenError::ServerResponse(refusal) => {
                Error::Refused(truncate_cause(&refusal.to_string()))
            }
            RequestTokenError::Request(failure) => Error::Unavailable(describe_error(failure)),
            RequestTokenError::Parse(failure, _) => Error::Unavailable(format!(
                "its response has no readable token: {}",
                describe_error(failure.inner())
            )),
            RequestTokenError::Other(_) => Error::Unavailable(describe_error(&error)),
        })?;

        let Some(id_token) = response.extra_fields().id_token() else {
            return Err(Error::InvalidToken("the response has no ID token".to_owned()));
        };
        // The token is parsed again, because the library's own type for it drops the claim with the groups.
        let text = id_token.to_string();
        let token = text
            .parse()
            .map_err(|error| Error::InvalidToken(describe_error(&error)))?;
        Ok((token, response.access_token().clone()))
    }

    /// Builds the library's client for the provider's present endpoints.
    fn build_client(&self, metadata: &CoreProviderMetadata) -> Client {
        let methods = metadata.token_endpoint_auth_methods_supported();
        // Without a list, the specification of discovery says that the secret goes into the header.
        let takes_basic_auth =
            methods.is_none_or(|methods| methods.contains(&CoreClientAuthMethod::ClientSecretBasic));
        let auth_type = if takes_basic_auth {
            AuthType::BasicAuth
        } else {
            AuthType::RequestBody
        };
        CoreClient::from_provider_metadata(
            metadata.clone(),
            self.client_id.clone(),
            self.client_secret.clone(),
        )
        .set_redirect_uri(self.redirect_url.clone())
        .set_auth_type(auth_type)
    }
}
