//! The calls with which a machine or a person joins a cluster, renews its certificate, and leaves.
//!
//! A token names some members and the cluster's CA. [`discover`] fetches that CA and checks it against the token.
//! [`DiscoveredCluster::join`] then sends the token with a public key, and gets a certificate. Later calls need neither
//! the token nor a valid certificate: they carry a proof, which is the present time signed with the private key.
//!
//! A proof also signs a text that says what it is for: the token's id for a join, [`LEAVE_PROOF_PURPOSE`] for leaving,
//! and an empty text for a renewal.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use cfgstore_client::autostart::as_owner_of;
use cfgstore_client::{Client, Error, ErrorKind, Message, Options, Result, TlsOptions, cause};
use cfgstore_tls::{PrivateKey, PublicKey};
use futures_util::future::{BoxFuture, join_all, ready};
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;

use crate::wording::EnrollError;
use crate::{Address, IdentityFolder, Node, Token, dial, internal, invalid, now, pb};

/// The greatest difference between the clocks of a joiner and a member.
const MAX_CLOCK_SKEW_SECS: u64 = 120;
/// The greatest age of a proof. It is as generous as the clock tolerance of TLS, so that a clock which drifts after the
/// join does not stop renewals while TLS still works.
const MAX_PROOF_AGE_SECS: u64 = cfgstore_tls::CLOCK_TOLERANCE.as_secs();
/// The timeout of a call to a member. It leaves time for the election of a leader.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long [`discover`] waits for a token's first member before it also asks the others.
const HEDGE_DELAY: Duration = Duration::from_millis(500);
/// How long [`find_working_cluster_id`] waits for each member.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Takes the place of a token's id in the proof of [`leave`].
pub const LEAVE_PROOF_PURPOSE: &str = "leave";

/// Returns the refusal for a machine that was copied, or is the copy.
pub fn duplicate_identity_message(name: &str) -> Message {
    cause!("another machine also runs as {name}, so one is a copy of the other")
        .hint("on the copy, run `cfgctl join --name NEW` or `cfgctl leave --force`; if the copy is gone, restart cfgstored here")
}

/// The hint for a cluster in which most members have moved. A member's address is a part of the membership, which only
/// a majority can change.
pub const MAJORITY_MOVED_HINT: &str = "if most members have new addresses, give them the old ones back. Or run `cfgctl backup create` and \
    `cfgctl backup restore --address NAME` on the last leader, and `cfgctl join --address NAME` with its new tokens on the others";

/// Returns a client for the member at `host:port`.
pub fn member_client(endpoint: &str, tls: TlsOptions) -> Result<Client> {
    Client::new(Options {
        address: cfgstore_client::Address::parse_with(&format!("https://{endpoint}"), &tls)?,
        tls,
        autostart: false,
        call_timeout: CALL_TIMEOUT,
        ..Options::default()
    })
}

/// Returns a client that verifies the member, but presents no certificate, because that may be missing or expired.
pub fn anonymous_client(folder: &IdentityFolder, endpoint: &str) -> Result<Client> {
    let tls = TlsOptions {
        ca_file: folder.tls().ca_file,
        ..TlsOptions::default()
    };
    member_client(endpoint, tls)
}

/// Runs `call` for each member in turn, until one succeeds or gives a final refusal. After a transient error or a TLS
/// error, the next member is tried. `call` gets the member's endpoint, and this host's IP address on the route to it.
async fn try_each_member<T, F: Future<Output = Result<T>>>(
    endpoints: &[String],
    call: impl Fn(String, IpAddr) -> F,
) -> Result<T> {
    let mut first_unreachable = None;
    let mut last_failure = None;
    for endpoint in endpoints {
        let own_address = dial(endpoint)
            .await
            .and_then(|stream| stream.local_addr().map_err(internal));
        let own_ip = match own_address {
            Ok(address) => address.ip(),
            Err(error) => {
                first_unreachable.get_or_insert(error);
                continue;
            }
        };
        match call(endpoint.clone(), own_ip).await {
            Err(error) if is_transient(&error) || error.kind == ErrorKind::Tls => last_failure = Some(error),
            result => return result,
        }
    }

    // The error of a member that was reached says more.
    let error = last_failure.or(first_unreachable);
    Err(error.unwrap_or_else(|| internal("no member is known")))
}

/// Returns whether another member, or a later attempt, may succeed.
pub fn is_transient(error: &Error) -> bool {
    matches!(
        error.kind,
        ErrorKind::Unavailable | ErrorKind::Timeout | ErrorKind::Internal | ErrorKind::Exhausted
    )
}

/// Returns whether a renewal has failed because a member with a majority does not accept the key.
pub fn is_unregistered(error: &Error) -> bool {
    matches!(error.kind, ErrorKind::NotFound | ErrorKind::Denied)
}

/// Returns the bytes that a proof signs.
fn proof_message(time: u64, token_id: &str) -> Vec<u8> {
    format!("cfgstore key proof {time} {token_id}").into_bytes()
}

fn sign_proof(folder: &IdentityFolder, token_id: &str) -> Result<pb::KeyProof> {
    sign_proof_with_key(&folder.key()?, token_id)
}

pub(crate) fn sign_proof_with_key(key: &PrivateKey, token_id: &str) -> Result<pb::KeyProof> {
    let time = now();
    Ok(pb::KeyProof {
        public_key: key.public().0.to_vec().into(),
        signature: key.sign(&proof_message(time, token_id)).map_err(internal)?.into(),
        time,
    })
}

/// Checks a proof's signature and age, on a member. Returns the public key whose private key the caller has.
pub fn verify_proof<'a>(proof: Option<&'a pb::KeyProof>, token_id: &str) -> Result<PublicKey<'a>> {
    let is_signed = |proof: &&pb::KeyProof| {
        PublicKey(&proof.public_key).has_signed(&proof_message(proof.time, token_id), &proof.signature)
    };
    let Some(proof) = proof.filter(is_signed) else {
        return Err(invalid("the request lacks a valid signature of its key"));
    };
    check_clock_skew(proof.time, MAX_PROOF_AGE_SECS)?;
    Ok(PublicKey(&proof.public_key))
}

fn check_clock_skew(other_time: u64, limit_secs: u64) -> Result<()> {
    let secs = now().abs_diff(other_time);
    if secs <= limit_secs {
        return Ok(());
    }
    Err(EnrollError::ClockSkew { secs }.into())
}

/// A cluster whose CA matches a token.
pub struct DiscoveredCluster {
    token: Token,
    /// The CA's certificate.
    authority: String,
    /// This host's address towards the member that answered.
    pub own_ip: IpAddr,
    /// The cluster's id, which each restore changes.
    pub id: u64,
    /// Whether the member that answered has a leader, which a join needs.
    pub is_writable: bool,
}

/// Fetches the CA that a token names. It sends nothing of the token.
pub fn discover(token: &Token) -> BoxFuture<'_, Result<DiscoveredCluster>> {
    let ask = move |endpoint, own_ip| discover_at(token, endpoint, own_ip);
    // A frozen member accepts connections, and would delay each new container by a whole timeout. So after a moment,
    // all other members are asked at once as well.
    let hedged_requests = async move {
        tokio::time::sleep(HEDGE_DELAY).await;
        let others = token.endpoints.chunks(1).skip(1);
        let answers = FuturesUnordered::from_iter(others.map(|one| try_each_member(one, ask)));
        answers.filter_map(|answer| ready(answer.ok())).next().await
    };
    Box::pin(async move {
        tokio::select! {
            cluster = try_each_member(&token.endpoints, ask) => cluster,
            Some(cluster) = hedged_requests => Ok(cluster),
        }
    })
}

/// Asks one server for its CAs, and picks the one that the token names.
async fn discover_at(token: &Token, endpoint: String, own_ip: IpAddr) -> Result<DiscoveredCluster> {
    let mismatch = || Error::from(EnrollError::OtherCluster { endpoint: &endpoint });

    // The server cannot be verified before its CA is known. Its answer counts only if it matches the token.
    let unverified = TlsOptions {
        skip_verify: true,
        ..TlsOptions::default()
    };
    let unverified_client = member_client(&endpoint, unverified)?;
    let answer = match unverified_client.discover(&pb::DiscoverRequest::default()).await {
        Err(error) if !is_transient(&error) => return Err(mismatch()),
        result => result?,
    };
    let authority = answer.authorities.iter().find(|pem| token.names_authority(pem));
    let authority = authority.ok_or_else(mismatch)?.clone();
    check_clock_skew(answer.time, MAX_CLOCK_SKEW_SECS)?;

    // Later calls begin with the member that has answered.
    let mut token = token.clone();
    token.endpoints.sort_by_key(|other| *other != endpoint);
    Ok(DiscoveredCluster {
        token,
        authority,
        own_ip,
        id: answer.cluster_id,
        is_writable: answer.is_writable,
    })
}

/// Returns the CA certificates of a member that the identity in `folder` trusts.
pub async fn fetch_authorities(folder: &IdentityFolder, endpoints: &[String]) -> Result<Vec<String>> {
    let request = &pb::DiscoverRequest::default();
    let ask =
        |endpoint: String, _| async move { anonymous_client(folder, &endpoint)?.discover(request).await };
    Ok(try_each_member(endpoints, ask).await?.authorities)
}

impl DiscoveredCluster {
    /// Returns the token's members, beginning with the one that answered.
    pub fn endpoints(&self) -> &[String] {
        &self.token.endpoints
    }

    /// Returns whether the identity in `folder` belongs to this cluster: whether a member that the identity trusts has
    /// the token's CA.
    pub async fn has_issued_identity(&self, folder: &IdentityFolder) -> Result<bool> {
        // Usually only the member that has answered is asked. But if that member has taken over another member's
        // address, its certificate has the wrong host name, and TLS fails although the CA is right. So if the identity
        // already trusts the token's CA, all members are tried.
        let asked = if folder.trusts(&self.token) {
            self.endpoints()
        } else {
            &self.endpoints()[..1]
        };
        match fetch_authorities(folder, asked).await {
            Err(error) if is_transient(&error) => Err(error),
            Err(_) => Ok(false),
            Ok(authorities) => Ok(authorities.contains(&self.authority)),
        }
    }

    /// Joins the cluster, and saves the new identity in `folder`. It also completes an interrupted attempt. The
    /// arguments are those of [`DiscoveredCluster::send_join_request`].
    pub fn join<'a>(
        &'a self,
        folder: &'a IdentityFolder,
        requested: Node,
        checks_ports: bool,
        base_request: &'a pb::JoinRequest,
    ) -> BoxFuture<'a, Result<Node>> {
        Box::pin(async move {
            folder.create_key()?;
            folder.write("ca.crt", &self.authority)?;
            let mut endpoints = self.token.endpoints.clone();
            // A machine that replaces a member may have one of these addresses, and must not ask itself.
            endpoints.retain(|endpoint| requested.address.iter().all(|own| *endpoint != own.endpoint()));
            let is_registered = false;
            let enrolled = self
                .send_join_request(
                    folder,
                    &requested,
                    endpoints,
                    checks_ports,
                    (base_request, is_registered),
                )
                .await?;
            folder.save_enrolled(enrolled, requested)
        })
    }

    /// Sends the token to the first of `endpoints` that answers, and returns the response without saving it.
    ///
    /// - `requested` has the name, and for a member the address, that the machine asks for.
    /// - `checks_ports` asks for a test of a future member's ports first.
    /// - `base_request` supplies the request's other fields, which describe what runs on the machine now.
    /// - `is_registered` says that the cluster knows the key already, so that the token only changes the machine's role
    ///   and rights.
    pub async fn send_join_request(
        &self,
        folder: &IdentityFolder,
        requested: &Node,
        mut endpoints: Vec<String>,
        checks_ports: bool,
        (base_request, is_registered): (&pb::JoinRequest, bool),
    ) -> Result<pb::Enrolled> {
        let call = |endpoint: String, dry_run| async move {
            let request = &pb::JoinRequest {
                token: self.token.expose(),
                proof: Some(sign_proof(folder, &self.token.id())?),
                name: requested.name.clone(),
                address: requested.address.clone().map(Into::into),
                ephemeral: requested.is_ephemeral,
                dry_run,
                ..base_request.clone()
            };
            let client = anonymous_client(folder, &endpoint)?;
            if is_registered {
                client.rejoin(request).await
            } else {
                client.enroll(request).await
            }
        };

        if checks_ports && let Some(address) = &requested.address {
            let dry_run = |endpoint, _| call(endpoint, /* dry_run */ true);
            endpoints = check_ports(folder, &endpoints, dry_run, address).await?;
        }
        try_each_member(&endpoints, |endpoint, _| call(endpoint, /* dry_run */ false)).await
    }
}

/// Removes the machine with the identity in `folder` from its cluster. `member_id` is 0 unless it runs a member.
pub async fn leave(folder: &IdentityFolder, member_id: u64) -> Result<pb::RemoveNodeResponse> {
    let request = &pb::LeaveRequest {
        proof: Some(sign_proof(folder, LEAVE_PROOF_PURPOSE)?),
        member_id,
    };
    let leave =
        |endpoint: String, _| async move { anonymous_client(folder, &endpoint)?.leave(request).await };
    try_each_member(&folder.node()?.endpoints_with_own_last(), leave).await
}

/// Binds the ports of a future member.
pub async fn bind_member_ports(address: &Address) -> Result<Vec<TcpListener>> {
    let bind = |socket: SocketAddr| async move {
        TcpListener::bind(socket)
            .await
            .map_err(|error| Error::from(EnrollError::CannotListen { socket, error }))
    };
    join_all(address.bind_addresses().map(bind))
        .await
        .into_iter()
        .collect()
}

/// Checks both ports in both directions with each member that runs, and returns those members.
///
/// `check` is a dry run of the join. During it, the member connects to this machine's ports, and expects to read this
/// machine's public key there.
async fn check_ports<F: Future<Output = Result<pb::Enrolled>>>(
    folder: &IdentityFolder,
    endpoints: &[String],
    check: impl Fn(String, IpAddr) -> F + Copy,
    own: &Address,
) -> Result<Vec<String>> {
    let key = &folder.key()?.public().0.to_vec();
    let answer = |listener: TcpListener| async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            // A failure is ignored here, because the member reports a missing answer.
            let _ = stream.write_all(key).await;
        }
    };
    let serve_key = join_all(bind_member_ports(own).await?.into_iter().map(answer));

    let check_members = async {
        let mut reached = Vec::new();
        let members = try_each_member(endpoints, check).await?.members;
        for member in members.into_iter().map(Address::from) {
            dial(&member.with_port(member.peer_port)).await?;
            try_each_member(&[member.endpoint()], check).await?;
            reached.push(member.endpoint());
        }
        Ok(reached)
    };
    tokio::select! {
        reached = check_members => reached,
        _ = serve_key => Err(internal("cannot accept the connections that check the ports")),
    }
}

/// Takes the CA from a token if an application host's `ca.crt` is damaged. Its server can then start, and [`renew`].
pub async fn repair_ca_file(folder: &IdentityFolder, token: &Token) -> Result<()> {
    let is_host = folder.node().is_ok_and(|node| node.kind == crate::Kind::Host);
    let is_readable = |pem: &String| cfgstore_tls::UnverifiedCertificate::parse(pem).is_some();
    if !is_host || folder.trusted_certificates().iter().any(is_readable) {
        return Ok(());
    }

    let authority = discover(token).await?.authority;
    let data_dir = folder.0.parent().unwrap_or(&folder.0);
    as_owner_of(data_dir, || folder.write("ca.crt", &authority))?;
    Ok(())
}

/// Replaces a damaged certificate, without which an agent cannot start. The key proves who asks.
pub async fn repair_certificate(folder: &IdentityFolder) -> Result<()> {
    if cfgstore_tls::UnverifiedCertificate::parse(&folder.certificate()).is_none() {
        renew(folder).await?;
    }
    Ok(())
}

/// Refreshes the identity in `folder`: its list of members, its CAs, and its certificate if that is due.
///
/// Fails with [`ErrorKind::NotFound`] if the cluster does not know the key, and with [`ErrorKind::Denied`] if the
/// machine must not join again automatically, as after its removal.
pub fn renew(folder: &IdentityFolder) -> BoxFuture<'_, Result<Node>> {
    Box::pin(async move {
        let node = folder.node()?;
        folder.save_enrolled(check_registration(folder, &node.endpoints()).await?, node)
    })
}

/// Asks the cluster whether it knows the key in `folder`. This sends the request of [`renew`], but saves nothing.
pub async fn check_registration(folder: &IdentityFolder, endpoints: &[String]) -> Result<pb::Enrolled> {
    // A cluster whose id is sent treats an unknown key as removed (`Denied`). An ephemeral machine, such as a
    // container, may simply have been forgotten. So it sends 0, and gets `NotFound`.
    let permanent = folder.node().ok().filter(|node| !node.is_ephemeral);
    let cluster_id = permanent.map_or(0, |node| node.cluster_id);
    let last_write = 0;
    check_registration_as_of(folder, endpoints, cluster_id, last_write).await
}

/// Returns the id of a cluster that has a majority and knows the key, without waiting for one that has none.
pub async fn find_working_cluster_id(folder: &IdentityFolder, endpoints: &[String]) -> Option<u64> {
    let asked = endpoints
        .chunks(1)
        .map(|one| tokio::time::timeout(PROBE_TIMEOUT, check_registration(folder, one)));
    let answers = join_all(asked).await;
    answers.into_iter().find_map(|answer| match answer {
        Ok(Ok(enrolled)) => Some(enrolled.cluster_id),
        _ => None,
    })
}

/// Like [`check_registration`], but the caller chooses when an unknown key is [`ErrorKind::Denied`] instead of
/// `NotFound`.
///
/// An unknown key is `Denied` in two cases. Either the store has the id `cluster_id`, and so once knew the key and has
/// removed it. Or the store was restored after `last_write`, the time of this member's last write to its log. A value
/// of 0 turns that case off.
pub async fn check_registration_as_of(
    folder: &IdentityFolder,
    endpoints: &[String],
    cluster_id: u64,
    last_write: u64,
) -> Result<pb::Enrolled> {
    let request = &pb::RenewRequest {
        cluster_id,
        last_write,
        proof: Some(sign_proof(folder, "")?),
        certificate: folder.certificate(),
    };
    try_each_member(endpoints, |endpoint, _| async move {
        anonymous_client(folder, &endpoint)?
            .renew_certificate(request)
            .await
    })
    .await
}
