//! Remembers how this PHP was started, and starts it again in that way, as the same process.

use std::convert::Infallible;
use std::ffi::{CStr, CString, OsStr, OsString, c_char, c_int};
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::{env, fs, io, ptr};

use cfgstore_links::deployment::is_same_file;

use super::signals;

const OWN_PROGRAM: &str = "/proc/self/exe";
/// PHP opens only a few files before it runs the script, and those get the lowest free descriptors.
const LOW_DESCRIPTORS: RawFd = 64;

/// What a process has got from its parent, and PHP or the application may change.
pub struct Origin {
    /// It is empty in a command that is not linked, and without `/proc`.
    command: OnceLock<Command>,
    variables: Vec<(OsString, OsString)>,
    directory: PathBuf,
    /// The low descriptors that the parent has not passed on.
    free_descriptors: Vec<RawFd>,
    umask: libc::mode_t,
    /// `nohup` ignores SIGHUP, for example. The engine puts a handler in its place, which an exec would reset.
    pub ignored_signals: Vec<c_int>,
}

/// The part of the origin that comes from `/proc`.
struct Command {
    program: PathBuf,
    /// Each argument ends with a NUL byte.
    line: Vec<u8>,
    /// The descriptors that the parent has passed on.
    descriptors: Vec<RawFd>,
}

impl Origin {
    /// Must run at module startup, before the engine handles signals and opens the script. Every command pays for
    /// this, so it reads no file.
    pub fn capture() -> io::Result<Origin> {
        // SAFETY: only one thread runs, so nobody creates a file between the two calls.
        let umask = unsafe {
            let umask = libc::umask(0);
            libc::umask(umask);
            umask
        };
        Ok(Origin {
            command: OnceLock::new(),
            variables: env::vars_os().collect(),
            directory: env::current_dir()?,
            free_descriptors: free_descriptors()?,
            umask,
            ignored_signals: signals::ignored(),
        })
    }

    /// Completes the origin. It should run before the script, whose process title would overwrite the command line.
    pub fn read_command(&self) -> io::Result<()> {
        let line = fs::read("/proc/self/cmdline")?;
        // A script that gets its link late may have set a title already, which leaves only one word.
        if line.split(|byte| *byte == 0).nth(1).is_none_or(<[u8]>::is_empty) {
            return Err(io::ErrorKind::InvalidData.into());
        }

        let mut descriptors = inheritable_descriptors()?;
        descriptors.retain(|descriptor| !self.free_descriptors.contains(descriptor));
        let _ = self.command.set(Command {
            program: own_program()?,
            line,
            descriptors,
        });
        Ok(())
    }

    /// Returns whether PHP and the directory still exist. A deployment may have deleted the release, for example.
    pub fn exists(&self) -> bool {
        self.command
            .get()
            .is_some_and(|command| command.program.is_file())
            && self.directory.is_dir()
    }

    /// Replaces this program, and gives the new one a further variable. It returns only after a failure.
    pub fn execute(&self, streams: &StandardStreams, variable: (&str, &str)) -> io::Result<Infallible> {
        let command = self.command.get().ok_or(io::ErrorKind::NotFound)?;
        let program = CString::new(command.program.as_os_str().as_bytes())?;
        let words = command.line.split_inclusive(|byte| *byte == 0);
        let arguments = Vec::from_iter(words.filter_map(|word| CStr::from_bytes_with_nul(word).ok()));

        let mut lines = vec![CString::new(format!("{}={}", variable.0, variable.1))?];
        for (name, value) in &self.variables {
            lines.push(CString::new([name.as_bytes(), b"=", value.as_bytes()].concat())?);
        }

        env::set_current_dir(&self.directory)?;
        // SAFETY: null stands for all streams.
        unsafe { libc::fflush(ptr::null_mut()) };
        streams.restore();
        for descriptor in inheritable_descriptors()? {
            if !command.descriptors.contains(&descriptor) {
                // SAFETY: the call takes no pointer.
                unsafe { libc::fcntl(descriptor, libc::F_SETFD, libc::FD_CLOEXEC) };
            }
        }

        let arguments = null_terminated(arguments.into_iter());
        let variables = null_terminated(lines.iter().map(CString::as_c_str));
        // SAFETY: no handler is installed, and both lists consist of C strings that outlive the call, and a null.
        unsafe {
            for signal in &self.ignored_signals {
                libc::signal(*signal, libc::SIG_IGN);
            }
            libc::umask(self.umask);
            libc::execve(program.as_ptr(), arguments.as_ptr(), variables.as_ptr());
        }
        Err(io::Error::last_os_error())
    }
}

/// Copies of the descriptors 0 to 2, which some versions of PHP close at the end of the script.
pub struct StandardStreams(Vec<(RawFd, OwnedFd)>);

impl StandardStreams {
    pub fn save() -> StandardStreams {
        let copy = |descriptor: RawFd| {
            // SAFETY: if the descriptor is closed, the copy merely fails.
            let stream = unsafe { BorrowedFd::borrow_raw(descriptor) };
            Some((descriptor, stream.try_clone_to_owned().ok()?))
        };
        StandardStreams((0..=2).filter_map(copy).collect())
    }

    pub fn restore(&self) {
        for (descriptor, copy) in &self.0 {
            // SAFETY: the call takes no pointer, and no PHP code runs any more.
            unsafe { libc::dup2(copy.as_raw_fd(), *descriptor) };
        }
    }
}

/// Returns the path of PHP. It prefers the one that was executed, such as the symbolic link `php` to `php8.2`, because
/// that gives the process its name.
fn own_program() -> io::Result<PathBuf> {
    // SAFETY: the entry is null, or a C string that lasts as long as the process.
    let executed = unsafe {
        let name = libc::getauxval(libc::AT_EXECFN) as *const c_char;
        name.as_ref().map(|name| CStr::from_ptr(name))
    };
    match executed.map(|name| Path::new(OsStr::from_bytes(name.to_bytes()))) {
        Some(path) if is_same_file(path, Path::new(OWN_PROGRAM)) => std::path::absolute(path),
        // A script with `#!/usr/bin/php` was executed.
        _ => fs::read_link(OWN_PROGRAM),
    }
}

/// Lists the low descriptors that are not open, with one system call.
fn free_descriptors() -> io::Result<Vec<RawFd>> {
    let mut entries = Vec::from_iter((0..LOW_DESCRIPTORS).map(|fd| libc::pollfd {
        fd,
        events: 0,
        revents: 0,
    }));
    // SAFETY: the entries come with their number.
    if unsafe { libc::poll(entries.as_mut_ptr(), entries.len() as libc::nfds_t, 0) } < 0 {
        return Err(io::Error::last_os_error());
    }
    let free = entries.iter().filter(|entry| entry.revents == libc::POLLNVAL);
    Ok(free.map(|entry| entry.fd).collect())
}

/// Lists the descriptors that an exec would leave open.
fn inheritable_descriptors() -> io::Result<Vec<RawFd>> {
    let entries = fs::read_dir("/proc/self/fd")?.flatten();
    let descriptors = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    // SAFETY: the call takes no pointer.
    let has_no_flag = |descriptor: &RawFd| unsafe { libc::fcntl(*descriptor, libc::F_GETFD) } == 0;
    Ok(descriptors.filter(has_no_flag).collect())
}

fn null_terminated<'a>(texts: impl Iterator<Item = &'a CStr>) -> Vec<*const c_char> {
    texts.map(CStr::as_ptr).chain([ptr::null()]).collect()
}
