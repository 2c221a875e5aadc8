//! Checks an ID token as in section 3.1.3.7 of OpenID Connect Core.
//!
//! The signature, issuer, nonce and expiry are checked. Our client id must be among the audiences, and must be the
//! authorized party (`azp`) if the token names one. Other audiences must be trusted. Unsigned and encrypted tokens are
//! refused, and so are those signed with a shared secret (HS256 and the like).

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

/// Checks a token from `provider`, and returns its claims.
pub(crate) fn verify(
    token: &IdToken,
    provider: &CoreProviderMetadata,
    client_id: &ClientId,
    nonce: &Nonce,
    trusted_audiences: &[String],
) -> Result<IdTokenClaims<OtherClaims, CoreGenderClaim>, ClaimsVerificationError> {
    let issuer = provider.issuer().clone();
    let keys = provider.jwks().clone();
    // The verifier is that of a public client even if we have a secret. It then refuses a signature made with that
    // secret, which would not prove that the provider has signed.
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
