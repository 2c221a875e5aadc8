//! Tests how a failed conversion is reported, and has the unlimited resources that the other tests use.

use cfgstore_proto::rpc::properties;
use futures_util::FutureExt;
use tonic::Code;

use super::*;

pub struct Unlimited;

impl Resources for Unlimited {
    fn reserve(&self, _: &'static Rpc, _: &Request<()>) -> Reservation {
        Box::new(|_| Ok(()))
    }

    fn run(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'_, Result<(), Status>> {
        work();
        std::future::ready(Ok(())).boxed()
    }
}

#[test]
fn a_failed_conversion_does_not_make_a_write_appear_rejected() {
    let of = |path| conversion_failure(properties(path), Status::resource_exhausted("too large")).code();
    assert_eq!(of("/etcdserverpb.KV/Range"), Code::ResourceExhausted);
    assert_eq!(of("/etcdserverpb.KV/DeleteRange"), Code::Unknown);
}
