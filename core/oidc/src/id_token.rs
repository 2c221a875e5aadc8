//! Checks an ID token as in section 3.1.3.7 of OpenID Connect Core, and reads who it names.
//!
//! The signature, issuer, nonce and expiry are checked. The client must be the only audience, and the `azp` if there is
//! one. Unsigned and encrypted tokens are refused, and so is the HS family.

use openidconnect::core::{
    CoreGenderClaim, CoreIdTokenVerifier, CoreJweContentEncryptionAlgorithm, CoreJwsSigningAlgorithm,
    CoreProviderMetadata,
};
use openidconnect::{AdditionalClaims, ClaimsVerificationError, ClientId, Nonce};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The limit of the specification.
const MAX_SUBJECT_BYTES: usize = 255;

/// A person whom the provider has identified.
#[derive(Debug)]
pub struct Identity {
    /// The provider's permanent id of the person, in printable ASCII.
    pub subject: String,
    /// The full name, or else the login name or the e-mail address. It can be any text that the person has chosen.
    pub name: String,
    /// The groups, or `None` if the token lacks their claim.
    pub groups: Option<Vec<String>>,
}

/// The claims besides the standard ones. Those are the profile, which must not serve as groups.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct OtherClaims {
    #[serde(flatten)]
    by_name: Map<String, Value>,
}

impl AdditionalClaims for OtherClaims {}

pub(crate) type IdToken = openidconnect::IdToken<
    OtherClaims,
    CoreGenderClaim,
    CoreJweContentEncryptionAlgorithm,
    CoreJwsSigningAlgorithm,
>;

pub(crate) fn verify(
    token: &IdToken,
    provider: &CoreProviderMetadata,
    client_id: &ClientId,
    nonce: &Nonce,
    groups_claim: &str,
) -> Result<Identity, ClaimsVerificationError> {
    // The verifier of a public client refuses a signature with the client's secret, which is not the provider's alone.
    let (issuer, keys) = (provider.issuer().clone(), provider.jwks().clone());
    let verifier = CoreIdTokenVerifier::new_public_client(client_id.clone(), issuer, keys)
        .set_allowed_algs(provider.id_token_signing_alg_values_supported().clone());
    let claims = token.claims(&verifier, nonce)?;
    // The library refuses further audiences, but does not look at `azp`.
    if claims.authorized_party().is_some_and(|party| party != client_id) {
        let cause = "`azp` names another client".to_owned();
        return Err(ClaimsVerificationError::InvalidAudience(cause));
    }
    let subject = claims.subject().as_str();
    let is_printable = subject.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    if !is_printable || !(1..=MAX_SUBJECT_BYTES).contains(&subject.len()) {
        let cause = format!("it must have 1 to {MAX_SUBJECT_BYTES} printable ASCII characters");
        return Err(ClaimsVerificationError::InvalidSubject(cause));
    }
    let names = [
        claims
            .name()
            .and_then(|name| name.get(None))
            .map(|name| name.as_str()),
        claims.preferred_username().map(|name| name.as_str()),
        claims.email().map(|address| address.as_str()),
    ];
    let name = names.into_iter().flatten().find(|name| !name.trim().is_empty());
    let groups = claims.additional_claims().by_name.get(groups_claim).map(|claim| {
        // Some providers send a single group without a list.
        let items = claim
            .as_array()
            .map_or(std::slice::from_ref(claim), Vec::as_slice);
        items
            .iter()
            .filter_map(Value::as_str)
            .map(str::to_owned)
            .collect()
    });
    Ok(Identity {
        subject: subject.to_owned(),
        name: name.unwrap_or_default().to_owned(),
        groups,
    })
}
