//! The part of the source that is copied, and its place in the cluster.
//!
//! The other modules use *relative* paths: `""` is the root of the copied subtree, and `"/a"` is its child.

use cfgstore_client::cause;

use crate::arguments::Import;
use crate::failure::Failure;

/// This subtree describes the ensemble itself.
const SYSTEM_PATH: &str = "/zookeeper";

/// The root of a subtree, without a trailing slash.
pub struct Root(String);

impl Root {
    fn new(path: &str) -> Root {
        Root(path.trim_end_matches('/').to_owned())
    }

    pub fn absolute(&self, relative: &str) -> String {
        if self.is_top(relative) {
            "/".to_owned()
        } else {
            [&self.0, relative].concat()
        }
    }

    /// Returns whether the path denotes `/`.
    pub fn is_top(&self, relative: &str) -> bool {
        self.0.is_empty() && relative.is_empty()
    }

    /// Returns `None` for a path outside the subtree.
    pub fn relative<'a>(&self, absolute: &'a str) -> Option<&'a str> {
        let rest = absolute.trim_end_matches('/').strip_prefix(&self.0)?;
        (rest.is_empty() || rest.starts_with('/')).then_some(rest)
    }
}

pub struct Scope {
    pub source: Root,
    pub target: Root,
    excluded: Vec<Root>,
}

impl Scope {
    pub fn new(import: &Import) -> Result<Scope, Failure> {
        let source = Root::new(&import.from.path);
        let mut excluded = Vec::from_iter(source.relative(SYSTEM_PATH).map(Root::new));
        for path in &import.exclude {
            let relative = source.relative(path).filter(|relative| !relative.is_empty());
            excluded.push(Root::new(relative.ok_or_else(|| {
                let root = &import.from.path;
                Failure::invalid(cause!("--exclude {path} is not below {root}").hint("give the full path"))
            })?));
        }
        let target = Root::new(import.to.as_ref().unwrap_or(&import.from.path));
        Ok(Scope {
            source,
            target,
            excluded,
        })
    }

    pub fn includes(&self, relative: &str) -> bool {
        self.excluded.iter().all(|root| root.relative(relative).is_none())
    }
}
