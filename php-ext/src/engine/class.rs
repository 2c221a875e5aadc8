//! Registers classes with the builders of ext-php-rs, and adds what the builders cannot declare: typed
//! properties, union types, `static`, `#[SensitiveParameter]` and object handlers.

use std::ffi::CStr;
use std::marker::PhantomData;
use std::mem::offset_of;
use std::ptr;
use std::sync::atomic::{AtomicPtr, Ordering};

use ext_php_rs::builders::{ClassBuilder, EnumBuilder, FunctionBuilder};
use ext_php_rs::class::RegisteredClass;
use ext_php_rs::enum_::RegisteredEnum;
use ext_php_rs::error::Result;
use ext_php_rs::ffi::{self, zend_function};
use ext_php_rs::flags::{ClassFlags, MethodFlags};
use ext_php_rs::types::{ZendClassObject, ZendHashTable, ZendObject, ZendStr, Zval};
use ext_php_rs::zend::{ClassEntry, ExecuteData, ZendObjectHandlers};

use super::convert::{ToPhp, Type, plain};
use super::zval::{self, Shared};
use super::{arguments, protect, sys};
use crate::failure::{self, ignore_panic};

/// Parameters that stack traces must not show: values, their defaults, passwords, and URLs or headers with secrets.
const SENSITIVE_PARAMETERS: [&CStr; 7] = [
    c"value",
    c"bytes",
    c"default",
    c"password",
    c"target",
    c"request",
    c"check",
];

const FINAL: ClassFlags = ClassFlags::Final
    .union(ClassFlags::NoDynamicProperties)
    .union(ClassFlags::NotSerializable);

/// An internal class. The methods that change it may be called only during module startup.
#[derive(Clone, Copy)]
pub struct Class(*mut ClassEntry);

impl Class {
    /// Looks up a class. Unlike `ClassEntry::try_find`, this also works during startup.
    pub fn named(name: &str) -> Class {
        // SAFETY: every PHP thread has a class table.
        Class(lookup(
            unsafe { &*(*ffi::ext_php_rs_compiler_globals()).class_table },
            name,
        ))
    }

    pub fn as_ptr(self) -> *mut ClassEntry {
        self.0
    }

    pub fn entry(self) -> &'static ClassEntry {
        // SAFETY: an internal class lives until the engine shuts down.
        unsafe { &*self.0 }
    }

    pub fn register(
        name: &str,
        flags: ClassFlags,
        build: impl FnOnce(ClassBuilder) -> ClassBuilder,
    ) -> Result<Class> {
        build(ClassBuilder::new(name).flags(flags))
            // The engine keeps pointers into the signatures.
            .registration(|_, signatures| std::mem::forget(signatures))
            .register()?;
        let class = Class::named(name);
        // SAFETY: only one thread runs during startup. PHP 8.1 ignores the flags of the builder.
        unsafe { (*class.0).ce_flags |= flags.bits() };
        Ok(class)
    }

    /// Registers a class that only has properties. See [`data_class`].
    pub fn register_data(name: &str) -> Result<Class> {
        Class::register(name, FINAL, private_constructor)
    }

    /// Registers a `#[php_class]`. Without a modifier, which must add a constructor, it gets a private one.
    ///
    /// The constructor of ext-php-rs would replace the Rust value even while another method uses it. Here
    /// every object starts with `T::default()` and changes only through cells.
    pub fn register_native<T: RegisteredClass + Default>(
        customize: fn(&mut ZendObjectHandlers),
    ) -> Result<Class> {
        let class = Class::register(T::CLASS_NAME, FINAL, |builder| {
            let mut builder = T::BUILDER_MODIFIER.unwrap_or(private_constructor)(builder);
            for (method, flags) in T::method_builders() {
                builder = builder.method(method, flags);
            }
            T::IMPLEMENTS
                .iter()
                .copied()
                .fold(builder, ClassBuilder::implements)
        })?;
        // ext-php-rs recognizes its objects by the address of this table, and has no setter for it.
        let handlers = ptr::from_ref(T::get_metadata().handlers()).expose_provenance();
        // SAFETY: only one thread runs during startup, and no object exists. The handlers are inside a
        // `OnceCell`, so their memory is writable. A function table holds pointers to functions.
        unsafe {
            let handlers = &mut *ptr::with_exposed_provenance_mut::<ZendObjectHandlers>(handlers);
            *handlers = ZendObjectHandlers {
                offset: handlers.offset,
                free_obj: Some(free_object::<T>),
                clone_obj: None,
                compare: Some(sys::zend_objects_not_comparable),
                ..ptr::read(&raw const ffi::std_object_handlers)
            };
            customize(handlers);
            (*class.0).__bindgen_anon_2.create_object = Some(create_object::<T>);
            T::get_metadata().set_ce(&mut *class.0);
            for (_, method) in zval::entries(&class.entry().function_table) {
                complete_signature(method.value.func, true);
            }
        }
        Ok(class)
    }

    /// Adds the types in `mask` to a parameter, which makes it a union.
    pub fn widen_parameter(self, method: &str, index: usize, mask: u32) {
        // SAFETY: the table holds the internal functions of this class.
        unsafe { *parameter_types(lookup(&self.entry().function_table, method), index) |= mask };
    }

    pub fn declare_readonly<T: ToPhp>(self, name: &str) {
        self.declare(
            name,
            T::TYPE,
            zval::undefined(),
            ffi::ZEND_ACC_PUBLIC | sys::ACC_READONLY,
        );
    }

    /// Declares a typed property. `default` must not be refcounted.
    pub fn declare(self, name: &str, declared: Type, mut default: Zval, flags: u32) {
        let intern = |text| -> *mut ZendStr { ZendStr::new_interned(text, true).into_raw() };
        let declared = ffi::zend_type {
            ptr: declared.class.map_or(ptr::null_mut(), intern).cast(),
            type_mask: declared.mask | declared.class.map_or(0, |_| ffi::_ZEND_TYPE_NAME_BIT),
        };
        // SAFETY: the module is starting, and interned names live as long as the class.
        unsafe {
            sys::zend_declare_typed_property(
                self.0,
                intern(name),
                &raw mut default,
                flags,
                ptr::null_mut(),
                declared,
            )
        };
    }

    /// Creates an object without calling its constructor. This may bail out.
    pub fn instantiate(self) -> Zval {
        let mut object = Zval::new();
        // SAFETY: both pointers are valid.
        unsafe { sys::object_init_ex(&raw mut object, self.0) };
        object
    }
}

/// Remembers a class, which saves the lookup by name. Each startup of the module sets it again.
pub struct ClassCell(AtomicPtr<ClassEntry>);

impl ClassCell {
    pub const fn new() -> ClassCell {
        ClassCell(AtomicPtr::new(ptr::null_mut()))
    }

    pub fn set(&self, class: Class) {
        self.0.store(class.0, Ordering::Release);
    }

    pub fn get(&self) -> Class {
        let class = self.0.load(Ordering::Acquire);
        assert!(!class.is_null(), "the class is not registered");
        Class(class)
    }
}

fn lookup<T>(table: &ZendHashTable, name: &str) -> *mut T {
    // SAFETY: the pointer and the length come from a string.
    let found = unsafe { ffi::zend_hash_str_find_ptr_lc(table, name.as_ptr().cast(), name.len()) };
    assert!(!found.is_null(), "{name} is not registered");
    found.cast()
}

pub fn register_enum<T: RegisteredClass + RegisteredEnum>() -> Result<()> {
    let builder = T::CASES
        .iter()
        .fold(EnumBuilder::new(T::CLASS_NAME), EnumBuilder::case);
    builder
        .registration(|class, _| {
            // Enums declared in PHP are final, but some versions omit the flag for internal ones.
            class.ce_flags |= ffi::ZEND_ACC_FINAL;
            T::get_metadata().set_ce(class);
        })
        .register()
}

/// Adds a private constructor, so that only the extension creates objects of the class.
pub fn private_constructor(builder: ClassBuilder) -> ClassBuilder {
    extern "C" fn construct(frame: &mut ExecuteData, _: &mut Zval) {
        arguments::counted(frame, 0, 0);
    }
    builder.method(FunctionBuilder::constructor(construct), MethodFlags::Private)
}

/// Completes the signature of one of the module's global functions.
pub fn complete_function(name: &str) {
    // SAFETY: the engine registers a module's functions before it starts the module.
    unsafe {
        let functions = &*(*ffi::ext_php_rs_compiler_globals()).function_table;
        complete_signature(lookup(functions, name), false)
    };
}

/// Returns the mask of the types that a parameter accepts.
///
/// # Safety
/// `function` must be a function of this module, and the module must be starting.
unsafe fn parameter_types<'a>(function: *mut zend_function, index: usize) -> &'a mut u32 {
    // SAFETY: the signatures are on the heap, and nothing else uses them yet.
    unsafe {
        let function = &(*function).internal_function;
        let parameters = std::slice::from_raw_parts_mut(function.arg_info, function.num_args as usize);
        &mut parameters[index].type_.type_mask
    }
}

/// Marks sensitive parameters, and corrects the types that `Optional` and, with `may_return_this`, `This`
/// declare.
///
/// # Safety
/// See [`parameter_types`].
pub(super) unsafe fn complete_signature(function: *mut zend_function, may_return_this: bool) {
    // SAFETY: names and defaults are C strings, and the return type precedes the first parameter.
    unsafe {
        for index in 0..(*function).internal_function.num_args {
            if SENSITIVE_PARAMETERS.contains(&CStr::from_ptr(sys::cfg_parameter_name(function, index))) {
                sys::cfg_mark_sensitive(function, index);
            }
            let default = sys::cfg_parameter_default(function, index);
            let types = parameter_types(function, index as usize);
            if !default.is_null() && CStr::from_ptr(default) != c"null" && *types & Type::MIXED != Type::MIXED
            {
                *types &= !Type::NULL;
            }
        }
        let returned = &mut (*(*function).internal_function.arg_info.sub(1)).type_.type_mask;
        if may_return_this && *returned == Type::OBJECT {
            *returned = sys::MAY_BE_STATIC;
        }
    }
}

#[inline(always)]
fn container<T>(object: *mut ZendObject) -> *mut ZendClassObject<T> {
    object
        .wrapping_byte_sub(offset_of!(ZendClassObject<T>, std))
        .cast()
}

/// Returns the Rust value of an object without any check.
///
/// # Safety
/// `object` must be an instance of `T`'s class that lives for `'a`.
#[inline(always)]
pub unsafe fn native<'a, T>(object: *mut ZendObject) -> &'a T {
    // SAFETY: `create_object` initializes the value, and `free_object` leaves one in place.
    unsafe { (*container::<T>(object)).obj.as_ref().unwrap_unchecked() }
}

/// Does the same as `ZendClassObject::new`, but skips the properties of a class that has no properties.
unsafe extern "C" fn create_object<T: RegisteredClass + Default>(class: *mut ClassEntry) -> *mut ZendObject {
    // SAFETY: the engine passes the class of `T`, and the allocation has space for both parts.
    unsafe {
        let container: *mut ZendClassObject<T> =
            ffi::ext_php_rs_zend_object_alloc(size_of::<ZendClassObject<T>>(), class).cast();
        let object = &raw mut (*container).std;
        (&raw mut (*container).obj).write(Some(T::default()));
        ffi::zend_object_std_init(object, class);
        if (*class).default_properties_count > 0 {
            ffi::object_properties_init(object, class);
        }
        (*object).handlers = T::get_metadata().handlers();
        object
    }
}

/// Dropping `T` must not run PHP code, which could revive the object through a `WeakReference`.
pub unsafe extern "C" fn free_object<T: Default>(object: *mut ZendObject) {
    // SAFETY: the engine calls this once for each object of `T`'s class. The default value owns nothing.
    unsafe {
        ignore_panic(|| drop((*container::<T>(object)).obj.replace(T::default())));
        ffi::zend_object_std_dtor(object);
    }
}

/// Initializes the properties of a new object in the order of their declaration.
pub fn init_properties<const N: usize>(object: &Zval, values: [Zval; N]) {
    assert!(
        object
            .object()
            .is_some_and(|object| object.get_class_entry().default_properties_count == N as i32)
    );
    for (index, value) in values.into_iter().enumerate() {
        // SAFETY: the object has `N` property slots.
        let slot = unsafe {
            &mut *(&raw mut (*object.value.obj).properties_table)
                .cast::<Zval>()
                .add(index)
        };
        zval::init(slot, value);
    }
}

/// A new object of a `#[php_class]`.
pub struct Object<T>(pub Shared, PhantomData<T>);

impl<T: RegisteredClass + Default> Object<T> {
    pub fn new(value: T) -> failure::Result<Self> {
        // `value` stays outside of the allocation, which may bail out.
        let mut object = protect(|| ZendClassObject::new(T::default()))?;
        object.initialize(value);
        Ok(Object(Shared::new(plain(object)), PhantomData))
    }
}

impl<T: RegisteredClass> ToPhp for Object<T> {
    const TYPE: Type = Type::class(T::CLASS_NAME);

    fn to_php(&self) -> Zval {
        self.0.to_php()
    }
}

/// Converts the name of a Rust field to the name of a PHP property.
pub fn property_name(field: &str) -> String {
    let mut words = field.trim_start_matches("r#").split('_');
    let first = words.next().unwrap_or_default().to_owned();
    words.fold(first, |name, word| {
        name + &word[..1].to_ascii_uppercase() + &word[1..]
    })
}

/// Defines a struct, and a final PHP class of the same name with one readonly property for each field.
macro_rules! data_class {
    ($(#[$doc:meta])* pub struct $name:ident { $($field:ident: $type:ty,)* }) => {
        $(#[$doc])*
        pub struct $name {
            $(pub $field: $type,)*
        }

        const _: () = {
            use $crate::engine::class::{Class, ClassCell, init_properties, property_name};
            use $crate::engine::convert::{ToPhp, Type};

            const NAME: &str = concat!("Cfgstore\\", stringify!($name));
            static CLASS: ClassCell = ClassCell::new();

            impl $name {
                pub fn register() -> ext_php_rs::error::Result<()> {
                    let class = Class::register_data(NAME)?;
                    CLASS.set(class);
                    $(class.declare_readonly::<$type>(&property_name(stringify!($field)));)*
                    Ok(())
                }
            }

            impl ToPhp for $name {
                const TYPE: Type = Type::class(NAME);

                fn to_php(&self) -> ext_php_rs::types::Zval {
                    let object = CLASS.get().instantiate();
                    init_properties(&object, [$(self.$field.to_php()),*]);
                    object
                }
            }
        };
    };
}
pub(crate) use data_class;
