//! Decides which value a PHP request reads for a key that is in a gradual release: the stored one, or the release's
//! *candidate*. Each request is assigned a group for that, once for each release.
//!
//! A cached value (a slot) usually carries the number of the view, or snapshot, in which it is current. The slot of a
//! released key instead carries the *stamp* of a [`GroupChoice`], which lasts for one view in one request at most. So a
//! request's first read of such a key finds a foreign stamp, takes the slow path, and is assigned its group. Its later
//! reads find their own stamp. The slots of other keys are unaffected.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use cfgstore_local::releases::{
    Class, Group, GroupAssignments, MAX_SUBJECT_BYTES, ReleaseMode, RequestCounter, RunningSteps, StepOnHost,
};
use cfgstore_mirror::Snapshot;

use super::now_ms;
use super::store::NO_VIEW;
use crate::engine::{self, sys};
use crate::module::globals;

/// The first stamp. No view has so high a number.
const FIRST_STAMP: u64 = 1 << 63;

/// The group assignments of the running request. All stores share them, because several may show the same cluster.
#[derive(Default)]
pub struct GroupAssigner {
    began_ms: Cell<u64>,
    /// `None` until the request has seen a release.
    assignments: RefCell<Option<Rc<RefCell<GroupAssignments>>>>,
    counter: RefCell<RequestCounter>,
    /// The number of stamps that have been handed out.
    stamps: Cell<u64>,
    /// The user from `setSubject()`, who replaces the one from the cookie.
    subject: RefCell<Option<Vec<u8>>>,
}

/// The releases of one view, as one request sees them.
pub struct GroupChoice {
    /// A number that no other choice and no view has.
    pub stamp: u64,
    pub steps: Rc<RunningSteps>,
    assignments: Rc<RefCell<GroupAssignments>>,
    /// The setting `cfgstore.release` when the choice was made. It is used outside of a request, so that the values of
    /// a PHP `View` do not change with that setting.
    mode: ReleaseMode,
}

/// The releases of a store's current view.
pub struct ViewReleases {
    /// The running step of each release, or `None` if there is no release.
    steps: RefCell<Option<Rc<RunningSteps>>>,
    /// Replaces `steps` for a request whose view has moved, so that the request never sees half of a release.
    steps_after_move: RefCell<Option<Rc<RunningSteps>>>,
    /// Whether the next move drops the candidates of ended releases. See [`RunningSteps::after_move`].
    wants_newest: Cell<bool>,
    /// `None` until a read needs it, and again when the view, the request or the settings change.
    choice: RefCell<Option<Rc<GroupChoice>>>,
    /// The stamp of `choice`, otherwise [`NO_VIEW`].
    stamp: Cell<u64>,
}

impl Default for ViewReleases {
    fn default() -> ViewReleases {
        ViewReleases {
            steps: RefCell::default(),
            steps_after_move: RefCell::default(),
            wants_newest: Cell::new(false),
            choice: RefCell::default(),
            stamp: Cell::new(NO_VIEW),
        }
    }
}

impl ViewReleases {
    #[inline(always)]
    pub fn stamp(&self) -> u64 {
        self.stamp.get()
    }

    /// Returns the steps that apply to the running request.
    #[inline]
    fn request_steps(&self) -> Option<Rc<RunningSteps>> {
        self.steps_after_move
            .borrow()
            .clone()
            .or_else(|| self.steps.borrow().clone())
    }

    /// Returns the request's choice, which is made at the first call, or `None` if no release runs.
    #[inline]
    pub fn choice(&self) -> Option<Rc<GroupChoice>> {
        let steps = self.request_steps()?;
        let mut choice = self.choice.borrow_mut();
        let choice = choice.get_or_insert_with(|| Rc::new(globals().group_assigner.new_choice(steps)));
        self.stamp.set(choice.stamp);
        Some(choice.clone())
    }

    #[inline]
    pub fn forget_choice(&self) {
        let had_choice = self.stamp.replace(NO_VIEW) != NO_VIEW;
        if had_choice {
            self.choice.take();
        }
    }

    /// Asks that the next [`ViewReleases::move_to`] drop the candidates of ended releases. Returns whether that can
    /// change anything.
    pub fn request_drop_of_ended(&self) -> bool {
        self.wants_newest.set(self.request_steps().is_some());
        self.wants_newest()
    }

    /// See [`RunningSteps::has_key`].
    pub fn has_key(&self, key: &[u8]) -> bool {
        self.request_steps().is_some_and(|steps| steps.has_key(key))
    }

    pub fn wants_newest(&self) -> bool {
        self.wants_newest.get()
    }

    /// Follows the view to `snapshot`, which has these steps.
    pub fn move_to(&self, steps: Option<RunningSteps>, snapshot: &Snapshot, is_in_request: bool) {
        let before = self.request_steps();
        let wants_newest = self.wants_newest.take();
        let steps_after_move = if is_in_request {
            RunningSteps::after_move(before.as_deref(), steps.as_ref(), snapshot, wants_newest)
        } else {
            None
        };
        self.steps_after_move.replace(steps_after_move.map(Rc::new));
        self.steps.replace(steps.map(Rc::new));
        self.forget_choice();
    }

    /// Drops the steps and their snapshot until the next [`ViewReleases::move_to`]. Returns whether there were any.
    #[inline]
    pub fn drop_steps(&self) -> bool {
        self.steps.take().is_some()
    }

    #[inline]
    pub fn end_request(&self) {
        self.steps_after_move.take();
        self.forget_choice();
    }
}

impl GroupAssigner {
    #[inline]
    pub fn begin(&self) {
        self.began_ms.set(now_ms());
    }

    /// Counts the request and the response that PHP has just ended, if it has been assigned a group.
    #[inline]
    pub fn end(&self, has_failed: bool) {
        if self.assignments.borrow().is_some() {
            self.record_response(has_failed);
        }
        self.end_without_response(has_failed);
    }

    #[cold]
    fn record_response(&self, has_failed: bool) {
        let response = sys::cfg_last_response();
        let class = match response.status {
            // PHP has sent no response, as on the command line.
            0 => return,
            _ if has_failed => Class::FAILED,
            status => Class::of(status, (!response.is_head).then_some(response.body_bytes)),
        };
        self.counter.borrow_mut().record_response(class);
    }

    /// Counts a job, if it has been assigned a group.
    #[inline]
    pub fn end_without_response(&self, has_failed: bool) {
        self.subject.take();
        if let Some(assignments) = self.assignments.take() {
            assignments.borrow_mut().close();
            self.counter.borrow_mut().end_request(has_failed);
        }
    }

    pub fn set_subject(&self, subject: &[u8]) {
        self.subject.replace(Some(subject.to_vec()));
        if let Some(assignments) = &*self.assignments.borrow() {
            assignments
                .borrow_mut()
                .set_subject(subject, &mut self.counter.borrow_mut());
        }
    }

    /// Returns the id of the request's user, from `setSubject()` or the cookie. It is empty if there is none, or if it
    /// is too long.
    fn subject(&self) -> Vec<u8> {
        let of_cookie = || engine::cookie(&globals().settings.subject_cookie.borrow());
        let subject = self.subject.borrow().clone().or_else(of_cookie);
        subject
            .filter(|subject| subject.len() <= MAX_SUBJECT_BYTES)
            .unwrap_or_default()
    }

    /// Makes a choice with a new stamp. Outside of a request, it gets assignments that belong to no request.
    fn new_choice(&self, steps: Rc<RunningSteps>) -> GroupChoice {
        let assignments = if globals().unit.assigns_groups() && !sys::cfg_is_preloading() {
            let new = || Rc::new(RefCell::new(GroupAssignments::for_request(self.began_ms.get())));
            self.assignments.borrow_mut().get_or_insert_with(new).clone()
        } else {
            Rc::default()
        };
        let earlier_stamps = self.stamps.get();
        self.stamps.set(earlier_stamps + 1);
        GroupChoice {
            stamp: FIRST_STAMP + earlier_stamps,
            steps,
            assignments,
            mode: globals().unit.release_mode(),
        }
    }
}

impl GroupChoice {
    /// Returns the group in the release of a step, after assigning it if necessary. No PHP code runs.
    pub fn group(&self, step: &StepOnHost) -> Group {
        let globals = globals();
        let mut assignments = self.assignments.borrow_mut();
        let mode = if assignments.is_open() {
            globals.unit.release_mode()
        } else {
            self.mode
        };
        // A sticky step derives the group from the user's id.
        if step.is_sticky && assignments.is_open() {
            assignments.subject = globals.group_assigner.subject();
        }
        assignments.group_for(
            &self.steps,
            step,
            mode,
            &mut globals.group_assigner.counter.borrow_mut(),
        )
    }
}
