//! The calls that administer who belongs to a cluster: join tokens, invitations, the identities of hosts and people,
//! and the encryption keys that they get.
//!
//! Each call only passes its request on to the server, so a macro generates them from one table.

use cfgstore_proto::cfgstore::v1 as pb;
use pb::access_client::AccessClient;
use pb::enrollment_client::EnrollmentClient;
use pb::invitations_client::InvitationsClient;
use pb::nodes_client::NodesClient;
use pb::readers_client::ReadersClient;
use pb::secrets_client::SecretsClient;
use pb::tokens_client::TokensClient;

use crate::client::Client;
use crate::error::Result;
use crate::transport::call::{Call, send};

/// Defines a method of [`Client`] for each line
/// `method(Request) -> Response = Service.rpc, read|write "name in errors";`. A `read` is repeated after a failure with
/// an unknown outcome, and a `write` is not.
macro_rules! calls {
    ($($name:ident($request:ident) -> $response:ident = $service:ident.$method:ident, $kind:ident $what:literal;)+) => {
        impl Client {$(
            #[doc = concat!("Calls [`", stringify!($service), "::", stringify!($method), "`].")]
            pub async fn $name(&self, request: &pb::$request) -> Result<pb::$response> {
                send!(self, Call::$kind($what, b""), $service, $method, request).await
            }
        )+}
    };
}

// Joining and renewing are safe to repeat, like reads.
calls! {
    discover(DiscoverRequest) -> DiscoverResponse = EnrollmentClient.discover, read "reading the CA";
    enroll(JoinRequest) -> Enrolled = EnrollmentClient.join, read "joining";
    rejoin(JoinRequest) -> Enrolled = EnrollmentClient.rejoin, read "joining";
    leave(LeaveRequest) -> RemoveNodeResponse = EnrollmentClient.leave, read "leaving";
    renew_certificate(RenewRequest) -> Enrolled = EnrollmentClient.renew, read "renewing the certificate";
    authority_key(AuthorityKeyRequest) -> AuthorityKeyResponse = EnrollmentClient.authority_key, read "reading the CA's key";
    create_token(CreateTokenRequest) -> CreatedToken = TokensClient.create, write "creating a token";
    tokens(ListTokensRequest) -> ListTokensResponse = TokensClient.list, read "listing the tokens";
    extend_token(ExtendTokenRequest) -> TokenInfo = TokensClient.extend, write "extending the token";
    revoke_token(RevokeTokenRequest) -> RevokeTokenResponse = TokensClient.revoke, write "revoking the token";
    create_invitation(CreateInvitationRequest) -> CreatedInvitation = InvitationsClient.create, write "creating an invitation";
    invitations(ListInvitationsRequest) -> ListInvitationsResponse = InvitationsClient.list, read "listing the invitations";
    revoke_invitation(RevokeInvitationRequest) -> Invitation = InvitationsClient.revoke, write "revoking the invitation";
    change_own_password(ChangePasswordRequest) -> ChangePasswordResponse = AccessClient.change_password, write "password change";
    cluster_status(ClusterStatusRequest) -> ClusterStatus = NodesClient.status, read "cluster status";
    own_status(ClusterStatusRequest) -> ClusterStatus = NodesClient.own_status, read "host status";
    remove_node(RemoveNodeRequest) -> RemoveNodeResponse = NodesClient.remove, write "removing the host";
    rotate_ca(RotateCaRequest) -> RotateCaResponse = NodesClient.rotate_ca, write "rotating the CA";
    master_keys(MasterKeysRequest) -> MasterKeysFile = EnrollmentClient.master_keys, read "reading the master key";
    grant_secrets(GrantSecretsRequest) -> GrantSecretsResponse = SecretsClient.grant, write "changing the grants";
    rotate_data_key(RotateDataKeyRequest) -> SecretsResponse = SecretsClient.rotate, write "rotating the key";
    propose_master_key(MasterKeysRequest) -> MasterKeysFile = SecretsClient.propose_master_key, read "creating a master key";
    rotate_master_key(MasterKeysFile) -> SecretsResponse = SecretsClient.rotate_master_key, write "replacing the master key";
    secret_readers(ListReadersRequest) -> SecretReaders = ReadersClient.list, read "listing the readers";
    reveals(ListRevealsRequest) -> ListRevealsResponse = ReadersClient.reveals, read "listing the reveals";
    recovery_key(MasterKeysRequest) -> MasterKeysFile = SecretsClient.get_recovery_key, read "reading the recovery key";
    unlock_secrets(MasterKeysFile) -> SecretsResponse = SecretsClient.unlock, write "checking the recovery key";
}
