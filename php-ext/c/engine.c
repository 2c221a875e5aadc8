/* Functions around engine macros, which Rust cannot call. src/engine/sys.rs declares them. */
#include "php.h"
#include "SAPI.h"
#include "zend_attributes.h"
#include "zend_enum.h"
#include "zend_exceptions.h"
#include "zend_interfaces.h"

#if PHP_VERSION_ID < 80200
# define zend_atomic_bool_load(flag) (*(flag))
# define zend_atomic_bool_store(flag, value) (*(flag) = (value))
#endif

bool cfg_has_exception(void)
{
	return EG(exception) != NULL;
}

bool cfg_is_preloading(void)
{
	return (CG(compiler_options) & ZEND_COMPILE_PRELOAD) != 0;
}

bool cfg_has_request_method(void)
{
	return SG(request_info).request_method != NULL;
}

const char *cfg_cookie_header(void)
{
	return SG(request_info).cookie_data;
}

bool cfg_is_list(HashTable *array)
{
	return zend_array_is_list(array);
}

/* The "real" peak would include memory that the worker has kept from earlier requests. */
size_t cfg_peak_memory(void)
{
	return zend_memory_peak_usage(false);
}

bool cfg_has_interrupt(void)
{
	return zend_atomic_bool_load(&EG(vm_interrupt));
}

/* Runs the handlers of pcntl_async_signals(), or stops the script if its time limit has passed. */
void cfg_run_interrupt(void)
{
	zend_atomic_bool_store(&EG(vm_interrupt), false);
	if (zend_atomic_bool_load(&EG(timed_out))) {
		zend_timeout();
	} else if (zend_interrupt_function) {
		zend_interrupt_function(EG(current_execute_data));
	}
}

/* Adds #[SensitiveParameter], which PHP 8.1 does not have. */
void cfg_mark_sensitive(zend_function *function, uint32_t index)
{
#if PHP_VERSION_ID >= 80200
	zend_add_parameter_attribute(function, index, ZSTR_KNOWN(ZEND_STR_SENSITIVEPARAMETER), 0);
#endif
}

bool cfg_is_true(zval *value)
{
	return i_zend_is_true(value);
}

/* As in PHP code, a key such as "1" is the integer 1 in these two functions. The engine reads the first byte even
 * of an empty key, for which Rust passes a dangling pointer. */
zval *cfg_array_find(HashTable *array, const char *key, size_t length)
{
	return zend_symtable_str_find(array, length ? key : "", length);
}

void cfg_array_insert(HashTable *array, const char *key, size_t length, zval *value)
{
	Z_TRY_ADDREF_P(value);
	zend_symtable_str_update(array, length ? key : "", length, value);
}

/* Returns the value of an enum case, or its name if it has none. Returns NULL for anything else. */
zval *cfg_enum_value(zval *value)
{
	if (Z_TYPE_P(value) != IS_OBJECT || !(Z_OBJCE_P(value)->ce_flags & ZEND_ACC_ENUM)) {
		return NULL;
	}
	zend_object *object = Z_OBJ_P(value);
	return object->ce->enum_backing_type == IS_UNDEF ? zend_enum_fetch_case_name(object) : zend_enum_fetch_case_value(object);
}

/*
 * Sets result to the string that an object stands for, if any. Collections, dates and Eloquent's models are Stringable
 * too, but a rule would silently misread their strings. Only exit() leaves an exception behind.
 */
void cfg_string_value(zval *object, zval *result)
{
	const zend_class_entry *ce = Z_OBJCE_P(object);
	const zend_class_entry *date = zend_hash_str_find_ptr(CG(class_table), ZEND_STRL("datetimeinterface"));
	if (!ce->__tostring || instanceof_function(ce, zend_ce_traversable) || (date && instanceof_function(ce, date))) {
		return;
	}
	zend_string *text = zval_try_get_string(object);
	if (text && instanceof_function(ce, zend_ce_arrayaccess) && (ZSTR_VAL(text)[0] == '{' || ZSTR_VAL(text)[0] == '[')) {
		zend_string_release(text);
	} else if (text) {
		ZVAL_STR(result, text);
	} else if (EG(exception) && instanceof_function(EG(exception)->ce, zend_ce_throwable)) {
		zend_clear_exception();
	}
}
