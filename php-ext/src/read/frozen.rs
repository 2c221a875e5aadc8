//! The state behind PHP's `Cfgstore\View`, which keeps reading one snapshot of the store while the store moves on.
//!
//! A [`Scope`] caches the values below a key prefix, each in a *slot* that is labelled with the number of its snapshot
//! (`view`). Until the store changes, a `FrozenView` shares the slots of the scope from which it was taken. Afterwards
//! it gets a private scope.
//!
//! During a gradual release, a key has an old and a new value, and a request's [`GroupChoice`] says which one it reads.
//! A `FrozenView` keeps that choice too.

use std::cell::OnceCell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use cfgstore_client::ErrorKind;
use cfgstore_mirror::Snapshot;

use super::groups::GroupChoice;
use super::store::NO_VIEW;
use super::{Reader, Scope};
use crate::failure::{Failure, Result};

pub struct FrozenView {
    /// The scope whose slots are shared while the store is still at `view`.
    pub scope: Rc<Scope>,
    /// The number of `snapshot`.
    view: u64,
    snapshot: Arc<Snapshot>,
    /// The choice of the request that took this view, or `None` if no gradual release was running.
    choice: Option<Rc<GroupChoice>>,
    /// The label of the slots whose values `choice` has chosen. Without a choice, it is [`NO_VIEW`].
    stamp: u64,
    /// A pointer to the mirror's `withdrawn_before` in shared memory, and the snapshot's generation (its version
    /// number). When the process loses a permission, that word rises above the generation, and the view becomes
    /// unreadable. Both are copied here to keep the fast path short. `snapshot` keeps the word mapped.
    validity: (*const AtomicU64, u64),
    /// The scope for reads after the store has moved on. It keeps this view's old values from replacing the newer ones
    /// in `scope`.
    private_scope: OnceCell<Rc<Scope>>,
}

impl FrozenView {
    /// Keeps the view that the scope's reads see now.
    pub fn new(mut scope: Rc<Scope>) -> Result<FrozenView> {
        scope.store.ensure_view()?;
        let snapshot = scope.store.snapshot()?;
        let choice = scope.store.choice();
        if choice.as_ref().is_some_and(|choice| choice.steps.has_ended()) {
            // The request still reads the values of a release that has ended. Later requests at the same view fill the
            // scope's slots without knowing of that release, so this view needs a scope of its own.
            let is_kept = false;
            scope = Rc::new(Scope::new(scope.store.clone(), scope.layers.clone(), is_kept));
        }
        Ok(FrozenView {
            view: scope.store.view(),
            validity: (snapshot.withdrawn_before(), snapshot.generation()),
            snapshot,
            stamp: choice.as_ref().map_or(NO_VIEW, |choice| choice.stamp),
            choice,
            scope,
            private_scope: OnceCell::new(),
        })
    }

    /// Returns whether a slot of the view with this number may be used.
    #[inline(always)]
    pub fn is_at(&self, view: u64) -> bool {
        let (withdrawn_before, generation) = self.validity;
        // SAFETY: the snapshot lives as long as `self`.
        view == self.view && unsafe { &*withdrawn_before }.load(Ordering::Relaxed) <= generation
    }

    /// Returns whether a slot with this stamp may be used, for a key that is in a gradual release.
    #[inline(always)]
    pub fn has_chosen(&self, stamp: u64) -> bool {
        stamp == self.stamp && self.is_at(self.view)
    }

    pub fn reader(&self) -> Result<Reader> {
        if self.snapshot.is_withdrawn() {
            let message =
                "the permissions of this process have changed since the view was taken; take a new view";
            return Err(Failure::new(ErrorKind::Denied, message));
        }
        let Scope { store, layers, .. } = &*self.scope;
        let scope = if store.view() == self.view {
            &self.scope
        } else {
            self.private_scope.get_or_init(|| {
                let is_kept = false;
                let mut scope = Scope::new(store.clone(), layers.clone(), is_kept);
                scope.origin = Some(self.scope.clone());
                Rc::new(scope)
            })
        };
        Ok(Reader::at(
            scope.clone(),
            self.view,
            self.snapshot.clone(),
            self.choice.clone(),
        ))
    }
}
