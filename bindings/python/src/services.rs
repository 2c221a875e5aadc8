//! The Python classes for service discovery: `Services`, which registers and looks up instances, and `ServiceWatch`.
//!
//! An *instance* is one running copy of a service. It is registered with the host's agent, which writes it to the
//! store. Look-ups read the mirror.

use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::Duration;

use cfgstore_client::services::{Instance, Query, Registration, ServiceChange};
use cfgstore_client::{Client, Result};
use cfgstore_local::services::{InstanceListing, parse_health, to_json};
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyTuple};

use crate::argument::Seconds;
use crate::errors::IntoPython;
use crate::feed::{SharedWatch, Source};
use crate::gil_cell::GilCell;
use crate::handle::Handle;
use crate::{aio, value};

/// Registers the instances of this host, and looks up those of all hosts. Client.services() creates it. The client's
/// prefix, layers and keyring do not apply.
///
/// An instance is a dict with service, id, host, address, port, status, tags, meta, weights and checks.
#[pyclass(frozen, module = "cfgstore")]
pub(crate) struct Services {
    handle: Arc<Handle>,
    /// Why the last change had not reached the store when its call returned, or `None` if it had.
    pending: GilCell<Option<String>>,
}

/// Converts instances into a Python list of dicts.
fn to_python_list<'py>(py: Python<'py>, instances: &[Instance]) -> PyResult<Bound<'py, PyAny>> {
    value::decode(py, to_json(instances).as_bytes())
}

impl Services {
    pub fn new(handle: Arc<Handle>) -> Services {
        Services {
            handle,
            pending: GilCell::default(),
        }
    }

    /// Makes a call that changes an instance of this host, notes whether that is pending, and returns the instance's
    /// id.
    fn change_instance(
        &self,
        py: Python<'_>,
        call: impl AsyncFnOnce(Client) -> Result<ServiceChange> + Send + 'static,
    ) -> PyResult<String> {
        let ServiceChange { id, pending } = self.handle.call(py, move |store| store.change_service(call))?;
        // An empty `pending` means that the change has reached the store.
        *self.pending.borrow_mut(py) = Some(pending).filter(|reason| !reason.is_empty());
        Ok(id)
    }

    fn look_up(&self, py: Python<'_>, query: Query) -> PyResult<Arc<InstanceListing>> {
        // The local data centre can be read from the mirror. Any other needs a call to the agent.
        if query.datacenter.is_empty() && !query.fallback {
            self.handle.run_read(py, move |store| store.find_service(&query))
        } else {
            self.handle.call(py, move |store| store.find_service(&query))
        }
    }
}

#[pymethods]
impl Services {
    /// Adds an instance to this host, or replaces the one with the same id, and returns the id. It outlives this
    /// process, so give it a check.
    ///
    /// check is a dict such as {"ttl": 10}, {"http": "/health"} or {"tcp": True}, or a list of them. id defaults to
    /// the name, and address to that of the host. weights is a dict with "passing" and "warning". Raises
    /// InvalidArgument if the client's address names members, because only a host's own socket takes registrations.
    #[pyo3(
        signature = (name, port=0, *, tags=Vec::new(), check=None, id=String::new(), address=String::new(), meta=None, weights=None),
        text_signature = "($self, name, port=0, *, tags=(), check=None, id='', address='', meta=None, weights=None)"
    )]
    #[expect(clippy::too_many_arguments, reason = "Python passes them by name")]
    fn register<'py>(
        &self,
        py: Python<'py>,
        name: String,
        port: i64,
        tags: Vec<String>,
        check: Option<Bound<'py, PyAny>>,
        id: String,
        address: String,
        meta: Option<Bound<'py, PyAny>>,
        weights: Option<Bound<'py, PyAny>>,
    ) -> PyResult<String> {
        let fields = PyDict::new(py);
        fields.set_item("name", name)?;
        fields.set_item("port", port)?;
        fields.set_item("tags", tags)?;
        fields.set_item("id", id)?;
        fields.set_item("address", address)?;
        for (field, given) in [("check", check), ("meta", meta), ("weights", weights)] {
            if let Some(given) = given {
                fields.set_item(field, given)?;
            }
        }
        let registration = Registration::parse(&value::encode(&fields)?).into_python(py)?;
        self.change_instance(py, async move |client| {
            client.register_service(&registration).await
        })
    }

    /// Removes an instance of this host. Raises NotFound if there is none.
    fn deregister(&self, py: Python<'_>, id: String) -> PyResult<()> {
        self.change_instance(py, async move |client| client.deregister_service(&id).await)
            .map(drop)
    }

    /// Sets the status of an instance's TTL checks to "passing", "warning" or "critical", and restarts their time.
    /// check_id selects one of them. The note stays on this host. Raises NotFound if there is no such instance.
    #[pyo3(
        signature = (id, status="passing".to_owned(), *, note=String::new(), check_id=String::new()),
        text_signature = "($self, id, status='passing', *, note='', check_id='')"
    )]
    fn heartbeat(
        &self,
        py: Python<'_>,
        id: String,
        status: String,
        note: String,
        check_id: String,
    ) -> PyResult<()> {
        let status = parse_health(&status).into_python(py)?;
        self.change_instance(py, async move |client| {
            client.service_heartbeat(&id, &check_id, status, &note).await
        })
        .map(drop)
    }

    /// Takes an instance out of service for a reason, or with None puts it back. Raises NotFound if there is none.
    fn maintain(&self, py: Python<'_>, id: String, reason: Option<String>) -> PyResult<()> {
        self.change_instance(py, async move |client| {
            client.maintain_service(&id, reason.as_deref()).await
        })
        .map(drop)
    }

    /// Returns why the last change through this object had not reached the store when its call returned, or None if
    /// it had. The agent keeps such a change, and writes it as soon as it can.
    fn pending(&self, py: Python<'_>) -> Option<String> {
        self.pending.borrow_mut(py).clone()
    }

    /// Asks the agent for the instances of this host, whose checks also have their last "output".
    fn local<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let local = self
            .handle
            .run(py, async |client| client.local_services().await)?;
        to_python_list(py, &local.instances)
    }

    /// Returns the healthy instances that have all the tags, or with all=True also the critical ones. Like get(), it
    /// reads the mirror, and works while no server responds.
    ///
    /// A datacenter needs the agent, and so does fallback=True, which tries the other data centres if the first has
    /// no instance. Instances from the agent have "datacenter". Raises NotFound for an unknown data centre.
    #[pyo3(
        signature = (name, *, tags=Vec::new(), all=false, datacenter=String::new(), fallback=false),
        text_signature = "($self, name, *, tags=(), all=False, datacenter='', fallback=False)"
    )]
    fn find<'py>(
        &self,
        py: Python<'py>,
        name: String,
        tags: Vec<String>,
        all: bool,
        datacenter: String,
        fallback: bool,
    ) -> PyResult<Bound<'py, PyAny>> {
        let query = Query {
            name,
            tags,
            all,
            datacenter,
            fallback,
        };
        to_python_list(py, &self.look_up(py, query)?.instances)
    }

    /// Returns one of the instances of find(), chosen at random by weight, or None if none is healthy.
    ///
    /// It is cheaper than find() for a large service, because each call copies what it returns. A client keeps the
    /// results of 128 look-ups, within 8 MiB of JSON, until their instances change.
    #[pyo3(
        signature = (name, *, tags=Vec::new(), datacenter=String::new(), fallback=false),
        text_signature = "($self, name, *, tags=(), datacenter='', fallback=False)"
    )]
    fn pick<'py>(
        &self,
        py: Python<'py>,
        name: String,
        tags: Vec<String>,
        datacenter: String,
        fallback: bool,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        let query = Query {
            name,
            tags,
            all: false,
            datacenter,
            fallback,
        };
        let json = self.look_up(py, query)?.pick().map(Instance::to_json);
        json.map(|json| value::decode(py, json.as_bytes())).transpose()
    }

    /// Returns a ServiceWatch for the result of find() in this data centre. Iteration stops after timeout seconds
    /// without a change; None waits forever.
    #[pyo3(
        signature = (name, *, tags=Vec::new(), all=false, timeout=None),
        text_signature = "($self, name, *, tags=(), all=False, timeout=None)"
    )]
    fn watch(
        &self,
        py: Python<'_>,
        name: String,
        tags: Vec<String>,
        all: bool,
        timeout: Option<Seconds>,
    ) -> PyResult<ServiceWatch> {
        let query = Query {
            name,
            tags,
            all,
            ..Query::default()
        };
        let watch = self.handle.call(py, move |store| store.watch_service(query))?;
        Ok(ServiceWatch(SharedWatch::new(
            watch,
            timeout.map(|timeout| timeout.0),
        )))
    }

    /// The methods of this object as coroutines, such as `await services.aio.heartbeat(id)`. See help(cfgstore).
    #[getter]
    fn aio<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        aio::call(slf.as_any(), "Coroutines")
    }
}

impl Source for cfgstore_local::ServiceWatch {
    type Item = Vec<Instance>;

    fn take(&mut self) -> Result<Option<Vec<Instance>>> {
        self.next(Some(Duration::ZERO))
    }

    fn fd(&mut self) -> Result<i32> {
        Ok(cfgstore_local::ServiceWatch::fd(self)?.as_raw_fd())
    }
}

/// Yields the list of a service's instances: first the present one, and then each new one. Iterate over it with for
/// or async for. A with or async with statement closes it.
#[pyclass(frozen, module = "cfgstore")]
pub(crate) struct ServiceWatch(SharedWatch<cfgstore_local::ServiceWatch>);

impl ServiceWatch {
    fn wait<'py>(&self, py: Python<'py>, timeout: Option<Duration>) -> PyResult<Option<Bound<'py, PyAny>>> {
        self.0
            .wait(py, timeout)?
            .map(|instances| to_python_list(py, &instances))
            .transpose()
    }
}

#[pymethods]
impl ServiceWatch {
    /// Returns the next list, which may be empty, or None after timeout seconds. For the errors, see Watch.next().
    #[pyo3(signature = (timeout=None))]
    fn next<'py>(&self, py: Python<'py>, timeout: Option<Seconds>) -> PyResult<Option<Bound<'py, PyAny>>> {
        self.wait(py, timeout.map(|timeout| timeout.0))
    }

    /// See Watch.fileno(). The descriptor does not announce the first list, so begin with next(0).
    fn fileno(&self, py: Python<'_>) -> PyResult<i32> {
        self.0.fd(py)
    }

    /// Closes the watch. Closing it again does nothing. A running for statement ends, also in another thread,
    /// and a waiting next() raises InvalidArgument.
    fn close(&self) {
        self.0.close();
    }

    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf.get().0.begin_loop();
        slf
    }

    fn __next__<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        let instances = self.0.next_of_loop(py)?;
        instances
            .map(|instances| to_python_list(py, &instances))
            .transpose()
    }

    /// The methods of this object as coroutines, such as `await watch.aio.next(5)`. See help(cfgstore).
    #[getter]
    fn aio<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        aio::call(slf.as_any(), "Coroutines")
    }

    fn __aiter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __anext__<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        let timeout = slf.get().0.timeout.map(|timeout| timeout.as_secs_f64());
        aio::module(slf.py())?.call_method1("next_of_loop", (slf, timeout))
    }

    fn __aenter__<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        aio::call(slf.as_any(), "enter")
    }

    #[pyo3(signature = (*failure))]
    fn __aexit__<'py>(slf: &Bound<'py, Self>, failure: Bound<'py, PyTuple>) -> PyResult<Bound<'py, PyAny>> {
        aio::exit(slf.as_any(), failure)
    }

    fn __enter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __exit__(&self, _kind: &Bound<'_, PyAny>, _error: &Bound<'_, PyAny>, _trace: &Bound<'_, PyAny>) {
        self.close();
    }
}
