//! A change set and its notifications, with the leader killed during each step.

use std::collections::BTreeMap;

use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::etcdserverpb::auth_client::AuthClient;
use cfgstore_proto::etcdserverpb::kv_client::KvClient;
use cfgstore_proto::etcdserverpb::{AuthenticateRequest, PutRequest, RangeRequest};
use cfgstore_tests::{Cluster, HttpSink, Kind, wait_for};
use pb::change_sets_client::ChangeSetsClient as ChangeSets;
use pb::notifications_client::NotificationsClient;
use pb::protection_client::ProtectionClient;
use serde_json::{Value, json};
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use crate::cluster_configuration::users::{call, decided};

/// Repeats a call until the cluster decides it.
fn send<M: Clone, T>(
    url: &str,
    user: &str,
    message: &M,
    method: impl AsyncFn(Channel, Request<M>) -> Result<Response<T>, Status>,
) -> Result<T, Code> {
    wait_for("a decision", || {
        decided(call(url, async |channel| {
            let login = AuthenticateRequest {
                name: user.into(),
                password: "pw".into(),
            };
            let token = AuthClient::new(channel.clone())
                .authenticate(login)
                .await?
                .into_inner()
                .token;
            let mut request = Request::new(message.clone());
            request.metadata_mut().insert("token", token.parse().unwrap());
            method(channel, request).await.map(Response::into_inner)
        }))
    })
}

/// Kills the leader as soon as a step is on its way to a follower.
fn under_fire<M: Clone + Sync>(
    cluster: &mut Cluster,
    user: &str,
    message: M,
    method: impl AsyncFn(Channel, Request<M>) -> Result<Response<pb::ChangeSetResponse>, Status> + Sync,
) -> pb::ChangeSet {
    let leader = wait_for("a leader", || {
        (0..3).find(|index| cluster.metric(*index, "etcd_server_is_leader") == 1.0)
    });
    let url = cluster.endpoints().remove((leader + 1) % 3);
    let (sending, sent) = std::sync::mpsc::channel();
    let message = &message;
    let method = &method;
    let response = std::thread::scope(|scope| {
        let step = scope.spawn(move || {
            send(&url, user, message, async |channel, request| {
                sending.send(()).unwrap();
                method(channel, request).await
            })
        });
        sent.recv().unwrap();
        cluster.kill(leader);
        step.join().unwrap()
    });
    cluster.start_member(leader);
    let put = PutRequest {
        key: "shop/a".into(),
        ..PutRequest::default()
    };
    let refused = send(
        cluster.member(leader).client_url(),
        "root",
        &put,
        async |to, put| KvClient::new(to).put(put).await,
    );
    assert_eq!(refused, Err(Code::FailedPrecondition));
    response.unwrap().change_set.unwrap()
}

/// Returns the messages up to that of `revision`, without those that a new leader has repeated.
fn messages_through(sink: &HttpSink, revision: i64) -> Vec<Value> {
    let mut messages = BTreeMap::new();
    while !messages.contains_key(&revision) {
        let message: Value = serde_json::from_slice(&sink.next().body).unwrap();
        messages.insert(message["revision"].as_i64().unwrap(), message);
    }
    messages.into_values().collect()
}

#[test]
fn each_step_happens_once_and_is_notified() {
    let mut cluster = Cluster::with_flags(3, Kind::Cfgstored, &["--bcrypt-cost=4"]);
    for line in [
        "user add root:pw",
        "user add lead:pw",
        "role add leads",
        "role grant-permission leads read shop/ --prefix",
        "user grant-role lead leads",
        "auth enable",
    ] {
        cluster.etcdctl(&line.split(' ').collect::<Vec<_>>());
    }
    let url = &cluster.endpoints()[0];
    let [steps, plain] = [("steps", vec![2, 3, 5]), ("plain", vec![])].map(|(name, kinds)| {
        let sink = HttpSink::start();
        let webhook = pb::Webhook {
            url: sink.url("/"),
            secret: String::new(),
        };
        let target = Some(pb::notification::Target::Webhook(webhook));
        let notification = Some(pb::Notification {
            name: name.into(),
            key: "\0".into(),
            range_end: "\0".into(),
            kinds,
            target,
            values: true,
        });
        send(
            url,
            "root",
            &pb::SetNotificationRequest { notification },
            async |to, set| NotificationsClient::new(to).set(set).await,
        )
        .unwrap();
        sink
    });
    let rule = Some(pb::ProtectionRule {
        require_release: false,
        compare_responses: false,
        prefix: "shop/".into(),
        approvals: 1,
        role: "leads".into(),
        ..Default::default()
    });
    send(
        url,
        "root",
        &pb::SetProtectionRequest { rule },
        async |to, set| ProtectionClient::new(to).set(set).await,
    )
    .unwrap();

    let proposal = |value: &'static str| pb::ProposeChangeSetRequest {
        description: "move".into(),
        apply: Some(pb::ApplyRequest {
            entries: ["shop/a", "shop/b"]
                .map(|key| pb::Entry {
                    key: key.into(),
                    value: value.into(),
                })
                .into(),
            ..Default::default()
        }),
        ..Default::default()
    };
    let propose = async |to, request| ChangeSets::new(to).propose(request).await;
    let publish = async |to, request| ChangeSets::new(to).publish(request).await;
    let publication = |id, reason: &str| pb::PublishChangeSetRequest {
        id,
        emergency_reason: reason.into(),
        fence: Vec::new(),
    };
    let id = under_fire(&mut cluster, "root", proposal("1"), propose).id;
    let verdict = pb::review_change_set_request::Verdict::Approve.into();
    let review = pb::ReviewChangeSetRequest {
        id,
        verdict,
        comment: "checked".into(),
        ..Default::default()
    };
    under_fire(&mut cluster, "lead", review, async |to, review| {
        ChangeSets::new(to).review(review).await
    });
    let published = under_fire(&mut cluster, "root", publication(id, ""), publish);
    assert_eq!(published.steps.len(), 3);
    let urgent = send(url, "root", &proposal("2"), propose)
        .unwrap()
        .change_set
        .unwrap()
        .id;
    let last = under_fire(&mut cluster, "root", publication(urgent, "outage"), publish).revision;

    let range = RangeRequest {
        key: "shop/".into(),
        range_end: "shop0".into(),
        ..RangeRequest::default()
    };
    for url in cluster.endpoints() {
        let found = send(&url, "lead", &range, async |to, range| {
            KvClient::new(to).range(range).await
        })
        .unwrap();
        let versions: Vec<_> = found
            .kvs
            .iter()
            .map(|kv| (kv.create_revision, kv.mod_revision, kv.version))
            .collect();
        assert_eq!(versions, [(published.revision, last, 2); 2]);
    }
    let summary = |message: &Value| {
        json!([
            message["event"]["kind"],
            message["event"]["comment"],
            message["changes"].as_array().unwrap().len()
        ])
    };
    let mut of_steps = messages_through(&steps, last);
    // A proposal whose response was lost has been proposed again under a new id.
    of_steps.retain(|message| message["event"]["change_set"] == id);
    assert_eq!(
        Value::from_iter(of_steps.iter().map(summary)),
        json!([
            ["proposed", "", 0],
            ["approved", "checked", 0],
            ["published", "", 0]
        ])
    );
    assert_eq!(
        Value::from_iter(messages_through(&plain, last).iter().map(summary)),
        json!([["protection", "", 0], [null, null, 2], ["emergency", "outage", 2]])
    );
}
