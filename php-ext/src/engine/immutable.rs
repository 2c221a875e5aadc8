//! Builds [immutable PHP values](../../c/value.c) in one block of memory.
//!
//! PHP counts no references to an immutable string or array, so such a value can outlive a request, and processes can
//! share it. A [`ValueLayout`] first lists the parts of a value and adds up their size. The caller then chooses the
//! memory, and [`ValueLayout::place`] fills it. A *table* is PHP's structure for an array.
//!
//! For example, `{"a": [1, 2]}` has five parts: a table with one element, the string `a`, a list with two elements, and
//! the integers 1 and 2.

use std::fmt;
use std::hash::BuildHasher;
use std::mem::ManuallyDrop;
use std::ops::Range;

use cfgstore_client::on_spare_stack;
use ext_php_rs::ffi;
use ext_php_rs::types::Zval;
use foldhash::fast::FixedState;
use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use super::{sys, zval};

/// The size of a cache of recent strings, indexed by one byte of their hash. Records repeat their field names, and a
/// string that is still in this cache is stored only once.
const RECENT_STRINGS: usize = 1 << u8::BITS;

/// One part of a value. A table precedes its elements, and a key its value.
#[derive(Clone, Copy)]
enum Part {
    /// The type and the content of a value that needs no memory of the block: a scalar, or a string or array that is
    /// immutable already.
    Inline(u32, ffi::zend_value),
    /// A string, which is the next `length` bytes of the layout's text. `recent` is its index among the recent strings.
    String { length: usize, recent: u8 },
    /// A repetition of the last string with this index among the recent ones.
    Repeated(u8),
    /// An array that is not empty.
    Table { elements: u32, is_list: bool },
}

/// A value that is ready to be placed.
pub struct ValueLayout {
    parts: Vec<Part>,
    /// The bytes of all strings, one after the other.
    text: Vec<u8>,
    /// Where each recent string is in `text`, by its hash.
    recent: [Option<Range<usize>>; RECENT_STRINGS],
    /// Whether all strings are known to be UTF-8.
    is_utf8: bool,
    size_bytes: usize,
}

impl ValueLayout {
    fn new(is_utf8: bool) -> ValueLayout {
        ValueLayout {
            parts: Vec::new(),
            text: Vec::new(),
            recent: [const { None }; RECENT_STRINGS],
            is_utf8,
            size_bytes: 0,
        }
    }

    /// Lays out what `json_decode($bytes, true)` returns, without the engine's allocation for each string and table.
    ///
    /// Returns `None` for invalid JSON, and for the few inputs that PHP reads differently from serde, such as `TRUE`,
    /// `-0` and deep nesting.
    pub fn of_json(bytes: &[u8]) -> Option<ValueLayout> {
        let mut reader = serde_json::Deserializer::from_str(str::from_utf8(bytes).ok()?);
        let is_utf8 = true;
        let mut layout = ValueLayout::new(is_utf8);
        // Reserve an estimate of one part for every 6 bytes of JSON. Growing the vectors step by step would copy and
        // touch much more memory.
        layout.parts.reserve(bytes.len() / 6);
        layout.text.reserve(bytes.len());
        on_spare_stack(|| layout.deserialize(&mut reader).and_then(|()| reader.end())).ok()?;
        Some(layout)
    }

    /// Lays out a copy of plain data. The copy points to the parts that are immutable already, so they must outlive it.
    pub fn of_value(value: &Zval) -> ValueLayout {
        let is_utf8 = false;
        let mut layout = ValueLayout::new(is_utf8);
        on_spare_stack(|| layout.add_value(value));
        layout
    }

    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// Builds the value.
    ///
    /// # Safety
    /// `memory` must have [`ValueLayout::size_bytes`] writable bytes, aligned to 8, for as long as the result is used.
    pub unsafe fn place(&self, memory: *mut u8) -> Zval {
        let mut placer = Placer {
            parts: self.parts.iter(),
            text: &self.text,
            recent: [const { zval::simple(ffi::IS_UNDEF) }; RECENT_STRINGS],
            is_utf8: self.is_utf8,
            next_free: memory,
        };
        let mut value = zval::simple(ffi::IS_UNDEF);
        // SAFETY: the caller provides the memory that the parts need.
        on_spare_stack(|| unsafe { placer.place_next(&mut value) });
        assert_eq!(placer.next_free.addr() - memory.addr(), self.size_bytes);
        ManuallyDrop::into_inner(value)
    }

    fn add_inline(&mut self, value: &Zval) {
        self.parts.push(Part::Inline(zval::type_of(value), value.value));
    }

    #[inline(always)]
    fn add_string(&mut self, bytes: &[u8]) {
        let recent = FixedState::default().hash_one(bytes) as u8;
        let known = &mut self.recent[usize::from(recent)];
        if known
            .clone()
            .is_some_and(|known| self.text[known].iter().eq(bytes))
        {
            return self.parts.push(Part::Repeated(recent));
        }
        let length = bytes.len();
        *known = Some(self.text.len()..self.text.len() + length);
        self.text.extend_from_slice(bytes);
        self.parts.push(Part::String { length, recent });
        self.size_bytes += sys::cfg_string_size(length);
    }

    /// Adds an array, and calls `add_element` until that returns false.
    fn add_table<E>(
        &mut self,
        is_list: bool,
        mut add_element: impl FnMut(&mut ValueLayout) -> Result<bool, E>,
    ) -> Result<(), E> {
        // The number of elements is known only at the end, so an empty array holds the place until then.
        let position = self.parts.len();
        self.add_inline(&ManuallyDrop::new(zval::empty_array()));
        let mut elements = 0;
        while add_element(self)? {
            elements += 1;
        }
        if elements > 0 {
            self.parts[position] = Part::Table { elements, is_list };
            self.size_bytes += sys::cfg_table_size(elements, is_list);
        }
        Ok(())
    }

    fn add_value(&mut self, value: &Zval) {
        match (zval::as_string(value), zval::as_array(value)) {
            (Some(string), _) if zval::is_refcounted(value) => self.add_string(zval::bytes(string)),
            (_, Some(array)) if zval::is_refcounted(value) => {
                let is_list = sys::cfg_is_list(array);
                let mut entries = zval::keyed_entries(array);
                let Ok(()) = self.add_table::<std::convert::Infallible>(is_list, |layout| {
                    let Some((key, element)) = entries.next() else {
                        return Ok(false);
                    };
                    // `Err` is an integer key, which a list does not store.
                    match key {
                        Ok(name) => layout.add_string(name),
                        Err(_) if is_list => {}
                        Err(index) => layout.add_inline(&zval::integer(index)),
                    }
                    layout.add_value(element);
                    Ok(true)
                });
            }
            _ => self.add_inline(value),
        }
    }

    fn add_scalar<E>(&mut self, kind: u32, value: ffi::zend_value) -> Result<(), E> {
        self.parts.push(Part::Inline(kind, value));
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for &mut ValueLayout {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<(), D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut ValueLayout {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        self.add_scalar(ffi::IS_NULL, ffi::zend_value { lval: 0 })
    }

    fn visit_bool<E>(self, is_true: bool) -> Result<(), E> {
        let kind = if is_true { ffi::IS_TRUE } else { ffi::IS_FALSE };
        self.add_scalar(kind, ffi::zend_value { lval: 0 })
    }

    fn visit_i64<E>(self, lval: i64) -> Result<(), E> {
        self.add_scalar(ffi::IS_LONG, ffi::zend_value { lval })
    }

    fn visit_u64<E: serde::de::Error>(self, number: u64) -> Result<(), E> {
        match i64::try_from(number) {
            Ok(number) => self.visit_i64(number),
            Err(_) => self.visit_f64(number as f64),
        }
    }

    fn visit_f64<E: serde::de::Error>(self, dval: f64) -> Result<(), E> {
        if dval == 0.0 && dval.is_sign_negative() {
            return Err(E::custom("PHP tells -0 from -0.0"));
        }
        self.add_scalar(ffi::IS_DOUBLE, ffi::zend_value { dval })
    }

    fn visit_str<E>(self, text: &str) -> Result<(), E> {
        self.add_string(text.as_bytes());
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let is_list = true;
        self.add_table(is_list, |layout| Ok(items.next_element_seed(layout)?.is_some()))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let is_list = false;
        self.add_table(is_list, |layout| match members.next_key_seed(&mut *layout)? {
            Some(()) => members.next_value_seed(layout).map(|()| true),
            None => Ok(false),
        })
    }
}

/// Writes the parts of a layout into memory, one after the other.
struct Placer<'a> {
    parts: std::slice::Iter<'a, Part>,
    text: &'a [u8],
    recent: [ManuallyDrop<Zval>; RECENT_STRINGS],
    is_utf8: bool,
    /// The first free byte.
    next_free: *mut u8,
}

impl Placer<'_> {
    fn allocate<T>(&mut self, size_bytes: usize) -> *mut T {
        let taken = self.next_free;
        self.next_free = taken.wrapping_add(size_bytes);
        taken.cast()
    }

    /// # Safety
    /// See [`ValueLayout::place`].
    #[inline(always)]
    unsafe fn place_next(&mut self, value: &mut Zval) {
        match *self.parts.next().expect("a table has all its elements") {
            Part::Inline(kind, content) => {
                value.u1.type_info = kind;
                value.value = content;
            }
            Part::Repeated(recent) => zval::copy(value, &self.recent[usize::from(recent)]),
            Part::String { length, recent } => {
                let bytes = self.text.as_ptr();
                let string = self.allocate(sys::cfg_string_size(length));
                self.text = &self.text[length..];
                // SAFETY: the text had `length` bytes, and the string has the memory that it needs.
                unsafe { sys::cfg_place_string(value, string, bytes, length, self.is_utf8) };
                zval::copy(&mut self.recent[usize::from(recent)], value);
            }
            // SAFETY: the caller guarantees the same.
            Part::Table { elements, is_list } => unsafe { self.place_table(value, elements, is_list) },
        }
    }

    /// # Safety
    /// See [`ValueLayout::place`].
    unsafe fn place_table(&mut self, value: &mut Zval, elements: u32, is_list: bool) {
        let table = self.allocate(sys::cfg_table_size(elements, is_list));
        let [mut key, mut element] = [const { zval::simple(ffi::IS_UNDEF) }; 2];
        // SAFETY: the table has memory for its elements, none of which is refcounted.
        unsafe {
            sys::cfg_place_table(table, elements, is_list);
            for _ in 0..elements {
                if !is_list {
                    self.place_next(&mut key);
                }
                self.place_next(&mut element);
                sys::cfg_table_add(table, (!is_list).then_some(&key), &element);
            }
            sys::cfg_freeze_table(value, table);
        }
    }
}
