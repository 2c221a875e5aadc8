//! The Python module `cfgstore`, a thin layer over [`cfgstore_local::Store`].
//!
//! The documentation is written for Python's `help()`. `cfgstore.pyi` has the types, and a test compares it
//! with the module. Every call that blocks releases the GIL.

mod aio;
mod argument;
mod cache;
mod caller;
mod client;
mod detach;
mod dropped;
mod encode;
mod entry;
mod errors;
mod exit;
mod fastcall;
mod feed;
mod flag;
mod gevent;
mod gil_cell;
mod handle;
mod history;
mod lock;
mod memo;
mod reader;
mod recipes;
mod request;
mod services;
mod status;
mod template;
mod trace;
mod transaction;
mod typed;
mod value;
mod value_watch;
mod wait;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use cfgstore_client::seal::Source;
use cfgstore_client::{LiveKeyring, Options, Secret, SecuritySettings, Selection};
use cfgstore_local::releases::ReleaseMode;
use cfgstore_local::{ReadOptions, Store};
use cfgstore_server::embedded;
use pyo3::prelude::*;

use crate::argument::{Key, Seconds};
use crate::client::Client;
use crate::errors::{IntoPython, invalid};

/// Opens a store and returns a Client. Keep it for the life of the program, and share it between threads.
///
/// address is one of:
/// - "": the embedded store of this host, which is started if it is not running. Without a data directory,
///   /etc/cfgstore/client.conf (or $CFGSTORE_CONFIG) may name another store.
/// - "unix:///path": the agent or member behind that socket.
/// - "http://a:2379,http://b:2379": members of a cfgstore or etcd cluster. Every read is a request. If this
///   process is killed, its locks stay held until their ttl expires.
/// - "https://a:2379,https://b:2379": the same, with TLS.
/// - "agent:http://a:2379,http://b:2379": the same members, through one agent for all processes of this host.
///   The agent is started if necessary, and releases a lock as soon as its process exits.
/// - "embedded:/dir": a member inside this process, with its files in that directory. It stops when its last
///   client, watch and lock is closed.
///
/// Options (times are in seconds):
/// - prefix is added to every key and removed in results. Like a layer, it must not end in a letter or digit.
/// - layers is a list of 1 to 8 prefixes in its place. A read takes the first that has the key, and a watch covers
///   all. Everything else, including entry() and get_bytes(), uses the first. With merge, a document is applied to
///   those of later layers as a JSON merge patch (RFC 7396), instead of hiding them.
/// - data_dir is the directory of the embedded store and of started agents.
/// - cfgstored is the binary to start, and autostart is whether to start it.
/// - client_name identifies this program in the server's logs. It is not verified.
/// - call_timeout limits a whole request, connect_timeout one attempt to connect, and start_timeout the start
///   of cfgstored.
/// - keyring encrypts and decrypts secrets. It is a file path, "env:NAME" or "command:PROGRAM ARGUMENT…".
///   With "", reads return sealed values and variables as they are stored.
/// - seed is a file that a started agent serves until a member responds.
/// - linearizable sends every read to the server instead of reading from shared memory.
/// - max_staleness makes reads raise Unavailable once the mirror has not been known to be current for that
///   long. The agent confirms it every second, so use at least 3. The age is checked once a second.
/// - release is whether reads from the mirror see the new values of canary releases: "off", "request" (each job is
///   randomly assigned, and counted), "host" (while the step includes this host) or "canary" (always).
/// - user logs in with password, or with the first line of password_file. They default to $CFGSTORE_USER,
///   $CFGSTORE_PASSWORD and $CFGSTORE_PASSWORD_FILE.
/// - ca_file replaces the system's certificate authorities, cert_file and key_file are the client certificate,
///   and server_name replaces the host when a member's certificate is checked. They default to
///   $CFGSTORE_CACERT, $CFGSTORE_CERT, $CFGSTORE_KEY and $CFGSTORE_SERVER_NAME.
///
/// This does not connect, except that "embedded:" waits until its member is ready.
#[pyfunction]
#[pyo3(signature = (
    address="", *, prefix=Key::default(), data_dir=None, cfgstored=None, autostart=true, client_name="",
    call_timeout=Seconds(Duration::from_secs(5)), connect_timeout=Seconds(Duration::from_secs(1)),
    start_timeout=Seconds(Duration::from_secs(10)), keyring=None, seed=None, linearizable=false,
    max_staleness=None, user=None, password=None, password_file=None, ca_file=None, cert_file=None,
    key_file=None, server_name=None, layers=None, merge=false, release="off",
), text_signature = "(address='', *, prefix='', data_dir=None, cfgstored=None, autostart=True, client_name='', \
    call_timeout=5.0, connect_timeout=1.0, start_timeout=10.0, keyring=None, seed=None, linearizable=False, \
    max_staleness=None, user=None, password=None, password_file=None, ca_file=None, cert_file=None, \
    key_file=None, server_name=None, layers=None, merge=False, release='off')")]
#[allow(clippy::too_many_arguments, reason = "keyword arguments of Python")]
fn open(
    py: Python<'_>,
    address: &str,
    prefix: Key,
    data_dir: Option<std::path::PathBuf>,
    cfgstored: Option<std::path::PathBuf>,
    autostart: bool,
    client_name: &str,
    call_timeout: Seconds,
    connect_timeout: Seconds,
    start_timeout: Seconds,
    keyring: Option<std::path::PathBuf>,
    seed: Option<std::path::PathBuf>,
    linearizable: bool,
    max_staleness: Option<Seconds>,
    user: Option<String>,
    password: Option<String>,
    password_file: Option<std::path::PathBuf>,
    ca_file: Option<std::path::PathBuf>,
    cert_file: Option<std::path::PathBuf>,
    key_file: Option<std::path::PathBuf>,
    server_name: Option<String>,
    layers: Option<Vec<Key>>,
    merge: bool,
    release: &str,
) -> PyResult<Py<Client>> {
    let release = ReleaseMode::parse(release.as_bytes()).ok_or_else(|| {
        invalid(
            py,
            format!("release is {release:?}; expected {}", ReleaseMode::NAMES),
        )
    })?;
    let keeps_wrappers = keyring
        .as_ref()
        .is_some_and(|location| location.as_os_str().is_empty());
    let keyring = keyring
        .filter(|_| !keeps_wrappers)
        .map(|location| Source::parse(location.as_os_str()))
        .transpose();
    let keyring = keyring.map_err(|error| invalid(py, error))?;
    let security = SecuritySettings {
        user,
        password: password.map(Secret::new),
        password_file,
        ca_file,
        cert_file,
        key_file,
        server_name,
    };
    let own = Selection {
        endpoints: address.to_owned(),
        data_dir,
        security: security.or(SecuritySettings::from_environment()),
        ..Selection::default()
    };
    let selected = own.or_else(Selection::of_host).into_python(py)?;
    let (address, data_dir) = (selected.endpoints, selected.data_dir);
    let (tls, credentials) = selected.security.resolve().into_python(py)?;
    let mut options = Options {
        tls,
        credentials,
        prefix: prefix.0,
        data_dir,
        cfgstored,
        autostart,
        seed,
        client_name: client_name.to_owned(),
        call_timeout: call_timeout.0,
        connect_timeout: connect_timeout.0,
        start_timeout: start_timeout.0,
        keyring: keyring.map(|source| Arc::new(LiveKeyring::new(source))),
        ..Options::default()
    };
    let mut reads = ReadOptions {
        linearizable,
        max_staleness: max_staleness.map(|limit| limit.0),
        layers: None,
        release,
        keeps_wrappers,
    };
    let layers = layers.map(|layers| layers.into_iter().map(|layer| layer.0).collect());
    reads
        .set_layers(layers, merge, &mut options.prefix)
        .into_python(py)?;
    let store = wait::waiting_untraced(py, move || {
        let opened = cfgstore_client::on_spare_stack(|| embedded::Store::open(&address, options))?;
        Store::new(opened.client().clone(), reads, opened)
    })?;
    Client::create(py, handle::Handle::new(store.into_python(py)?))
}

/// Stops the in-process members at exit, so that they shut down cleanly even if a client was not closed.
#[pyfunction]
fn _end_members(py: Python<'_>) {
    py.detach(embedded::end_all);
}

/// Configuration that is the same on every machine: get, put, watch, lock.
///
/// ```python
/// import cfgstore
/// with cfgstore.open() as config:
///     config.put("database", {"host": "db1"})
///     config.get("database")["host"]
/// ```
///
/// Reads use the mirror, this host's copy of the store in shared memory, and include the client's own writes.
/// Writes from other hosts appear after a short delay; Client.sync() waits for them.
///
/// Values are JSON: put() encodes and get() decodes. A value that is not JSON is returned as str if it is
/// UTF-8, and otherwise as bytes. get_bytes() and put_bytes() skip the conversion. Keys are str or bytes. A
/// key that is not UTF-8 is returned with surrogate escapes, like a file name.
///
/// Every failure raises a subclass of cfgstore.Error; see its attributes retryable and maybe_committed.
///
/// A request joins the active trace of ddtrace or OpenTelemetry. To choose the trace yourself, set the context
/// variable cfgstore.trace_headers to a mapping with "traceparent" and, optionally, "tracestate".
///
/// Threads may share all objects. After os.fork(), the child may continue to use them: a client reconnects,
/// and a watch resumes at its position. A lock stays with the parent and raises LockLost in the child. A
/// member inside the parent ("embedded:") is reachable while the parent lives. The child may close all
/// descriptors that it inherits, before its first call.
///
/// A lock fences the writes of the thread, task or greenlet that holds it: once the lock is lost, they store nothing and
/// raise LockLost. See help(cfgstore.Lock).
///
/// For asyncio, the attribute aio of an object offers its methods as coroutines:
///
/// ```python
/// async with await config.aio.lock("import", wait=30):
///     await config.aio.set("database.host", "db2")
/// ```
///
/// Cancelling such a call ends its wait within 0.1 s, and releases a lock or job that it had just acquired. A write may
/// still happen, but only while the locks that fence it are held. A watch loses no change. The cancellation of upgrade()
/// or rebalance() arrives once the call has ended. After upgrade(), the caller still holds the lock, as a read
/// lock unless the upgrade had just succeeded.
///
/// Each call uses a thread, except that a watch waits in the event loop. A loop runs at most 32 calls at a time. Calls
/// that take wait, and those that release or close something, do not count and start at once. A direct read after a
/// write can block the loop for a second plus one request.
///
/// Once gevent has patched the select module, every call that waits lets other greenlets run. Each such call
/// except a watch uses a thread and two descriptors. A call in gevent's hub, where signal handlers can run, blocks the
/// process. So does closing the last user of a client, while it stops an "embedded:" member, or for at most a second
/// while it releases a lock.
///
/// If the program exits while daemon threads are in a call, they stop where they are, and the exit status is the
/// program's.
#[pymodule(gil_used = true)]
fn cfgstore(module: &Bound<'_, PyModule>) -> PyResult<()> {
    let py = module.py();
    module.add("__version__", cfgstore_client::VERSION)?;
    module.add_function(wrap_pyfunction!(open, module)?)?;
    module.add("trace_headers", trace::headers_variable(py)?)?;
    errors::add_to(module)?;
    value::initialize(py)?;
    dropped::release_at_exit()?;
    module.add_class::<reader::Reader>()?;
    module.add_class::<reader::View>()?;
    module.add_class::<Client>()?;
    fastcall::install(py)?;
    module.add_class::<entry::Entry>()?;
    module.add_class::<flag::FlagDetails>()?;
    module.add_class::<history::HistoryEntry>()?;
    module.add_class::<status::Status>()?;
    module.add_class::<status::MirrorStatus>()?;
    module.add_class::<watch::Watch>()?;
    module.add_class::<watch::Change>()?;
    module.add_class::<value_watch::ValueWatch>()?;
    module.add_class::<lock::Lock>()?;
    module.add_class::<recipes::LeaderLatch>()?;
    module.add_class::<recipes::DoubleBarrier>()?;
    module.add_class::<recipes::Job>()?;
    module.add_class::<recipes::Share>()?;
    module.add_class::<services::Services>()?;
    module.add_class::<services::ServiceWatch>()?;
    module.add_class::<transaction::Transaction>()?;
    py.import("atexit")?
        .call_method1("register", (wrap_pyfunction!(_end_members, module)?,))?;
    Ok(())
}
