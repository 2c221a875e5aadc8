//! Decoded values that can be returned many times.

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList, PyMappingProxy, PyTuple};
use smallvec::SmallVec;

/// A decoded JSON value whose containers the program never sees.
///
/// Each container lists where it holds other containers. A deep copy is therefore one shallow copy per container,
/// and does not have to inspect the scalars. Nothing here recurses, because the thread's stack may be small.
pub(crate) enum Template {
    Scalar(Py<PyAny>),
    /// The outermost container, and all others. Each of those comes after the ones inside it.
    Containers(Container, Vec<Container>),
}

/// A container, and the keys or indexes of the containers in it.
pub(crate) enum Container {
    Dict(Py<PyDict>, Vec<Py<PyAny>>),
    List(Py<PyList>, Vec<usize>),
}

/// The copies that wait for the copy of their container.
type Copies<'py> = SmallVec<[Bound<'py, PyAny>; 16]>;

impl Template {
    pub fn new(value: &Bound<'_, PyAny>) -> Template {
        let mut pending = Vec::new();
        let Some(outermost) = Container::of(value, &mut pending) else {
            return Template::Scalar(value.clone().unbind());
        };
        let mut inner = Vec::new();
        while let Some(value) = pending.pop() {
            inner.extend(Container::of(&value, &mut pending));
        }
        inner.reverse();
        Template::Containers(outermost, inner)
    }

    /// Returns a deep copy. If `frozen`, dicts become mapping proxies and lists become tuples.
    pub fn copy<'py>(&self, py: Python<'py>, frozen: bool) -> PyResult<Bound<'py, PyAny>> {
        match self {
            Template::Scalar(value) => Ok(value.bind(py).clone()),
            Template::Containers(outermost, inner) => {
                let mut copies = Copies::new();
                for container in inner {
                    let copy = container.copy(py, frozen, &mut copies)?;
                    copies.push(copy);
                }
                outermost.copy(py, frozen, &mut copies)
            }
        }
    }
}

impl Container {
    /// Returns `None` for a scalar. Appends the containers that are directly inside `value` to `pending`.
    fn of<'py>(value: &Bound<'py, PyAny>, pending: &mut Vec<Bound<'py, PyAny>>) -> Option<Container> {
        if let Ok(dict) = value.cast::<PyDict>() {
            let items = dict.iter().map(|(key, item)| (key.unbind(), item));
            return Some(Container::Dict(
                dict.clone().unbind(),
                keys_of_containers(items, pending),
            ));
        }
        let list = value.cast::<PyList>().ok()?;
        let items = list.iter().enumerate();
        Some(Container::List(
            list.clone().unbind(),
            keys_of_containers(items, pending),
        ))
    }

    /// Returns a copy, and takes the containers inside it from the end of `copies`.
    #[inline]
    fn copy<'py>(
        &self,
        py: Python<'py>,
        frozen: bool,
        copies: &mut Copies<'py>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let mut take = || copies.pop().expect("the inner containers are copied first");
        Ok(match self {
            Container::Dict(dict, keys) => {
                let dict = dict.bind(py).copy()?;
                for key in keys.iter().rev() {
                    dict.set_item(key, take())?;
                }
                if frozen {
                    PyMappingProxy::new(py, dict.as_mapping()).into_any()
                } else {
                    dict.into_any()
                }
            }
            Container::List(list, indexes) => {
                let list = list.bind(py).get_slice(0, usize::MAX);
                for index in indexes.iter().rev() {
                    list.set_item(*index, take())?;
                }
                if frozen {
                    PyTuple::new(py, list)?.into_any()
                } else {
                    list.into_any()
                }
            }
        })
    }
}

fn keys_of_containers<'py, K>(
    items: impl Iterator<Item = (K, Bound<'py, PyAny>)>,
    pending: &mut Vec<Bound<'py, PyAny>>,
) -> Vec<K> {
    let mut keys = Vec::new();
    for (key, item) in items {
        if item.is_instance_of::<PyDict>() || item.is_instance_of::<PyList>() {
            keys.push(key);
            pending.push(item);
        }
    }
    keys
}
