//! Lets the user's variables beat the default flags of the server's container image.
//!
//! The image's `CMD` passes some flags after `--image-defaults`. Nobody has chosen them, so they must neither weaken
//! what a variable asks for, nor keep the server from starting.

use std::ffi::OsString;

use cfgstore_client::join_token;
use cfgstore_os::data_dir;

use super::Flags;
use super::sources::{CONFIG_FILE_FLAG, flag_names_in, variable_to_flag};

impl Flags {
    /// Parses the flags like [`Flags::read`]. Of an image's defaults, it leaves out those that conflict with the
    /// environment.
    pub(super) fn read_with_image_defaults(
        arguments: &[OsString],
        environment: &[(OsString, OsString)],
    ) -> Result<Flags, clap::Error> {
        // The image's command is the program, the marker, and pairs of a flag and its value.
        let (program, defaults) = match arguments {
            [program, marker, defaults @ ..] if marker == "--image-defaults" => (program, defaults),
            _ => return Flags::read(arguments.to_vec(), environment.to_vec()),
        };
        let read_with = |pairs: &[Vec<OsString>]| {
            Flags::read(
                [vec![program.clone()], pairs.concat()].concat(),
                environment.to_vec(),
            )
        };
        let of_variables = read_with(&[])?;
        let wants_tls = of_variables
            .tls
            .for_clients()
            .is_ok_and(|tls| tls.is_set() || tls.cert_auth);
        let set_by_variables = Vec::from_iter(
            environment
                .iter()
                .filter_map(variable_to_flag)
                .map(|(name, _)| name),
        );

        // A configuration file replaces all other flags.
        if set_by_variables.iter().any(|name| name == CONFIG_FILE_FLAG) {
            return Ok(of_variables);
        }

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
            kept.push(if wants_tls { with_tls(pair) } else { pair.to_vec() });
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

/// Turns the `http://` URLs among the arguments into `https://` ones.
fn with_tls(arguments: &[OsString]) -> Vec<OsString> {
    let secured = |argument: &OsString| match argument.to_str() {
        Some(text) => text.replace("http://", "https://").into(),
        None => argument.clone(),
    };
    arguments.iter().map(secured).collect()
}
