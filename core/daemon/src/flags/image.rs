//! Drops those default flags of the server's container image that conflict with what the user has set.
//!
//! The image's `CMD` passes some flags, and marks them with `--image-defaults`. Like any flags, they outrank the user's
//! environment variables. But nobody has chosen them, so they must not keep the server from starting.

use std::ffi::OsString;

use cfgstore_client::join_token;
use cfgstore_os::data_dir;

use super::Flags;
use super::sources::{flag_names_in, variable_to_flag};

impl Flags {
    /// Parses the flags like [`Flags::read`]. If they are an image's defaults and the server would refuse to start with
    /// all of them, it leaves out those that conflict with the environment.
    pub(super) fn read_with_image_defaults(
        arguments: &[OsString],
        environment: &[(OsString, OsString)],
    ) -> Result<Flags, clap::Error> {
        let all_flags = Flags::read(arguments.to_vec(), environment.to_vec())?;
        if !all_flags.image_defaults || all_flags.can_start() {
            return Ok(all_flags);
        }

        // The command is the program, --image-defaults, and pairs of a flag and its value.
        let (fixed_start, defaults) = arguments.split_at(2.min(arguments.len()));
        let read_with = |pairs: &[&[OsString]]| {
            Flags::read([fixed_start, &pairs.concat()].concat(), environment.to_vec())
        };
        let set_by_variables = Vec::from_iter(
            environment
                .iter()
                .filter_map(variable_to_flag)
                .map(|(name, _)| name),
        );

        // Add the defaults one by one. Skip one if a variable sets the same flag, and take it back if the server could
        // not start with it.
        let mut kept = Vec::new();
        for pair in defaults.chunks(2) {
            if flag_names_in(pair)
                .iter()
                .any(|name| set_by_variables.contains(name))
            {
                continue;
            }
            kept.push(pair);
            if !read_with(&kept)?.can_start() {
                kept.pop();
            }
        }
        read_with(&kept)
    }

    /// Returns whether these flags pass the checks of the server's start.
    fn can_start(&self) -> bool {
        // A host with a join token gets its addresses and certificates from that, so its settings are not complete yet.
        if join_token::is_set() || data_dir::read_host_role(&self.data_dir()).has_joined {
            return self.check_for_joining().is_ok() && self.member_config().is_ok();
        }
        self.member_config().is_ok_and(|config| config.validate().is_ok())
    }
}
