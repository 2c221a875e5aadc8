//! Arguments of `cfgctl release`.

use cfgstore_client::ReleasePlan;
use cfgstore_releases::{DEFAULT_STEPS, Share};
use clap::{Args, Subcommand};

use crate::time::duration_ms;

#[derive(Debug, Subcommand)]
pub enum ReleaseCommand {
    /// Start a canary release of a change set
    ///
    /// The command checks approvals, conflicts and schemas, as `change publish` does, and starts the first step. Canary
    /// analysis then advances the release each time a step passes, and publishes the change set after the last one. If
    /// requests fail or slow down, it rolls the release back (withdraws it) automatically.
    ///
    /// You need permission to write the keys. Anyone who may read a key may also read its new value. While the release
    /// runs, its keys are frozen: they cannot be written, and no schema can be bound to them. If the release loses an
    /// approval or no longer satisfies a protection rule, it is rolled back at once.
    ///
    /// Repeating the command while the release runs does nothing, so a pipeline can retry it safely.
    Start {
        /// The change set
        id: i64,
        #[command(flatten)]
        plan: Plan,
        #[command(flatten)]
        follow: Follow,
    },
    /// Show a release's request counts and canary analysis, or list the running releases
    ///
    /// You need permission to read its keys. With --json, every `release` command prints the change set, whose
    /// `release` has the `plan`, the number of the `step`, the counts of all `steps`, the `verdict` and its `reason`.
    #[command(alias = "list")]
    Status {
        /// The release, which has the id of its change set
        #[arg(required_if_eq("follow", "true"))]
        id: Option<i64>,
        #[command(flatten)]
        follow: Follow,
    },
    /// Go to the next step now; after the last step, publish the change set
    ///
    /// The command does not wait for the canary analysis, and also resumes a paused release. You need permission to
    /// write the keys. It ends only the step that it finds running, even if the analysis advances the release at the
    /// same moment. Running it again ends the next step, so a script that retries should pass --step.
    Advance {
        /// The release
        id: i64,
        /// The step to end; if it has already ended, do nothing [default: the current step]
        #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
        step: Option<u32>,
    },
    /// Pause a release at its current step; automatic rollback stays active
    ///
    /// You need permission to write its keys or to approve its change set. `pause`, `resume` and `withdraw` are safe to
    /// repeat.
    Pause {
        /// The release
        id: i64,
    },
    /// Resume a paused release
    Resume {
        /// The release
        id: i64,
    },
    /// Roll back a running release, and close its change set
    ///
    /// All requests get the old values again. You need permission to write its keys or to approve its change set. This
    /// works even if the store is full. To try again, propose the change again.
    Withdraw {
        /// The release
        id: i64,
        /// The reason, which is recorded and included in notifications
        #[arg(
            long,
            alias = "comment",
            default_value = "",
            hide_default_value = true,
            value_name = "TEXT"
        )]
        reason: String,
    },
}

#[derive(Debug, Args)]
pub struct Plan {
    /// The rollout steps, such as 10%, hosts:10% or label:NAME=VALUE [default: 1%,10%,50%,100%]
    ///
    /// A step gives the change to a percentage of requests, to a percentage of hosts, or to the hosts with a label. A
    /// release has at most 16 steps. Steps do not add up: if 1% follows label:ring=0, those hosts also drop to 1%.
    ///
    /// A percentage of hosts selects at least one, and restarting a host does not change whether it is selected. It
    /// counts all live hosts with PHP that may read the keys, even those of other applications; use a label to exclude
    /// them.
    #[arg(long, value_delimiter = ',', value_name = "STEP,…")]
    steps: Vec<String>,
    /// Split by user instead of by request, so that each user stays in one group
    ///
    /// 10% then means users:10%. PHP must know who the user is: set cfgstore.subject_cookie, or call setSubject().
    /// Requests without a user get the old values.
    #[arg(long)]
    sticky: bool,
    /// Minimum duration of each step, such as 30s or 2h, up to 30 days [default: 5m]
    #[arg(long, value_parser = duration_ms, value_name = "DURATION")]
    every: Option<u64>,
    /// Advance only with `release advance`; automatic rollback stays active
    #[arg(long)]
    manual: bool,
    /// Minimum number of canary requests in each step [default: 100]
    #[arg(long, value_name = "COUNT")]
    min_requests: Option<u64>,
    /// Count a request as slow if it takes longer than this [default: 1s]
    #[arg(long, value_parser = duration_ms, value_name = "DURATION")]
    slow: Option<u64>,
    /// Roll back if the error rate exceeds this percentage [default: 5%]
    ///
    /// The limit applies to both the canary and the baseline, once at least 20 requests of that group have failed
    /// within a minute. So that a fix can still roll out, the release continues if the canary works and the baseline
    /// has been failing from the start.
    ///
    /// A step also cannot pass while the error rate of its canary requests is above the limit. It waits, and the
    /// release is rolled back at 20 failures.
    #[arg(long, value_parser = share, value_name = "PERCENTAGE")]
    max_errors: Option<f64>,
    /// Also roll back if HTTP status classes or response sizes clearly differ between canary and baseline
    ///
    /// This catches error pages that are sent with 200 or a redirect. Without this option, `release status` only warns
    /// about them.
    ///
    /// Only steps such as 10% and users:10% have a baseline. Each waits for --min-requests canary responses, and keeps
    /// waiting while a difference is likely but not yet certain. The last such step also needs 20 requests or users in
    /// each group. A step that splits by user compares a sample of 128 users from each group. If more than two such
    /// releases run at once, the newer ones may have to wait.
    ///
    /// The size is that of a 2xx body before gzip. Sizes within 25% of each other count as equal, and so do all below
    /// 128 bytes or above 384 KiB. For HEAD requests, only the status is compared. A response that replaces a failure
    /// or a 304 does not count as a difference.
    #[arg(long)]
    compare_responses: bool,
    /// Say why the responses are expected to differ, such as a redesign or a fixed error page
    ///
    /// It overrides --compare-responses, and satisfies a rule that requires it. The reason is recorded and included in
    /// notifications.
    #[arg(long, value_name = "REASON")]
    expect_difference: Option<String>,
}

#[derive(Debug, Args)]
pub struct Follow {
    /// Show progress until the release ends; exit with 0 if it is published, or 11 if it is rolled back
    ///
    /// Interrupting the command does not stop the release, so a cancelled pipeline should run `release withdraw`. The
    /// exit code is then 128 plus the signal number. The command keeps running if its output is closed.
    ///
    /// It waits indefinitely for a release that is paused, is manual or has no traffic. With --json, it prints one line
    /// for each change.
    #[arg(id = "follow", long)]
    pub is_set: bool,
    /// Exit with 3 if the store cannot be reached for this long; the release may still be running
    #[arg(long = "give-up-after", requires = "follow", default_value = "2m")]
    #[arg(value_parser = duration_ms, value_name = "DURATION")]
    pub give_up_after_ms: u64,
}

impl From<Plan> for ReleasePlan {
    fn from(mut plan: Plan) -> ReleasePlan {
        // --sticky makes each step a share of the users, unless the step names its own kind.
        if plan.sticky {
            if plan.steps.is_empty() {
                plan.steps = DEFAULT_STEPS.map(str::to_owned).into();
            }
            for step in plan.steps.iter_mut().filter(|step| !step.contains(':')) {
                *step = format!("users:{}", step.trim());
            }
        }

        ReleasePlan {
            steps: plan.steps,
            wait_ms: plan.every,
            manual: plan.manual,
            min_requests: plan.min_requests,
            slow_ms: plan.slow,
            max_errors: plan.max_errors,
            compare_responses: plan.compare_responses,
            expected_difference: plan.expect_difference.unwrap_or_default(),
        }
    }
}

fn share(text: &str) -> Result<f64, &'static str> {
    let share = Share::parse(text).ok_or("expected a percentage from 0.0001% to 100%, such as 5%");
    share.map(Share::fraction)
}
