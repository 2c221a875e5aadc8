//! The flags in the `CMD` of the server's image. They outrank variables like any others, but nobody has chosen them.

use std::ffi::OsString;

use cfgstore_client::join_token;
use cfgstore_os::data_dir;

use super::Flags;
use super::sources::{flag_of, names_in};

impl Flags {
    /// Like [`Flags::read`], but leaves out an image's flags if the server would refuse to start with them.
    pub(super) fn read_with_defaults(
        arguments: &[OsString],
        environment: &[(OsString, OsString)],
    ) -> Result<Flags, clap::Error> {
        let complete = Flags::read(arguments.to_vec(), environment.to_vec())?;
        if !complete.image_defaults || complete.can_start() {
            return Ok(complete);
        }
        // The command is the program, --image-defaults, and pairs of a flag and its value.
        let (start, defaults) = arguments.split_at(2.min(arguments.len()));
        let read =
            |pairs: &[&[OsString]]| Flags::read([start, &pairs.concat()].concat(), environment.to_vec());
        let variables = Vec::from_iter(environment.iter().filter_map(flag_of).map(|it| it.0));
        let mut kept = Vec::new();
        for pair in defaults.chunks(2) {
            kept.push(pair);
            if names_in(pair).iter().any(|it| variables.contains(it)) || !read(&kept)?.can_start() {
                kept.pop();
            }
        }
        read(&kept)
    }

    fn can_start(&self) -> bool {
        if join_token::is_set() || data_dir::role(&self.data_dir()).has_joined {
            return self.check_for_joining().is_ok() && self.member_config().is_ok();
        }
        self.member_config().is_ok_and(|it| it.validate().is_ok())
    }
}
