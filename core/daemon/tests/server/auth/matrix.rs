//! Calls every RPC and every JSON path with every kind of caller, on a member and through an agent, over gRPC and in
//! frames.

use std::collections::hash_map::{Entry, HashMap};
use std::path::Path;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use cfgstore_proto::{frames, rpc};
use cfgstore_server::TokenKind;
use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Bytes, Frame};
use ring::hmac;
use serde_json::Value;
use tonic::body::Body;
use tonic::{Code, Status};

use super::session::*;
use crate::common::{TestServer, connect_socket, soon};
use crate::http_client::HttpClient;

/// The refusals for no token, an invalid token, user `b` and user `a`. `None` means that the call is admitted.
type Refusals = [Option<&'static str>; 4];

const OPEN: Refusals = [None; 4];
const ANONYMOUS: Refusals = [None, Some(BAD_TOKEN), None, None];
const ANY_USER: Refusals = [Some(NO_USER), Some(BAD_TOKEN), None, None];
const OWNER: Refusals = [Some(NO_USER), Some(BAD_TOKEN), Some(DENIED), None];
const ROOT: Refusals = [Some(NO_USER), Some(BAD_TOKEN), Some(DENIED), Some(DENIED)];
const LOCK_OWNER: Refusals = [
    Some("Unknown: etcdserver: user name is empty"),
    Some("Unknown: etcdserver: invalid auth token"),
    Some("Unknown: etcdserver: permission denied"),
    None,
];

/// User `a` proposes the change sets 1 and 3.
const fn change_set(hidden: &'static str, author: Option<&'static str>) -> Refusals {
    [Some(NO_USER), Some(BAD_TOKEN), Some(hidden), author]
}

const HIDDEN_1: &str = "NotFound: cfgstore: there is no change set 1 whose keys you may read";
const HIDDEN_3: &str = "NotFound: cfgstore: there is no change set 3 whose keys you may read";
const OWN_CHANGE_SET: &str = "PermissionDenied: cfgstore: the author of a change set cannot review it; ask another user, or discard it";
const NOT_RUNNING: &str = "FailedPrecondition: cfgstore: change set 1 is not a running temporary change, so it cannot be amended; propose the values, and schedule them with an end";
const PUBLISHED: &str =
    "FailedPrecondition: cfgstore: change set 1 was published; for a further change, propose a new one";
const UNPROTECTED: &str = "FailedPrecondition: cfgstore: the key is not protected, so it has no kill switch; turn the flag off with an ordinary write";
const NO_RELEASE: &str = "FailedPrecondition: cfgstore: change set 1 has no release; start one first";
const NO_TREE: &str = "FailedPrecondition: cfgstore: the ZooKeeper tree is not enabled; start a member with \
                       --listen-zookeeper-urls";
const NOT_LOCAL: &str = "FailedPrecondition: cfgstore: services belong to a host, so this call needs the unix socket of \
                         that host's cfgstored; run an agent there";
const NO_TOKENS: &str = "FailedPrecondition: this store has no join tokens; `cfgctl cluster create` turns a single host \
                         into a cluster that has them";
const NO_REVEAL: &str = "PermissionDenied: cfgstore: reading a secret needs the permission to reveal the secrets of shop; \
                         an administrator gives it with `cfgctl env grant shop --reveal USER`; without \
                         authentication, use a member's socket";
const WRONG_KEY: &str = "InvalidArgument: cfgstore: this is not the recovery key of this store, and nothing was changed; \
                         use the file that `cfgctl env recovery-key` wrote for it";
const NO_NEW_KEY: &str = "FailedPrecondition: cfgstore: the file exists, and is not the present recovery key with one \
                          new key; nothing was changed; name a new file";
const NO_MEMBER: &str = "NotFound: etcdserver: member not found";

/// The method, its request, its refusals, and its result if it is admitted. Lease 1 has the key `a/e/1`.
#[rustfmt::skip]
const ROWS: &[(&str, &str, Refusals, &str)] = &[
    ("KV/Range", "'key':<a/k>", OWNER, OK),
    ("KV/RangeStream", "'key':<a/k>", OWNER, OK),
    ("KV/Put", "'key':<a/k>", OWNER, OK),
    ("KV/DeleteRange", "'key':<a/k>", OWNER, OK),
    ("KV/Txn", "'compare':[{'key':<a/k>}]", OWNER, OK),
    ("KV/Compact", "'revision':99999", ROOT, "OutOfRange: etcdserver: mvcc: required revision is a future revision"),
    ("Watch/Watch", "'create_request':{'key':<a/k>}", OWNER, OK),
    ("Lease/LeaseGrant", "'TTL':600", ANY_USER, OK),
    ("Lease/LeaseRevoke", "'ID':1", OWNER, OK),
    ("Lease/LeaseKeepAlive", "'ID':1", OWNER, OK),
    ("Lease/LeaseTimeToLive", "'ID':1,'keys':true", OWNER, OK),
    ("Lease/LeaseLeases", "", OWNER, OK),
    ("Cluster/MemberAdd", "", ROOT, "InvalidArgument: etcdserver: given member URLs are invalid"),
    ("Cluster/MemberRemove", "'ID':1", ROOT, NO_MEMBER),
    ("Cluster/MemberUpdate", "'ID':1,'peerURLs':['http://a:1']", ROOT, NO_MEMBER),
    ("Cluster/MemberList", "", ANY_USER, OK),
    ("Cluster/MemberPromote", "'ID':1", ROOT, NO_MEMBER),
    ("Maintenance/Alarm", "", ANY_USER, OK),
    ("Maintenance/Alarm", "'action':'DEACTIVATE'", ROOT, OK),
    ("Maintenance/Status", "", ANY_USER, OK),
    ("Maintenance/Defragment", "", ROOT, OK),
    ("Maintenance/Hash", "", ROOT, OK),
    ("Maintenance/HashKV", "", ROOT, OK),
    ("Maintenance/Snapshot", "", ROOT, OK),
    ("Maintenance/MoveLeader", "'targetID':1", ROOT, "FailedPrecondition: etcdserver: bad leader transferee"),
    ("Maintenance/Downgrade", "'action':'CANCEL'", ROOT, OK),
    ("Auth/AuthEnable", "", ROOT, OK),
    ("Auth/AuthStatus", "", ANONYMOUS, OK),
    ("Auth/Authenticate", "'name':'a','password':'secret-a'", OPEN, OK),
    ("Auth/UserAdd", "'name':'a'", ROOT, "FailedPrecondition: etcdserver: user name already exists"),
    ("Auth/UserGet", "'name':'a'", OWNER, OK),
    ("Auth/UserList", "", ROOT, OK),
    ("Auth/UserDelete", "'name':'x'", ROOT, NO_SUCH_USER),
    ("Auth/UserChangePassword", "'name':'a','password':'secret-a'", ROOT, OK),
    ("Auth/UserGrantRole", "'user':'a','role':'a'", ROOT, OK),
    ("Auth/UserRevokeRole", "'name':'a','role':'b'", ROOT, "FailedPrecondition: etcdserver: role is not granted to the user"),
    ("Auth/RoleAdd", "'name':'a'", ROOT, "FailedPrecondition: etcdserver: role name already exists"),
    ("Auth/RoleGet", "'role':'a'", OWNER, OK),
    ("Auth/RoleList", "", ROOT, OK),
    ("Auth/RoleDelete", "'role':'x'", ROOT, NO_SUCH_ROLE),
    ("Auth/RoleGrantPermission", "'name':'a','perm':{'key':<x>}", ROOT, OK),
    ("Auth/RoleRevokePermission", "'role':'a','key':<y>", ROOT, "FailedPrecondition: etcdserver: permission is not granted to the role"),
    ("Election/Campaign", "'name':<a/e>,'lease':1", LOCK_OWNER, OK),
    ("Election/Proclaim", "'leader':{'key':<a/e/1>,'lease':1}", LOCK_OWNER, "Unknown: election: not leader"),
    ("Election/Leader", "'name':<a/e>", LOCK_OWNER, OK),
    ("Election/Observe", "'name':<a/e>", LOCK_OWNER, OK),
    ("Election/Resign", "'leader':{'key':<a/e/1>}", LOCK_OWNER, OK),
    ("Lock/Lock", "'name':<a/l>,'lease':1", LOCK_OWNER, OK),
    ("Lock/Unlock", "'key':<a/l/1>", LOCK_OWNER, OK),
    ("Health/Check", "", OPEN, OK),
    ("Health/List", "", OPEN, OK),
    ("Health/Watch", "", OPEN, OK),
    ("Access/Watch", "", ANY_USER, OK),
    ("Access/Identity", "", ANY_USER, OK),
    ("Access/ChangePassword", "", ANY_USER, "InvalidArgument: cfgstore: the current password is wrong"),
    ("Agent/Status", "", OPEN, OK),
    ("Agent/Hold", "'acquire':{'name':<a/h>}", OWNER, OK),
    ("Locks/Take", "'name':<a/t>,'lease':1", OWNER, OK),
    ("Names/Write", "'layers':[<a/>],'writes':[{'kind':'DELETE','name':<none>}]", OWNER, OK),
    ("ExpiringKeys/Check", "'success':[{'request_put':{'key':<a/k>}}]", OWNER, OK),
    ("ExpiringKeys/Write", "'txn':{'success':[{'request_delete_range':{'key':<a/none>}}]},'ttl_secs':[0]", OWNER, OK),
    ("ExpiringKeys/Increment", "'key':<a/none>", OWNER, OK),
    ("ChangeSets/Propose", "'description':'d','apply':{'entries':[{'key':<a/c>}]}", OWNER, OK),
    ("ChangeSets/Get", "'id':1", change_set(HIDDEN_1, None), OK),
    ("Environments/Examine", "'change_set':1", change_set(HIDDEN_1, None), OK),
    ("ChangeSets/List", "", ANY_USER, OK),
    ("ChangeSets/Review", "'id':1,'verdict':'APPROVE'", change_set(HIDDEN_1, Some(OWN_CHANGE_SET)), OK),
    ("ChangeSets/Publish", "'id':1", change_set(HIDDEN_1, None), OK),
    ("Releases/Start", "'id':1", change_set(HIDDEN_1, None), PUBLISHED),
    ("Releases/Status", "'id':1", change_set(HIDDEN_1, None), NO_RELEASE),
    ("Releases/Advance", "'id':1", change_set(HIDDEN_1, None), PUBLISHED),
    ("Releases/Pause", "'id':1", change_set(HIDDEN_1, None), PUBLISHED),
    ("Releases/Withdraw", "'id':1", change_set(HIDDEN_1, None), PUBLISHED),
    ("ChangeSets/Schedule", "'id':1", change_set(HIDDEN_1, None), PUBLISHED),
    ("ChangeSets/Unschedule", "'id':1", change_set(HIDDEN_1, None), PUBLISHED),
    ("ChangeSets/SetPeriod", "'id':1", change_set(HIDDEN_1, None), PUBLISHED),
    ("ChangeSets/Revert", "'id':1,'dry_run':true", change_set(HIDDEN_1, None), OK),
    ("ChangeSets/Amend", "'id':1", change_set(HIDDEN_1, None), NOT_RUNNING),
    ("ChangeSets/KillFlag", "'key':<a/k>", OWNER, UNPROTECTED),
    ("ChangeSets/Timelines", "'writes':[{'key':<a/c>}]", ANY_USER, OK),
    ("ChangeSets/Discard", "'id':3", change_set(HIDDEN_3, None), OK),
    ("ChangeSets/Erase", "'id':3", ROOT, OK),
    ("Enrollment/Discover", "", OPEN, NO_TOKENS),
    ("Enrollment/Join", "", OPEN, NO_TOKENS),
    ("Enrollment/Rejoin", "", OPEN, NO_TOKENS),
    ("Enrollment/Leave", "", OPEN, NO_TOKENS),
    ("Enrollment/Renew", "", OPEN, NO_TOKENS),
    ("Enrollment/AuthorityKey", "", ANY_USER, "PermissionDenied: only members get the key of the CA"),
    ("Enrollment/MasterKeys", "", ANY_USER, "PermissionDenied: only members get the master key"),
    ("Enrollment/OwnToken", "", ANY_USER, NO_TOKENS),
    ("Nodes/Remove", "'name':'web'", ROOT, NO_TOKENS),
    ("Nodes/RotateCa", "", ROOT, NO_TOKENS),
    ("Tokens/Create", "", ROOT, NO_TOKENS),
    ("Tokens/List", "", ROOT, NO_TOKENS),
    ("Tokens/Extend", "", ROOT, NO_TOKENS),
    ("Tokens/Revoke", "", ROOT, NO_TOKENS),
    ("Environments/Declare", "'environment':'shop'", ROOT, OK),
    ("Environments/List", "", ANY_USER, OK),
    ("Environments/Write", "'environment':'shop','variables':[{'name':'A','template':'1'}]", ROOT, OK),
    ("Environments/Reveal", "'environment':'shop'", [Some(NO_USER), Some(BAD_TOKEN), Some(NO_REVEAL), Some(NO_REVEAL)], OK),
    ("Secrets/Grant", "'environment':'shop'", ROOT, OK),
    ("Secrets/Rotate", "'environment':'shop'", ROOT, OK),
    ("Secrets/GetRecoveryKey", "", ROOT, OK),
    ("Secrets/ProposeMasterKey", "", ROOT, OK),
    ("Secrets/RotateMasterKey", "", ROOT, NO_NEW_KEY),
    ("Readers/List", "'environment':'shop'", ROOT, OK),
    ("Readers/Reveals", "", ROOT, OK),
    ("Readers/EnableSites", "", ANY_USER, OK),
    ("Secrets/Unlock", "", ROOT, WRONG_KEY),
    ("Environments/Delete", "'environment':'shop'", ROOT, OK),
    ("History/Changes", "'key':<a/k>", OWNER, OK),
    ("History/At", "'key':<a/k>,'revision':1", OWNER, OK),
    ("History/Apply", "'entries':[{'key':<a/k>}]", OWNER, OK),
    ("History/Rollback", "'key':<a/k>,'revision':1", OWNER, OK),
    ("History/Redact", "'key':<a/k>,'dry_run':true", ROOT, OK),
    ("History/SetRetention", "'retention':{'prefix':<a/>,'count':9}", ROOT, OK),
    ("History/ListRetention", "", ANY_USER, OK),
    ("Hosts/Report", "'name':'web'", ANY_USER, OK),
    ("Hosts/List", "", ROOT, OK),
    ("Hosts/Check", "'key':<a/k>", OWNER, OK),
    ("Hosts/Environment", "'environment':'none'", ROOT, "NotFound: cfgstore: the environment none does not exist; see `cfgctl env list`"),
    ("Hosts/Forget", "'environment':'none'", ROOT, "NotFound: cfgstore: the environment none does not exist; see `cfgctl env list`"),
    ("Invitations/Create", "", ROOT, "InvalidArgument: cfgstore: the role is viewer, editor or approver"),
    ("Invitations/List", "", ROOT, OK),
    ("Invitations/Revoke", "", ROOT, "NotFound: cfgstore: no invitation is for this user; see `cfgctl invite list`"),
    ("Invitations/Accept", "", OPEN, "PermissionDenied: cfgstore: this invitation is unknown; copy the whole link, or ask an administrator for a new one"),
    ("Keys/List", "", ANY_USER, OK),
    ("Keys/Search", "'text':'k'", ANY_USER, OK),
    ("Keys/Describe", "'descriptions':[{'key':<a/k>,'text':'t'}]", OWNER, OK),
    ("Keys/Descriptions", "", ANY_USER, OK),
    ("Keys/AppliedFiles", "", ANY_USER, OK),
    ("Nodes/OwnStatus", "", ANY_USER, OK),
    ("Nodes/Status", "", ROOT, OK),
    ("Notifications/Set", "'notification':{'name':'n','key':<a/n>,'webhook':{'url':'http://127.0.0.1:1/'}}", ROOT, OK),
    ("Notifications/List", "", ROOT, OK),
    ("Notifications/DeadLetters", "", ROOT, OK),
    ("Notifications/RetryDeadLetters", "'name':'n'", ROOT, OK),
    ("Notifications/Remove", "'name':'n'", ROOT, OK),
    ("Protection/Set", "'rule':{'prefix':<a/p/>}", ROOT, OK),
    ("Protection/List", "", ANY_USER, OK),
    ("Protection/Remove", "'prefix':<a/p/>", ROOT, OK),
    ("Schemas/Bind", "'schema':{'pattern':'a/s','schema':<{}>}", ROOT, OK),
    ("Schemas/List", "", ANY_USER, OK),
    ("Schemas/Check", "'key':<a/s>", OWNER, OK),
    ("Schemas/Unbind", "'pattern':'a/s'", ROOT, OK),
    ("Services/Register", "", ANY_USER, NOT_LOCAL),
    ("Services/Deregister", "", ANY_USER, NOT_LOCAL),
    ("Services/Heartbeat", "", ANY_USER, NOT_LOCAL),
    ("Services/Maintain", "", ANY_USER, NOT_LOCAL),
    ("Services/Local", "", ANY_USER, NOT_LOCAL),
    ("Services/Find", "", ANY_USER, NOT_LOCAL),
    ("ZooKeeper/Import", "", ROOT, NO_TREE),
    ("ZooKeeper/List", "'path':'/'", ROOT, NO_TREE),
    ("Auth/AuthDisable", "", ROOT, OK),
];

fn is_named(path: &str, name: &str) -> bool {
    path.rsplit('.').next() == Some(name)
}

/// A row covers all JSON paths of its RPC, and the gateway has no other paths.
#[test]
fn every_rpc_has_a_row() {
    for (path, _) in METHODS.iter() {
        assert!(ROWS.iter().any(|row| is_named(path, row.0)), "{path} needs a row");
    }
}

#[tokio::test]
async fn with_simple_tokens() {
    let (server, anonymous) = start(|_| {}).await;
    let ended = anonymous.token("root").await;
    let change = "'name':'root','password':'secret-root'";
    anonymous
        .with("token", &ended)
        .ok("Auth/UserChangePassword", change)
        .await;
    run(&server, None, None, &anonymous, "sHJkwmOqpLXbTcGa.7", &ended).await;
}

#[tokio::test]
async fn through_an_agent() {
    let (server, anonymous) = start(|_| {}).await;
    let host = start_agent(&server, "b", &[]).await;
    let socket = Some(host.agent().socket());
    run(
        &server,
        socket,
        None,
        &anonymous,
        "sHJkwmOqpLXbTcGa.7",
        "not a token",
    )
    .await;
}

#[tokio::test]
async fn in_frames() {
    let (server, anonymous) = start(|_| {}).await;
    let socket = Some(server.server.socket());
    run(
        &server,
        None,
        socket,
        &anonymous,
        "sHJkwmOqpLXbTcGa.7",
        "not a token",
    )
    .await;
}

#[tokio::test]
async fn in_frames_through_an_agent() {
    let (server, anonymous) = start(|_| {}).await;
    let host = start_agent(&server, "b", &[]).await;
    let socket = Some(host.agent().socket());
    run(
        &server,
        socket,
        socket,
        &anonymous,
        "sHJkwmOqpLXbTcGa.7",
        "not a token",
    )
    .await;
}

#[tokio::test]
async fn with_json_web_tokens() {
    let key = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&key, "key").unwrap();
    let tokens = TokenKind::parse(&format!(
        "jwt,sign-method=HS256,priv-key={}",
        key.path().display()
    ));
    let (server, anonymous) = start(|config| config.auth.tokens = tokens.unwrap()).await;
    let (forged, expired) = (
        root_jwt("other", "'revision':999"),
        root_jwt("key", "'revision':999,'exp':1"),
    );
    run(&server, None, None, &anonymous, &forged, &expired).await;

    // Root got its password at revision 2. As in etcd, an outdated token still permits administration.
    for (revision, read, list) in [
        (999, OK, OK),
        (2, OLD_REVISION, OK),
        (1, OLD_REVISION, OLD_REVISION),
        (0, NO_USER, NO_USER),
    ] {
        let root = anonymous.with("token", &root_jwt("key", &format!("'revision':{revision}")));
        root.expect("KV/Range", "'key':<k>", read).await;
        root.expect("Watch/Watch", "'create_request':{'key':<k>}", read)
            .await;
        root.expect("Auth/UserList", "", list).await;
    }
}

fn root_jwt(key: &str, claims: &str) -> String {
    let parts = ["'alg':'HS256'", &format!("'username':'root',{claims}")];
    let message = parts.map(|part| BASE64.encode(json(part))).join(".");
    let tag = hmac::sign(
        &hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes()),
        message.as_bytes(),
    );
    format!("{message}.{}", BASE64.encode(tag))
}

/// Makes the calls at `server`, or at the socket of an `agent` whose user is `b`. Frames at the socket
/// `frames_at` replace gRPC for all calls that they can carry.
async fn run(
    server: &TestServer,
    agent: Option<&Path>,
    frames_at: Option<&Path>,
    anonymous: &Session,
    bad: &str,
    expired: &str,
) {
    let grpc = match agent {
        Some(socket) => Session::new(connect_socket(socket).await),
        None => anonymous.clone(),
    };
    grant_lease(anonymous).await;
    let mut wrong = Vec::new();
    // A login computes a password hash, so its token is used for as long as it is valid.
    let mut tokens = HashMap::new();
    for &(name, request, [no_token, invalid, b, a], admitted) in ROWS {
        // A host's socket serves these itself. tests/features/discovery/test_registry.py checks their permissions there.
        if agent.or(frames_at).is_some() && (admitted == NOT_LOCAL || name.starts_with("Enrollment/")) {
            continue;
        }
        let rpc = rpc::RPCS.iter().find(|rpc| is_named(rpc.path, name)).expect(name);
        let frames_at = frames_at.filter(|_| frames::can_carry(rpc));
        let grpc = frames_at.map_or_else(|| grpc.clone(), |socket| grpc.in_frames(socket));
        for json_path in rpc.json_paths().iter().map(Some).chain([None]) {
            for (caller, refusal) in [
                ("none", if agent.is_some() { b } else { no_token }),
                ("bad", invalid),
                ("expired", invalid),
                ("b", b),
                ("a", a),
                ("root", None),
            ] {
                // At a member's socket, this process is the owner, who needs no token.
                if caller == "none" && agent.is_none() && frames_at.is_some() && json_path.is_none() {
                    continue;
                }
                let token = match caller {
                    "none" => None,
                    "bad" => Some(bad.to_owned()),
                    "expired" => Some(expired.to_owned()),
                    user => Some(match tokens.entry(user) {
                        Entry::Occupied(known) => String::clone(known.get()),
                        Entry::Vacant(unknown) => unknown.insert(anonymous.token(user).await).clone(),
                    }),
                };
                let result = outcome(match (json_path, token) {
                    (Some(path), token) => {
                        let client = match agent {
                            Some(socket) => HttpClient::connect_socket(socket).await,
                            None => HttpClient::connect(server).await,
                        };
                        post(client, path, request, token).await
                    }
                    (None, Some(token)) => grpc.with("token", &token).call(name, request).await,
                    (None, None) => grpc.call(name, request).await,
                });
                if name.starts_with("Auth/") && caller == "root" {
                    tokens.clear();
                }
                match (name, result.as_str()) {
                    // The store has an environment, so its port would refuse this.
                    ("Auth/AuthDisable", OK) => {
                        let owner = Session::new(server.connect_socket().await);
                        owner.ok("Auth/AuthEnable", "").await;
                    }
                    ("Lease/LeaseRevoke", OK) => grant_lease(anonymous).await,
                    ("Notifications/Remove", OK) => repeat(anonymous, "Notifications/Set").await,
                    ("Protection/Remove", OK) => repeat(anonymous, "Protection/Set").await,
                    ("Environments/Delete", OK) => repeat(anonymous, "Environments/Declare").await,
                    ("Schemas/Unbind", OK) => repeat(anonymous, "Schemas/Bind").await,
                    _ => {}
                }
                let expected = refusal.unwrap_or(admitted);
                // An agent takes a lock itself, and adds advice to the refusal of the members.
                let is_reworded = agent.is_some()
                    && name == "Agent/Hold"
                    && expected
                        .split_once(": ")
                        .is_some_and(|(code, text)| result.starts_with(code) && result.contains(text));
                if result != expected && !is_reworded {
                    wrong.push(format!("{name} at {json_path:?} as {caller}: {result}"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// Makes the call of an earlier row again, as root.
async fn repeat(anonymous: &Session, name: &str) {
    let row = ROWS.iter().find(|row| row.0 == name).unwrap();
    anonymous.log_in("root").await.ok(name, row.1).await;
}

async fn grant_lease(anonymous: &Session) {
    let a = anonymous.log_in("a").await;
    a.ok("Lease/LeaseGrant", "'ID':1,'TTL':3600").await;
    a.ok("KV/Put", "'key':<a/e/1>,'lease':1").await;
}

/// Returns the first message or the error of a call through the gateway, and checks its HTTP status.
async fn post(
    mut client: HttpClient,
    path: &str,
    fields: &str,
    token: Option<String>,
) -> Result<Value, Status> {
    let mut request = hyper::Request::post(path);
    if let Some(token) = token {
        request = request.header("authorization", format!("Bearer {token}"));
    }
    // The end of this request would end the wait for the lock.
    let rest = stream::pending().take((path == "/v3/agent/hold").into());
    let body = stream::iter([Ok::<_, Status>(Frame::data(Bytes::from(json(fields))))]).chain(rest);
    let mut response = client.send_body(request, Body::new(StreamBody::new(body))).await;
    let mut bytes = Vec::new();
    let first: Value = loop {
        let frame = soon(response.frame()).await.unwrap().unwrap();
        bytes.extend(frame.into_data().unwrap());
        if let Some(Ok(first)) = serde_json::Deserializer::from_slice(&bytes).into_iter().next() {
            break first;
        }
    };
    if response.status() == 200 {
        return Ok(first.get("result").unwrap_or(&first).clone());
    }
    let error = first
        .get("error")
        .filter(|error| error.is_object())
        .unwrap_or(&first);
    let code = Code::from(error["code"].as_i64().unwrap() as i32);
    let http_status = match code {
        Code::Unauthenticated => 401,
        Code::PermissionDenied => 403,
        Code::NotFound => 404,
        Code::Unknown => 500,
        _ => 400,
    };
    assert_eq!(response.status(), http_status, "{path}: {first}");
    Err(Status::new(code, error["message"].as_str().unwrap()))
}
