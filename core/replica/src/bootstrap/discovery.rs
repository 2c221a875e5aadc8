//! Discovery of the initial members of a cluster when the settings do not list them.

use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::sync::OnceCell;

use crate::cluster::InitialMember;

type Find = dyn Fn(u64) -> BoxFuture<'static, Result<Vec<InitialMember>, String>> + Send + Sync;

/// A method by which the initial members of a new cluster find each other.
#[derive(Clone)]
pub struct Discovery {
    /// Distinguishes clusters that use the same URLs.
    pub(crate) token: String,
    find: Arc<Find>,
    found: Arc<OnceCell<Vec<InitialMember>>>,
}

impl Discovery {
    /// Creates a discovery method.
    ///
    /// `find` registers the given member id and returns the complete member list, including this member and
    /// in the same order on every member. Its error explains why this member cannot join. It is called again
    /// after a start that failed early.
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

/// Compares by identity: only clones are equal.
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
