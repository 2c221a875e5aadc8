//! Arguments of `cfgctl change`, `cfgctl protect` and `--propose`.

use clap::{Args, Subcommand};

use super::releases::Plan;
use crate::time::{Time, duration_ms, with_zone};

#[derive(Debug, Default, Args)]
pub struct Intent {
    /// Reason for the change, recorded in the history
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    pub comment: String,
    /// Create a change set for review instead of writing, and print its id; --comment describes it
    #[arg(id = "propose", long, requires = "comment", group = "now_or_later")]
    pub proposes: bool,
    #[command(flatten)]
    pub caution: Caution,
}

#[derive(Debug, Default, Clone, Copy, Args)]
pub struct Caution {
    /// Write nothing if the check of the new values gives any warning, even with --yes
    #[arg(long)]
    pub strict: bool,
    /// Write without asking, even if a warning predicts harm
    #[arg(long)]
    pub yes: bool,
}

#[derive(Debug, Subcommand)]
pub enum ChangeSetCommand {
    /// List the change sets that are open, being released or waiting for their end, newest first
    ///
    /// You see a change set only if you may read all its keys. Only `change show` checks the schemas.
    List {
        /// Also list those that are published, rejected, discarded or withdrawn
        #[arg(long)]
        all: bool,
        /// Maximum number of change sets [default: all]
        #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
        limit: Option<u16>,
        /// List only the change sets that change this key
        key: Option<String>,
        /// Take KEY as a prefix
        #[arg(long, requires = "key")]
        prefix: bool,
    },
    /// Show a change set with its reviews, differences, conflicts and validation errors
    ///
    /// It also warns of a collision with a scheduled change, and of a key that hides a field of a document. With
    /// --json, these are in `warnings`, and a conflict has the three whole values as `before`, `current` and `after`.
    Show {
        /// The change set
        id: i64,
        /// Print the secrets. An environment's need the permission to reveal them, and others a --keyring
        #[arg(long)]
        reveal: bool,
    },
    /// Approve another user's change set
    ///
    /// You need the role that a protection rule names for its keys. If no rule requires approvals, you need write
    /// permission. A process that gets its roles from a local access rule cannot review.
    ///
    /// If the change set was scheduled with --until or --merge, your approval also covers its start and end. The
    /// command prints them, and asks you at a terminal. In a script or with --json, state them, or add --yes.
    ///
    /// If a key has a pending start or end, the command prints its values over time, and your approval covers them.
    /// If a start gives a flag another audience than its proposal, you confirm that with --values or --yes.
    /// Approve again to let a start go ahead that is held back because its result has changed.
    ///
    /// The approval counts for as long as you have the role, and a new user of the same name does not inherit it. Like
    /// every step of a change set, it is safe to repeat after a timeout.
    Approve {
        #[command(flatten)]
        step: Step,
        /// The start that you approve; the command fails if the change set has other times
        #[arg(long, value_parser = with_zone, value_name = "TIME")]
        at: Option<Time>,
        /// The end that you approve, if it has one
        #[arg(long, value_parser = with_zone, value_name = "TIME", requires = "at")]
        until: Option<Time>,
        /// Approve whichever start and end it has now, without asking
        #[arg(long, conflicts_with = "at")]
        yes: bool,
        /// Fail unless the values over time are still those for which `change show` printed this digest
        #[arg(long, value_name = "DIGEST", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        values: Option<String>,
    },
    /// Reject a change set, which closes it
    ///
    /// Root and everybody who may approve it can reject it. If it is being released, the release is rolled back.
    Reject(Step),
    /// Close your own change set without publishing it
    ///
    /// Root may discard any open change set.
    Discard(Step),
    /// Write all changes of a change set at once, and print the revision
    ///
    /// If a key has changed since the proposal, the command prints its original, current and proposed values and exits
    /// with 4. If approvals are missing, it exits with 9.
    ///
    /// A value that violates its schema can be proposed, but its publication exits with 2. `apply --dry-run` finds such
    /// a value beforehand, even below a protected prefix.
    ///
    /// You need write permission for the keys. Only the keys of the change set are checked, so one that was added to
    /// a pruned or rolled-back prefix after the proposal stays. The comment in the history names the change set.
    Publish {
        /// The change set
        id: i64,
        /// As root, publish without the approvals; the reason is recorded and sent to notification rules
        ///
        /// Root must propose first, as others do. Conflicts and schemas are still checked.
        #[arg(long, value_name = "REASON")]
        emergency: Option<String>,
        /// Publish even if that makes a scheduled change fail
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        wait: super::Wait,
    },
    /// Publish a change set later, and optionally undo it at an end time
    ///
    /// The publication sets only the changed fields, so an edit of another field is no conflict. Only with --release
    /// does any write of one of its keys make it fail.
    ///
    /// With only --at, the change set must be approved already. With --until or --merge, its author schedules it first,
    /// and reviewers then approve it together with its times. Changing those times voids the approvals.
    ///
    /// The change set is checked now, and again at the start, with your permissions. If a check fails then, no key
    /// changes, and every notification rule for the keys reports the reason.
    ///
    /// It fails on a conflict, a missing approval, a value that a schema refuses, or a full store. It also fails if you
    /// have lost a permission, your password has changed, or you had no user and authentication has been enabled.
    /// Revoking a certificate cancels nothing. A process that gets its roles from a local access rule cannot schedule.
    ///
    /// With --until or --merge, a start that waits for an approval, for room in the store or for a release is held
    /// back instead. It follows as soon as it can, before its end or within --grace.
    ///
    /// The leader's clock decides. At the same time, ends come first, and then starts in the order of their ids. After
    /// a restore from a backup or --force-new-cluster, scheduled starts are cancelled, but pending ends still happen.
    #[command(mut_group("Plan", |plan| plan.requires("release")))]
    Schedule {
        /// The change set
        id: i64,
        /// The start with its time zone, such as 2027-03-01T02:00+01:00; run the command again to move it
        ///
        /// It may be at most 366 days ahead. One change set can be scheduled at most 20 times.
        #[arg(long, value_parser = with_zone, value_name = "TIME")]
        at: Time,
        /// Restore the changed fields at this time, at most 366 days after the start; implies --merge
        ///
        /// A field that somebody has changed meanwhile keeps its value, and notification rules report a conflict. After
        /// an outage, the change still starts if its end has not passed, and it ends however late.
        #[arg(long, value_parser = with_zone, value_name = "TIME", conflicts_with_all = ["release", "grace"])]
        until: Option<Time>,
        /// Schedule it before its approval, so that reviewers approve the time and the merged values
        #[arg(long, conflicts_with = "release")]
        merge: bool,
        /// Also set the fields that had their proposed values only because of a temporary change; implies --merge
        ///
        /// Use it for a sale that you prepare during another one with the same price.
        #[arg(long, conflicts_with = "release")]
        from_permanent: bool,
        /// Give up if it cannot start for this long, as during an outage; from 1s to 24h
        #[arg(long, default_value = "15m", value_parser = duration_ms, value_name = "DURATION")]
        grace: u64,
        /// Schedule it even if that voids its approvals, or if it or another scheduled change will fail
        #[arg(long)]
        yes: bool,
        /// Start a canary release instead, with the following options
        #[arg(long)]
        release: bool,
        #[command(flatten)]
        plan: Plan,
    },
    /// Cancel the scheduled start of a change set, which stays open
    ///
    /// You need permission to write its keys or to review it. If it has an end and is published later, it still ends.
    Unschedule {
        #[command(flatten)]
        step: Step,
        /// Cancel the end of a published change set instead, so that its values stay
        ///
        /// You need write permission. Where approvals are required, only root may do this.
        #[arg(long)]
        end: bool,
    },
    /// Correct the values of a running temporary change, and keep its end
    ///
    /// First propose the correction as usual. The command creates a new change set that replaces both, and whose end
    /// restores the values from before the temporary change. It is published at once, unless a key is protected.
    Amend {
        #[command(flatten)]
        step: Step,
        /// Your open change set with the correction
        #[arg(long, value_name = "ID")]
        with: i64,
        /// Also move the end to this time
        #[arg(long, value_parser = with_zone, value_name = "TIME")]
        until: Option<Time>,
        /// Leave the new change set open for review, even if no key is protected
        #[arg(long)]
        propose: bool,
        #[command(flatten)]
        caution: Caution,
    },
    /// Move the end of a running temporary change
    ///
    /// The command creates a new change set that replaces it. That is published at once, unless a key is protected.
    /// Then it needs its approvals and `change publish` before the old end.
    Extend {
        #[command(flatten)]
        step: Step,
        /// The new end, at most 366 days ahead
        #[arg(long, value_parser = with_zone, value_name = "TIME")]
        until: Time,
        /// Leave the new change set open for review, even if no key is protected
        #[arg(long)]
        propose: bool,
    },
    /// Undo a published change set, and keep later edits
    ///
    /// The command creates a new change set that restores the changed fields. It is published at once, unless a key is
    /// protected. A field that somebody has changed since keeps its value, and a warning names it.
    ///
    /// Reverting a change set that waits for its end ends it early.
    Revert {
        #[command(flatten)]
        step: Step,
        /// Leave the new change set open for review, even if no key is protected
        #[arg(long)]
        propose: bool,
        /// Only show what would change
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        caution: Caution,
    },
    /// As root, remove a closed change set and its values, such as a secret that was proposed by mistake
    ///
    /// The change set and its reviews leave every listing. Published keys and their history stay.
    ///
    /// A read at an earlier revision still finds the values, until you run `cfgctl compaction REVISION` with the
    /// revision from `cfgctl status`. That ends reads and watches at earlier revisions, and keeps the history.
    Erase {
        /// The change set
        id: i64,
    },
}

#[derive(Debug, Args)]
pub struct Step {
    /// The change set
    pub id: i64,
    /// Comment of at most 1,024 bytes, recorded with the step
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    pub comment: String,
}

#[derive(Debug, Subcommand)]
pub enum ProtectCommand {
    /// Protect a prefix, or change its rule
    ///
    /// Only root manages rules. Every direct write below the prefix is then refused, and so is the deletion of a range
    /// that overlaps the prefix, even if it has no keys. A running release that does not satisfy the new rule is
    /// withdrawn.
    ///
    /// A prefix with a leased key, or with a container or TTL node of ZooKeeper, cannot be protected, because those
    /// disappear without a writer. The locks and queues of cfgstore lie elsewhere, and keep working.
    ///
    /// An existing rule keeps every setting that you do not name.
    Set {
        /// Key prefix of at most 1,024 bytes; a key must satisfy the rules of all its prefixes
        ///
        /// A prefix that ends in a letter or digit means that key and the folder below it.
        prefix: String,
        /// Number of other users who must approve, up to 5; with 0, a change set needs no second person. A new rule
        /// needs it
        #[arg(long, value_name = "COUNT")]
        approvals: Option<u32>,
        /// The role that they must have; required unless --approvals is 0
        ///
        /// For the approvers of `cfgctl invite`, name a role such as cfgstore:approver:shop/prod.
        /// The command does not check that enough users have it. If too few do, grant it or change the rule.
        #[arg(long)]
        role: Option<String>,
        /// Allow a change only through `cfgctl release`, or in an emergency
        ///
        /// A release whose first step is 100% is refused too. The rule stops a habit, not a determined author, who can
        /// advance a release by hand.
        #[arg(long)]
        require_release: bool,
        /// Require a release with --compare-responses, or with a reason in --expect-difference
        ///
        /// It implies --require-release.
        #[arg(long)]
        compare_responses: bool,
        /// Stop requiring a release, and with it the comparison of responses
        #[arg(long, conflicts_with_all = ["require_release", "compare_responses"])]
        no_require_release: bool,
        /// Stop requiring the comparison of responses
        #[arg(long, conflicts_with = "compare_responses")]
        no_compare_responses: bool,
        /// Let this role turn flags off at once, with `cfgctl flag kill` or in the console
        #[arg(long, value_name = "ROLE", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        kill_switch: Option<String>,
        /// Remove the kill switch from the rule
        #[arg(long, conflicts_with = "kill_switch")]
        no_kill_switch: bool,
    },
    /// List the protection rules
    List,
    /// Remove the rule for a prefix
    Remove {
        /// The prefix
        prefix: String,
    },
}
