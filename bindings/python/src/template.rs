//! Decoded values that can be returned many times.

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList, PyMappingProxy, PyTuple};

/// Limits the recursion in this module, so that it fits on a small thread stack.
const MAX_DEPTH: usize = 256;

/// A decoded JSON value whose containers the program never sees.
///
/// Each container lists the containers inside it. A deep copy is therefore one shallow copy per container,
/// and does not have to inspect the scalars.
pub(crate) enum Template {
    Scalar(Py<PyAny>),
    Dict(Py<PyDict>, Vec<(Py<PyAny>, Template)>),
    List(Py<PyList>, Vec<(usize, Template)>),
}

impl Template {
    /// Returns `None` if the value is nested too deeply.
    pub fn new(value: &Bound<'_, PyAny>) -> Option<Template> {
        Template::at_depth(value, 0)
    }

    fn at_depth(value: &Bound<'_, PyAny>, depth: usize) -> Option<Template> {
        if depth > MAX_DEPTH {
            None
        } else if let Ok(dict) = value.cast::<PyDict>() {
            let items = dict.iter().map(|(key, item)| (key.unbind(), item));
            Some(Template::Dict(dict.clone().unbind(), containers(items, depth)?))
        } else if let Ok(list) = value.cast::<PyList>() {
            let items = list.iter().enumerate();
            Some(Template::List(list.clone().unbind(), containers(items, depth)?))
        } else {
            Some(Template::Scalar(value.clone().unbind()))
        }
    }

    /// Returns a deep copy. If `frozen`, dicts become mapping proxies and lists become tuples.
    pub fn copy<'py>(&self, py: Python<'py>, frozen: bool) -> PyResult<Bound<'py, PyAny>> {
        Ok(match self {
            Template::Scalar(value) => value.bind(py).clone(),
            Template::Dict(dict, nested) => {
                let dict = dict.bind(py).copy()?;
                for (key, item) in nested {
                    dict.set_item(key, item.copy(py, frozen)?)?;
                }
                if frozen {
                    PyMappingProxy::new(py, dict.as_mapping()).into_any()
                } else {
                    dict.into_any()
                }
            }
            Template::List(list, nested) => {
                let list = list.bind(py).get_slice(0, usize::MAX);
                for (index, item) in nested {
                    list.set_item(*index, item.copy(py, frozen)?)?;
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

fn containers<'py, K>(
    items: impl Iterator<Item = (K, Bound<'py, PyAny>)>,
    depth: usize,
) -> Option<Vec<(K, Template)>> {
    items
        .filter(|(_, item)| item.is_instance_of::<PyDict>() || item.is_instance_of::<PyList>())
        .map(|(key, item)| Some((key, Template::at_depth(&item, depth + 1)?)))
        .collect()
}
