//! The two steps of a login.

use std::time::Duration;

use cfgstore_tls::Connector;
use openidconnect::core::{CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreProviderMetadata};
use openidconnect::{
    AuthType, AuthorizationCode, ClaimsVerificationError, ClientId, ClientSecret, CsrfToken,
    EndpointMaybeSet, EndpointNotSet, EndpointSet, IssuerUrl, Nonce, PkceCodeChallenge, PkceCodeVerifier,
    RedirectUrl, RequestTokenError, Scope,
};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::discovery::{Discovery, PAUSE};
use crate::error::{Error, cause, shortened};
use crate::http::{Http, protected_url};
use crate::id_token::{self, IdToken, Identity};

/// A key that the provider has withdrawn is accepted for at most this time.
const MAX_KEY_AGE: Duration = Duration::from_secs(60);
const MAX_EXCHANGES: usize = 32;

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
    /// `None` for a public client.
    pub client_secret: Option<String>,
    /// The console's address, to which the provider returns the browser.
    pub redirect_url: String,
    /// The scopes besides `openid`.
    pub scopes: Vec<String>,
    /// The claim of the ID token that has the groups.
    pub groups_claim: String,
    /// Verifies the provider's certificate.
    pub tls: Connector,
}

/// A login that has begun.
#[derive(Serialize)]
pub struct Started {
    /// The provider's page, to which the browser goes.
    url: String,
    redirect_url: String,
    /// The browser must find this in the address to which it returns.
    state: String,
    nonce: String,
    verifier: String,
}

/// The provider's code, with the secrets that the browser has kept from [`Started`].
#[derive(Deserialize)]
pub struct Callback {
    /// It works once.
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
    http: Http,
    discovery: Discovery,
    exchanges: Semaphore,
}

impl Provider {
    /// Sends no request. Fails if one of the URLs is invalid.
    pub fn new(settings: Settings) -> Result<Provider, openidconnect::url::ParseError> {
        let scopes = settings.scopes.into_iter().filter(|scope| scope != "openid");
        Ok(Provider {
            client_id: ClientId::new(settings.client_id),
            client_secret: settings.client_secret.map(ClientSecret::new),
            redirect_url: RedirectUrl::new(settings.redirect_url)?,
            scopes: scopes.map(Scope::new).collect(),
            groups_claim: settings.groups_claim,
            http: Http(settings.tls),
            discovery: Discovery::new(IssuerUrl::new(settings.issuer)?),
            exchanges: Semaphore::new(MAX_EXCHANGES),
        })
    }

    /// Returns the claim that has the groups.
    pub fn groups_claim(&self) -> &str {
        &self.groups_claim
    }

    /// Begins a login. It asks the provider first, because a browser could not explain why that is away.
    pub async fn start(&self) -> Result<Started, Error> {
        let metadata = self.discovery.get(&self.http, PAUSE).await?;
        protected_url(metadata.authorization_endpoint())
            .map_err(|cause| Error::Unavailable(shortened(&cause)))?;
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let flow = CoreAuthenticationFlow::AuthorizationCode;
        let (url, state, nonce) = self
            .client(&metadata)
            .authorize_url(flow, CsrfToken::new_random, Nonce::new_random)
            .add_scopes(self.scopes.clone())
            .set_pkce_challenge(challenge)
            .url();
        Ok(Started {
            url: url.into(),
            redirect_url: self.redirect_url.to_string(),
            state: state.into_secret(),
            nonce: nonce.secret().clone(),
            verifier: verifier.into_secret(),
        })
    }

    /// Exchanges the code for an ID token, and checks that.
    pub async fn finish(&self, callback: Callback) -> Result<Identity, Error> {
        let busy = |_| Error::Unavailable(format!("{MAX_EXCHANGES} logins are waiting for it"));
        let _turn = self.exchanges.try_acquire().map_err(busy)?;
        let metadata = self.discovery.get(&self.http, MAX_KEY_AGE).await?;
        let token = self.exchange(&metadata, callback.code, callback.verifier).await?;
        let verify = |metadata: &CoreProviderMetadata| {
            id_token::verify(
                &token,
                metadata,
                &self.client_id,
                &callback.nonce,
                &self.groups_claim,
            )
        };
        let verified = match verify(&metadata) {
            // The provider may have a new key, also under the id of an old one.
            Err(ClaimsVerificationError::SignatureVerification(_)) => {
                verify(&*self.discovery.get(&self.http, Duration::ZERO).await?)
            }
            verified => verified,
        };
        verified.map_err(|error| Error::InvalidToken(cause(&error)))
    }

    async fn exchange(
        &self,
        metadata: &CoreProviderMetadata,
        code: String,
        verifier: PkceCodeVerifier,
    ) -> Result<IdToken, Error> {
        let client = self.client(metadata);
        let request = client.exchange_code(AuthorizationCode::new(code));
        let request = request.map_err(|error| Error::Unavailable(cause(&error)))?;
        let response = request
            .set_pkce_verifier(verifier)
            .request_async(&self.http)
            .await;
        let response = response.map_err(|error| match &error {
            RequestTokenError::ServerResponse(refusal) => Error::Refused(shortened(&refusal.to_string())),
            RequestTokenError::Request(failure) => Error::Unavailable(cause(failure)),
            RequestTokenError::Parse(failure, _) => Error::Unavailable(format!(
                "its response has no readable token: {}",
                cause(failure.inner())
            )),
            RequestTokenError::Other(_) => Error::Unavailable(cause(&error)),
        })?;
        let missing = || Error::InvalidToken("the response has no ID token".to_owned());
        // The client's own type for the token drops the claim with the groups.
        let text = response
            .extra_fields()
            .id_token()
            .ok_or_else(missing)?
            .to_string();
        text.parse().map_err(|error| Error::InvalidToken(cause(&error)))
    }

    fn client(&self, metadata: &CoreProviderMetadata) -> Client {
        let methods = metadata.token_endpoint_auth_methods_supported();
        // Without a list, the specification of discovery says that the secret goes into the header.
        let auth_type = match methods.is_none_or(|all| all.contains(&CoreClientAuthMethod::ClientSecretBasic))
        {
            true => AuthType::BasicAuth,
            false => AuthType::RequestBody,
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
