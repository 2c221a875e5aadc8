//! The first members of a new cluster, when no setting lists them.

use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::sync::OnceCell;

use crate::cluster::InitialMember;

type Find = dyn Fn(u64) -> BoxFuture<'static, Result<Vec<InitialMember>, String>> + Send + Sync;

/// How the first members of a new cluster find each other.
#[derive(Clone)]
pub struct Discovery {
    /// Tells clusters apart that were made with the same URLs.
    pub(crate) token: String,
    find: Arc<Find>,
    found: Arc<OnceCell<Vec<InitialMember>>>,
}

impl Discovery {
    /// `find` is given the id of this member, makes it known to the others, and returns once it knows all of them: in the same
    /// order on each, with this one. Its error says why there is no place for this one. A start that did not get far is followed by
    /// another, which asks again.
    pub fn new(
        token: String,
        find: impl Fn(u64) -> BoxFuture<'static, Result<Vec<InitialMember>, String>> + Send + Sync + 'static,
    ) -> Discovery {
        Discovery {
            token,
            find: Arc::new(find),
            found: Arc::default(),
        }
    }

    pub(crate) async fn find(&self, member_id: u64) -> Result<Vec<InitialMember>, String> {
        let found = self.found.get_or_try_init(|| (self.find)(member_id));
        found.await.cloned()
    }
}

/// The same one, not one that would find the same.
impl PartialEq for Discovery {
    fn eq(&self, other: &Discovery) -> bool {
        Arc::ptr_eq(&self.find, &other.find)
    }
}

impl Eq for Discovery {}

impl fmt::Debug for Discovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Discovery")
            .field("token", &self.token)
            .finish_non_exhaustive()
    }
}
