//! Counts the HTTP responses during one step of a release, for the [comparison](crate::comparison).
//!
//! The canary is the group of requests with the new values, and the baseline the group without. Each response falls
//! into a [`Class`] by its status and size. A set of classes is a `u32` with one bit for each.

use crate::records::Group;
use crate::subjects::Subject;

/// The number of size buckets. With the other classes, they fill the 32 bits of a set.
pub(crate) const SIZE_BUCKETS: u8 = 27;
const CLASSES: usize = Class::FAILED.0 as usize + 1;
/// In a step that keeps each user in one group, the responses of this many users of each group are compared. All hosts
/// must agree on it.
pub const MAX_SAMPLED_USERS: usize = 128;

/// Returns the least size in bytes of a bucket. From bucket 1 on, that is 96, 128, 192, 256 and so on, up to 512 KiB.
/// Bucket 0 has all smaller bodies, whatever this returns for it.
pub(crate) fn bucket_start(bucket: u8) -> u64 {
    (64 + 32 * u64::from(bucket % 2)) << (bucket / 2)
}

/// A kind of response. The numbers below 27 are the size buckets of the status 2xx. The numbers are stored and sent
/// between processes, so they must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Class(u8);

impl Class {
    pub(crate) const HEAD: Class = Class(SIZE_BUCKETS);
    pub(crate) const NOT_MODIFIED: Class = Class(SIZE_BUCKETS + 1);
    pub(crate) const REDIRECT: Class = Class(SIZE_BUCKETS + 2);
    pub(crate) const CLIENT_ERROR: Class = Class(SIZE_BUCKETS + 3);
    /// The request has failed, whatever its status.
    pub const FAILED: Class = Class(SIZE_BUCKETS + 4);

    /// Classifies an HTTP response. `body_bytes` is `None` for the response to a HEAD request.
    pub fn of(status: u16, body_bytes: Option<u64>) -> Class {
        match (status, body_bytes) {
            (500.., _) => Class::FAILED,
            (400.., _) => Class::CLIENT_ERROR,
            (304, _) => Class::NOT_MODIFIED,
            (300.., _) => Class::REDIRECT,
            (_, None) => Class::HEAD,
            // The size's bucket is the last one that starts at or below it.
            (_, Some(bytes)) => Class(
                (1..SIZE_BUCKETS)
                    .take_while(|bucket| bucket_start(*bucket) <= bytes)
                    .count() as u8,
            ),
        }
    }

    /// Returns the class with this number, if there is one.
    pub fn from_number(number: u8) -> Option<Class> {
        (usize::from(number) < CLASSES).then_some(Class(number))
    }

    /// Returns the stored form.
    pub fn number(self) -> u8 {
        self.0
    }

    /// Returns its bit in a set of classes.
    pub(crate) const fn bit(self) -> u32 {
        1 << self.0
    }
}

/// The response to one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Response {
    /// The group of the request.
    pub group: Group,
    /// Its user, in a step that follows users.
    pub subject: Option<Subject>,
    /// Its status and size.
    pub class: Class,
}

/// The responses of one step. The arrays are by [`Group`].
#[derive(Clone, Debug, Default)]
pub struct Responses {
    /// The number of responses in each class.
    counts: [[u64; CLASSES]; 2],
    /// A sorted sample of users, each with the set of classes that they have received. A [`Subject`] is a hash of the
    /// user, and the sample keeps the [`MAX_SAMPLED_USERS`] lowest. Every host samples by this rule, so a user in the
    /// merged sample was also sampled by each host that served them, and none of their classes is missing.
    users: [Vec<(Subject, u32)>; 2],
}

impl Responses {
    /// Counts one response.
    pub fn add(&mut self, response: Response) {
        self.counts[response.group as usize][usize::from(response.class.0)] += 1;
        if let Some(subject) = response.subject {
            self.add_user(subject, response.class.bit());
        }
    }

    /// Adds `classes` to the set of a user, and drops the highest user if the sample has become too large.
    fn add_user(&mut self, subject: Subject, classes: u32) {
        let users = &mut self.users[subject.group() as usize];
        match users.binary_search_by_key(&subject, |(known, _)| *known) {
            Ok(at) => users[at].1 |= classes,
            Err(at) => users.insert(at, (subject, classes)),
        }
        users.truncate(MAX_SAMPLED_USERS);
    }

    /// Returns a host's report: the counts of each group by class, and a number for each user, whose upper half is the
    /// subject and whose lower half is the set of classes.
    pub fn to_report(&self) -> ([Vec<u64>; 2], Vec<u64>) {
        let users = self.users.iter().flatten();
        let users = users.map(|(subject, classes)| u64::from(subject.0) << 32 | u64::from(*classes));
        (self.counts.map(Vec::from), users.collect())
    }

    /// Adds the result of a host's [`to_report`](Self::to_report). It is not trusted, so it may contain any numbers.
    pub fn add_report(&mut self, counts: [&[u64]; 2], users: &[u64]) {
        for (sums, counts) in self.counts.iter_mut().zip(counts) {
            for (sum, count) in sums.iter_mut().zip(counts) {
                *sum = sum.saturating_add(*count);
            }
        }
        for user in users.iter().take(2 * MAX_SAMPLED_USERS) {
            self.add_user(Subject((user >> 32) as u32), *user as u32);
        }
    }

    /// Returns how many responses of each group are in a set of classes. With `by_user`, it returns how many sampled
    /// users have received such a response.
    pub(crate) fn count(&self, classes: u32, by_user: bool) -> [u64; 2] {
        [0, 1].map(|group| {
            if by_user {
                let users = self.users[group].iter();
                return users.filter(|(_, received)| received & classes != 0).count() as u64;
            }
            // Only the bits from the lowest to the highest set one are visited. `CLASSES` is 32, the width of a set.
            let lowest_to_highest =
                classes.trailing_zeros() as usize..CLASSES - classes.leading_zeros() as usize;
            let selected = lowest_to_highest.filter(|class| (classes >> class) & 1 == 1);
            selected.fold(0, |sum, class| self.counts[group][class].saturating_add(sum))
        })
    }
}
