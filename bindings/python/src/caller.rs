//! Says who makes a call: an asyncio task, a greenlet, or else a thread.
//!
//! A context variable holds the caller. A new task and `asyncio.to_thread` copy the context, and so inherit the locks
//! that their parent has at that moment. A greenlet of gevent gets the variable from a callback. A new thread gets
//! nothing, because Python does not say who has started it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use cfgstore_local::{CallerId, LockRef};
use pyo3::exceptions::PyRuntimeError;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::PyWeakrefReference;

use crate::dropped;
use crate::exit::guard_against_thread_exit;
use crate::wait::imported;

/// The value of the context variable.
#[pyclass(frozen, module = "cfgstore")]
#[derive(Clone)]
pub(crate) struct Caller {
    pub core: cfgstore_local::Caller,
    pub runner: Arc<Runner>,
    /// Set while another thread makes a call for a coroutine. These are the locks that the coroutine had at that time.
    carried_locks: Option<Vec<LockRef>>,
}

/// The task, greenlet or thread that a caller is.
pub(crate) struct Runner {
    pub id: CallerId,
    kind: RunnerKind,
    /// Refers to the task, the greenlet or the [`ThreadToken`].
    object: Py<PyWeakrefReference>,
    is_cancelled: AtomicBool,
}

#[derive(Clone, Copy)]
enum RunnerKind {
    Task,
    Greenlet,
    Thread,
}

/// Lives as long as its thread. Unlike a thread's id, it is not reused.
#[pyclass(frozen, weakref, module = "cfgstore")]
struct ThreadToken;

/// The callback for the end of a task.
#[pyclass(frozen, module = "cfgstore")]
struct OnTaskDone(Arc<Runner>);

impl Caller {
    /// Returns the caller of a call that asks for a lock, or that begins or ends a request. It is in a new turn.
    pub fn asking(py: Python<'_>) -> PyResult<Caller> {
        guard_against_thread_exit();
        let known = Caller::of_context(py)?;
        let known = known.as_ref().map(Bound::get);
        if let Some(carried) = known.filter(|known| known.is_carried()) {
            return Ok(carried.clone());
        }

        let (kind, object) = running(py)?;
        let caller = match known {
            Some(known) if known.runner.is(&object) => Caller {
                core: known.core.next_turn(),
                ..known.clone()
            },
            parent => Caller::new(parent, kind, &object)?,
        };
        variable(py)?.call_method1(intern!(py, "set"), (caller.clone(),))?;
        follow_spawns_of_gevent(py)?;
        Ok(caller)
    }

    /// Returns the locks that fence a write that is called now.
    pub fn fencing_locks(py: Python<'_>) -> PyResult<Vec<LockRef>> {
        let Some(caller) = Caller::of_context(py)? else {
            return Ok(Vec::new());
        };
        let Caller {
            core, carried_locks, ..
        } = caller.get();
        Ok(carried_locks.clone().unwrap_or_else(|| core.locks()))
    }

    /// Returns whether this thread makes the call for a coroutine.
    pub fn is_carried(&self) -> bool {
        self.carried_locks.is_some()
    }

    fn of_context(py: Python<'_>) -> PyResult<Option<Bound<'_, Caller>>> {
        let value = variable(py)?.call_method1(intern!(py, "get"), (py.None(),))?;
        Ok(value.cast_into().ok())
    }

    fn new(parent: Option<&Caller>, kind: RunnerKind, object: &Bound<'_, PyAny>) -> PyResult<Caller> {
        let py = object.py();
        let event_loop = match kind {
            RunnerKind::Task => Some(object.call_method0(intern!(py, "get_loop"))?.as_ptr().addr()),
            RunnerKind::Greenlet | RunnerKind::Thread => None,
        };
        let core = cfgstore_local::Caller::new(parent.map(|parent| &parent.core), event_loop);
        let runner = Arc::new(Runner {
            id: core.id(),
            kind,
            object: PyWeakrefReference::new(object)?.unbind(),
            is_cancelled: AtomicBool::new(false),
        });
        if event_loop.is_some() {
            object.call_method1(intern!(py, "add_done_callback"), (OnTaskDone(runner.clone()),))?;
        }
        Ok(Caller {
            core,
            runner,
            carried_locks: None,
        })
    }
}

#[pymethods]
impl Caller {
    /// Lets this thread, which has a context of its own, make its call for the caller.
    fn act(slf: Bound<'_, Self>) -> PyResult<()> {
        let py = slf.py();
        variable(py)?.call_method1(intern!(py, "set"), (slf,)).map(drop)
    }
}

/// Returns the caller for the thread that will make a coroutine's call. See [`Caller::asking`] for `is_asking`. Other
/// calls need no caller unless it has ever had a lock.
#[pyfunction]
pub(crate) fn carry_caller(py: Python<'_>, is_asking: bool) -> PyResult<Option<Caller>> {
    let caller = if is_asking {
        Some(Caller::asking(py)?)
    } else {
        Caller::of_context(py)?.map(|caller| caller.get().clone())
    };
    Ok(caller.map(|caller| Caller {
        carried_locks: Some(caller.core.locks()),
        ..caller
    }))
}

impl Runner {
    /// Returns whether both are the same task, greenlet or thread, perhaps in different contexts.
    pub fn is_same(&self, py: Python<'_>, other: &Runner) -> bool {
        let object = other.object.bind(py).upgrade();
        self.id == other.id || object.is_some_and(|object| self.is(&object))
    }

    pub fn has_ended(&self, py: Python<'_>) -> PyResult<bool> {
        let Some(object) = self.object.bind(py).upgrade() else {
            return Ok(true);
        };
        match self.kind {
            RunnerKind::Task => object.call_method0(intern!(py, "done"))?.is_truthy(),
            RunnerKind::Greenlet => object.getattr(intern!(py, "dead"))?.is_truthy(),
            RunnerKind::Thread => Ok(false),
        }
    }

    /// Returns whether this is a task that has ended by a cancellation.
    pub fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(Relaxed)
    }

    fn is(&self, object: &Bound<'_, PyAny>) -> bool {
        let own = self.object.bind(object.py()).upgrade();
        own.is_some_and(|own| own.is(object))
    }
}

#[pymethods]
impl OnTaskDone {
    /// `gather()`, `wait()` and `shield()` can lose a lock that was granted just before its task was cancelled.
    fn __call__(&self, task: &Bound<'_, PyAny>) -> PyResult<()> {
        let py = task.py();
        if task.call_method0(intern!(py, "cancelled"))?.is_truthy()? {
            self.0.is_cancelled.store(true, Relaxed);
            dropped::let_go_of_ended();
        }
        Ok(())
    }
}

fn variable(py: Python<'_>) -> PyResult<&Bound<'_, PyAny>> {
    static VARIABLE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let create = || {
        py.import("contextvars")?
            .call_method1("ContextVar", ("cfgstore.caller",))
    };
    Ok(VARIABLE
        .get_or_try_init(py, || create().map(Bound::unbind))?
        .bind(py))
}

/// Returns the running task, or else the running greenlet, or else the token of this thread.
fn running(py: Python<'_>) -> PyResult<(RunnerKind, Bound<'_, PyAny>)> {
    // Another thread may still be importing a module, which then lacks its functions.
    if let Some(asyncio) = imported(intern!(py, "asyncio"))?
        && let Some(current_task) = asyncio.getattr_opt(intern!(py, "current_task"))?
    {
        match current_task.call0() {
            Ok(task) if !task.is_none() => return Ok((RunnerKind::Task, task)),
            // A RuntimeError says that no event loop runs in this thread.
            Err(error) if !error.is_instance_of::<PyRuntimeError>(py) => return Err(error),
            _ => {}
        }
    }

    if let Some(module) = imported(intern!(py, "greenlet"))?
        && let Some(getcurrent) = module.getattr_opt(intern!(py, "getcurrent"))?
    {
        // The main greenlet counts as its thread, which thus stays the same caller when it imports the module.
        let greenlet = getcurrent.call0()?;
        if !greenlet.getattr(intern!(py, "parent"))?.is_none() {
            return Ok((RunnerKind::Greenlet, greenlet));
        }
    }
    Ok((RunnerKind::Thread, thread_token(py)?))
}

fn thread_token(py: Python<'_>) -> PyResult<Bound<'_, PyAny>> {
    static LOCAL: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    // Python code must not run under the lock of `LOCAL`, and gevent's replacement of this class may be Python code.
    let local = match LOCAL.get(py) {
        Some(local) => local,
        None => {
            let local = py.import("_thread")?.call_method0("_local")?;
            LOCAL.get_or_init(py, || local.unbind())
        }
    };
    let (local, name) = (local.bind(py), intern!(py, "token"));
    if !local.hasattr(name)? {
        local.setattr(name, ThreadToken)?;
    }
    local.getattr(name)
}

/// Asks gevent, if the program uses it, to call [`pass_locks_on`] whenever a greenlet starts another.
fn follow_spawns_of_gevent(py: Python<'_>) -> PyResult<()> {
    static IS_FOLLOWING: AtomicBool = AtomicBool::new(false);
    if !IS_FOLLOWING.load(Relaxed)
        && let Some(gevent) = imported(intern!(py, "gevent"))?
        && let Some(class) = gevent.getattr_opt(intern!(py, "Greenlet"))?
    {
        class.call_method1("add_spawn_callback", (wrap_pyfunction!(pass_locks_on, py)?,))?;
        IS_FOLLOWING.store(true, Relaxed);
    }
    Ok(())
}

/// Gives a new greenlet the caller that starts it, if that has locks. A greenlet's context begins empty otherwise.
#[pyfunction]
fn pass_locks_on(child: &Bound<'_, PyAny>) -> PyResult<()> {
    let py = child.py();
    let Some(parent) = Caller::of_context(py)? else {
        return Ok(());
    };
    // Under gevent, the thread that makes a coroutine's call is a greenlet too. It starts no work of the program.
    if parent.get().is_carried() || parent.get().core.locks().is_empty() {
        return Ok(());
    }

    // The program may have given the child a context, which other greenlets could share.
    let given = child.getattr(intern!(py, "gr_context"))?;
    let context = if given.is_none() {
        py.import("contextvars")?.call_method0("Context")?
    } else if given.contains(variable(py)?)? {
        return Ok(());
    } else {
        given.call_method0("copy")?
    };
    context.call_method1("run", (variable(py)?.getattr("set")?, parent))?;
    child.setattr(intern!(py, "gr_context"), context)
}
