//! The possible answers to whether a PHP program gets the variables of a link: each [`Reason`], and the [`LinkOutcome`]
//! that follows from it. `decision` chooses the reason, and `wording` has its sentences.
//!
//! A *link* gives the PHP scripts in a directory the variables of an *environment*, an application's set of variables
//! in the store. A *tool* is a program such as wp-cli, which works on a site but may be installed outside of it. It
//! gets variables only if the link of that site names it.

use std::path::PathBuf;

use cfgstore_client::Error;

/// The effect of a decision on a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkOutcome {
    /// The variables of its link.
    Variables,
    /// No variables, and no configuration cache of Laravel either, which may hold the real values.
    Withheld,
    /// Nothing. It runs as if there were no link.
    Untouched,
    /// An error, because it could otherwise use a wrong database.
    Stopped,
}

/// Why a program gets the variables, or does not. In the comments below, "it" is the program.
#[derive(Clone, Debug)]
pub enum Reason {
    /// PHP has the setting `cfgstore.env`, which takes the variables from documents in the store, and outranks every
    /// link.
    Documents,
    /// The file of links cannot be read, and might cover the script.
    UnreadableLinks(Box<Error>),
    /// It is a known test runner.
    TestRunner,
    /// A known test runner has started it.
    UnderTestRunner,
    /// `cfgctl env run` has given it the variables of this environment.
    EnvRun(String),
    /// It has `CFGSTORE_LINK=off`.
    SwitchedOff,
    /// A container's web server was started with `CFGSTORE_LINK=off`.
    ServerSwitchedOff,
    /// Its name, folder or `APP_ENV` suggests a test.
    LooksLikeTest,
    /// It is Composer, in which Laravel's scripts must delete the real configuration cache.
    Composer,
    /// It is a tool of this name, and the link of its site names it.
    Tool(String),
    /// It is one site's copy of a named tool, but an option names this path in another site.
    NamesOtherSite(PathBuf),
    /// A tool that a link names has started it.
    ChildOfTool,
    /// A link names it as a tool, but only the files that it loads will show its site.
    ToolWithoutSite(String),
    /// An alias such as `@staging` chooses its site, which the files that it loads will show.
    ToolWithAlias(String),
    /// It is a tool from elsewhere, which the link of its site does not name.
    UnlistedTool(String),
    /// It has a linked parent, but neither a link nor a `.env`. That parent may have meant it to get a variable.
    UnlinkedChild,
    /// No link covers it.
    NoLink,
    /// It belongs to an application with its own `.env` inside the linked one.
    Nested,
    /// It is a `.phar` or lies in `vendor`, and the link does not name it.
    LooksLikeTool(String),
    /// `CFGSTORE_LINK=on` has overruled the guess that it is a tool.
    SwitchedOnTool,
    /// The link covers it.
    Linked,
    /// Its parent has this `cfgstore.environment`, and its own link is another one or missing.
    ParentHasSetting(String),
    /// It asks for this `APP_ENV`, which is not the stored one.
    OtherAppEnv(String),
    /// A container asks for this `APP_ENV`, which is neither the stored one nor one for tests. Its web requests would
    /// get the variables, and its commands none.
    ContainerAppEnv(String),
}

impl Reason {
    /// Returns the reason's name in the JSON of `cfgctl env explain`, which never changes.
    pub fn code(&self) -> &'static str {
        match self {
            Reason::Documents => "documents",
            Reason::UnreadableLinks(_) => "unreadable_links",
            Reason::TestRunner => "test_runner",
            Reason::UnderTestRunner => "under_test_runner",
            Reason::EnvRun(_) => "env_run",
            Reason::SwitchedOff | Reason::ServerSwitchedOff => "switched_off",
            Reason::LooksLikeTest => "looks_like_test",
            Reason::Composer => "composer",
            Reason::Tool(_) => "tool",
            Reason::NamesOtherSite(_) => "names_other_site",
            Reason::ChildOfTool => "child_of_tool",
            Reason::ToolWithoutSite(_) => "tool_without_site",
            Reason::ToolWithAlias(_) => "tool_with_alias",
            Reason::UnlistedTool(_) => "unlisted_tool",
            Reason::UnlinkedChild => "unlinked_child",
            Reason::NoLink => "no_link",
            Reason::Nested => "nested_application",
            Reason::LooksLikeTool(_) => "looks_like_tool",
            Reason::SwitchedOnTool => "switched_on",
            Reason::Linked => "linked",
            Reason::ParentHasSetting(_) => "parent_has_setting",
            Reason::OtherAppEnv(_) | Reason::ContainerAppEnv(_) => "other_app_env",
        }
    }

    /// Returns the outcome for a program that a link concerns.
    #[inline]
    pub(crate) fn outcome(&self) -> LinkOutcome {
        use Reason::*;
        match self {
            Linked | SwitchedOnTool | Tool(_) | ChildOfTool => LinkOutcome::Variables,
            TestRunner | UnderTestRunner | EnvRun(_) | SwitchedOff | ServerSwitchedOff | LooksLikeTest
            | LooksLikeTool(_) | OtherAppEnv(_) => LinkOutcome::Withheld,
            Documents | Composer | ToolWithoutSite(_) | ToolWithAlias(_) | UnlistedTool(_)
            | UnlinkedChild | NoLink | Nested => LinkOutcome::Untouched,
            UnreadableLinks(_) | NamesOtherSite(_) | ParentHasSetting(_) | ContainerAppEnv(_) => {
                LinkOutcome::Stopped
            }
        }
    }

    /// Returns whether PHP logs the reason at the start, because the user may expect the variables.
    #[inline]
    pub fn is_logged(&self) -> bool {
        use Reason::*;
        matches!(
            self,
            ServerSwitchedOff | LooksLikeTest | UnlinkedChild | Nested | LooksLikeTool(_) | OtherAppEnv(_)
        )
    }

    /// Returns whether the children of a command must get no linked variables either.
    pub fn excludes_children(&self) -> bool {
        use Reason::*;
        matches!(
            self,
            TestRunner | UnderTestRunner | EnvRun(_) | SwitchedOff | LooksLikeTest | OtherAppEnv(_)
        )
    }
}
