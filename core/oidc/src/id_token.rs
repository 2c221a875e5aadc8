//! Checks an ID token as in section 3.1.3.7 of OpenID Connect Core.
//!
//! The signature, issuer, nonce and expiry are checked. The client must be an audience, and the `azp` if there is one.
//! Other audiences must be trusted. Unsigned and encrypted tokens are refused, and so is the HS family.

use openidconnect::core::{
    CoreGenderClaim, CoreIdTokenVerifier, CoreJweContentEncryptionAlgorithm, CoreJwsSigningAlgorithm,
    CoreProviderMetadata,
};
use openidconnect::{ClaimsVerificationError, ClientId, IdTokenClaims, Nonce};

use crate::claims::OtherClaims;

/// The limit of the specification.
const MAX_SUBJECT_BYTES: usize = 255;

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
    trusted_audiences: &[String],
) -> Result<IdTokenClaims<OtherClaims, CoreGenderClaim>, ClaimsVerificationError> {
    let issuer = provider.issuer().clone();
    let keys = provider.jwks().clone();
    // The verifier of a public client refuses a signature with the client's secret, which is not the provider's alone.
    let verifier = CoreIdTokenVerifier::new_public_client(client_id.clone(), issuer, keys)
        .set_other_audience_verifier_fn(|audience| trusted_audiences.contains(audience))
        .set_allowed_algs(provider.id_token_signing_alg_values_supported().clone());
    let claims = token.claims(&verifier, nonce)?;

    // The library does not look at `azp`, which names the client that the token was issued to.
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
    Ok(claims.clone())
}
