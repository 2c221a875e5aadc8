//! The PHP class `Cfgstore\View`, whose reads all see one revision of the store for as long as the object lives.
//!
//! It shares the raw [getters](super::getters) with `Cfgstore\Client`, and tells them through [`Origin`] where to read.
//!
//! In the methods of that trait, `view` is the number of the snapshot in which a cached value was current. A `stamp`
//! takes its place if a gradual release has decided the value.
//!
//! [`FrozenView`] holds the snapshot, and a [`Scope`] is the cache of the values below the client's prefix.

use bytes::Bytes;
use ext_php_rs::builders::ClassBuilder;
use ext_php_rs::flags::MethodFlags;
use ext_php_rs::types::ZendObject;
use ext_php_rs::{php_class, php_impl};

use super::entry::Entry;
use super::flags;
use super::getters::{self, Origin};
use crate::engine::arguments::{EMPTY, Optional, Text};
use crate::engine::class::{self, private_constructor};
use crate::engine::convert::{Converted, Map, Return, method};
use crate::failure::{Failure, Result};
use crate::read::{FrozenView, Reader, Scope};

#[php_class]
#[php(name = "Cfgstore\\View", modifier = add_raw_methods)]
#[derive(Default)]
pub struct View {
    /// `None` if a client did not create the object.
    pub frozen: Option<FrozenView>,
}

fn add_raw_methods(builder: ClassBuilder) -> ClassBuilder {
    getters::signatures::<View>()
        .into_iter()
        .chain(flags::signatures::<View>())
        .fold(private_constructor(builder), |builder, method| {
            builder.method(method, MethodFlags::Public)
        })
}

impl Origin for View {
    const FOLLOWS: bool = false;

    #[inline(always)]
    unsafe fn of<'a>(object: *mut ZendObject) -> &'a View {
        // SAFETY: the caller passes the object of a method of this class.
        unsafe { class::native(object) }
    }

    #[inline(always)]
    unsafe fn cache(&self) -> Option<&Scope> {
        Some(&self.frozen.as_ref()?.scope)
    }

    #[inline(always)]
    fn is_fixed_at(&self, _: &Scope, view: u64) -> bool {
        self.frozen.as_ref().is_some_and(|frozen| frozen.is_at(view))
    }

    #[inline(always)]
    fn has_chosen(&self, _: &Scope, stamp: u64) -> bool {
        self.frozen
            .as_ref()
            .is_some_and(|frozen| frozen.has_chosen(stamp))
    }

    fn reader(&self) -> Result<Reader> {
        let message = r"The Cfgstore\View was not created by Cfgstore\Client::view()";
        self.frozen
            .as_ref()
            .ok_or_else(|| Failure::of_class("Error", message))?
            .reader()
    }
}

#[php_impl]
impl View {
    #[php(defaults(prefix = EMPTY))]
    fn all(&self, prefix: Optional<&[u8]>) -> Return<Converted<Map<'_>>> {
        method(|| self.reader()?.all(prefix.0).map(Converted::new))
    }

    #[php(defaults(prefix = EMPTY))]
    fn tree(&self, prefix: Optional<&[u8]>) -> Return<Converted<Map<'_>>> {
        method(|| self.reader()?.tree(prefix.0).map(Converted::new))
    }

    fn section(&self, name: Text) -> Return<Converted<Map<'_>>> {
        method(|| self.reader()?.section(name.0).map(Converted::new))
    }

    fn keys(&self, prefix: Text, from: Text) -> Return<Vec<Bytes>> {
        method(|| self.reader()?.keys(prefix.0, from.0))
    }

    fn entry(&self, key: Text) -> Return<Entry> {
        method(|| Entry::read(&self.reader()?, key.0))
    }

    fn cache_key(&self) -> Return<String> {
        method(|| self.reader()?.cache_key())
    }
}
