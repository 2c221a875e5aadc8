//! The work queue.

use std::sync::{Arc, Mutex};

use cfgstore_client::seal::{Keyring, LiveKeyring, Pattern, is_envelope};
use cfgstore_client::{Job, Options, PutOptions};

use super::*;

fn put_jobs(client: &Client, count: usize) -> Vec<String> {
    (0..count)
        .map(|n| {
            client
                .run(async |client| client.put_job(b"q", format!("job {n}").into()).await)
                .unwrap()
        })
        .collect()
}

fn take(client: &Client) -> (Lock, Job) {
    client.take_job(b"q", NOW).unwrap().expect("a job is available")
}

#[test]
fn an_abandoned_job_is_handed_on_and_its_old_worker_is_fenced() {
    let (_etcd, client) = start();
    let before = client.store_revision().unwrap().revision;
    assert!(client.take_job(b"q", NOW).unwrap().is_none());
    assert_eq!(client.store_revision().unwrap().revision, before);

    let workers = [(); 2].map(|()| queued(&client, |client| client.take_job(b"q", WAIT)));
    let ids = put_jobs(&client, 3);
    let [(_held, first), (mut lost, stale)] = workers.map(|worker| worker.join().unwrap().unwrap());
    assert_eq!([first.id(), stale.id()], ids[..2]);
    lost.release().unwrap();
    let (lock, again) = take(&client);
    assert_eq!(
        (again.id(), again.attempts(), stale.attempts()),
        (stale.id(), 2, 1)
    );
    assert_eq!(again.payload().unwrap(), "job 1");
    assert!(lock.token() > lost.token());
    assert_eq!(
        kind(client.run(async |client| client.complete_job(&stale).await)),
        Some(ErrorKind::LockLost)
    );
    assert_eq!(guarded_write(&client, &lost), Some(ErrorKind::LockLost));
    assert_eq!(guarded_write(&client, &lock), None);

    let (last, _) = take(&client);
    assert!(client.take_job(b"q", NOW).unwrap().is_none());
    assert_eq!(
        client.run(async |client| client.count_jobs(b"q").await).unwrap(),
        3
    );
    let idle = queued(&client, |client| client.take_job(b"q", WAIT));
    drop(last);
    let (_held, last) = idle.join().unwrap().unwrap();
    for job in [first, again, last] {
        client
            .run(async |client| client.complete_job(&job).await)
            .unwrap();
    }
    assert_eq!(count_keys(&client, "/jobs/"), 0);
}

#[test]
fn concurrent_workers_complete_each_job_once_and_stalled_ones_block_nobody() {
    let (_etcd, client) = start();
    let ids = put_jobs(&client, 50);
    for stalled in 0..10 {
        let key = format!("/_cfgstore/lock/q##queue/waiting/{stalled}");
        client.put(key, "", &PutOptions::default()).unwrap();
    }
    let completed = Mutex::new(Vec::new());
    in_parallel(8, || {
        while let Some((_lock, job)) = client.take_job(b"q", NOW).unwrap() {
            client
                .run(async |client| client.complete_job(&job).await)
                .unwrap();
            completed.lock().unwrap().push(job.id());
        }
    });
    let mut completed = completed.into_inner().unwrap();
    completed.sort();
    assert_eq!(completed, ids[10..]);

    // No event wakes this worker, because the one ahead of it never moves.
    wait_until("the workers have left", || {
        count_keys(&client, "/participants/") == 0
    });
    let behind = queued(&client, |client| client.take_job(b"q", WAIT));
    let id = put_jobs(&client, 1).remove(0);
    wait_until("the job is claimed", || count_keys(&client, "/claims/") == 1);
    assert_eq!(behind.join().unwrap().unwrap().1.id(), id);
}

#[test]
fn a_write_whose_response_is_lost_takes_effect_once() {
    let (etcd, direct) = start();
    let proxy = Proxy::start(etcd.port());
    let client = Client::new(options_for(&[proxy.port()]), Mode::BackgroundThread).unwrap();
    let ids = put_jobs(&direct, 3);
    // These are the responses to joining, claiming and completing.
    for (id, response) in ids.into_iter().zip([Some("/participants/"), Some("job 1"), None]) {
        if let Some(response) = response {
            proxy.cut_at_response(response.as_bytes());
        }
        let (_lock, job) = take(&client);
        if response.is_none() {
            proxy.cut_at_response(b"/participants/");
        }
        assert_eq!((job.id(), job.attempts()), (id, 1));
        client
            .run(async |client| client.complete_job(&job).await)
            .unwrap();
    }
    assert!(proxy.accepted() > 3);
    assert_eq!(count_keys(&direct, "/jobs/"), 0);
}

#[test]
fn payloads_are_sealed_like_a_key_with_the_name_of_the_queue() {
    let (etcd, plain) = start();
    let sealing = |id| {
        let keyring = Keyring::generate(id, vec![Pattern::parse("/shop/*").unwrap()]).unwrap();
        let options = Options {
            keyring: Some(Arc::new(LiveKeyring::fixed(keyring))),
            prefix: "/shop/".into(),
            ..etcd.options()
        };
        Client::new(options, Mode::BackgroundThread).unwrap()
    };
    let (shop, stranger) = (sealing("one"), sealing("two"));
    put_jobs(&shop, 3);
    let (own, unopened) = (take(&shop), take(&stranger));
    assert_eq!(own.1.payload().unwrap(), "job 0");
    assert_eq!(kind(unopened.1.payload()), Some(ErrorKind::Sealed));
    stranger
        .run(async |client| client.complete_job(&unopened.1).await)
        .unwrap();
    let (_lock, stored) = plain.take_job(b"/shop/q", NOW).unwrap().unwrap();
    assert!(is_envelope(stored.payload().unwrap()));
}
