/* Reaches the state of a queue worker's loop. src/env/restart/sys.rs declares these functions. */
#include "php.h"
#include <math.h>

/* The file name that PHP reports for the code of cfg_call_with_loop(). */
#define OWN_CODE "cfgstore"

static bool is_named(const zend_string *name, const char *wanted, size_t length)
{
	return name && ZSTR_LEN(name) == length && memcmp(ZSTR_VAL(name), wanted, length) == 0;
}

static bool is_method_of(const zend_execute_data *frame, const char *class, size_t length)
{
	const zend_function *function = frame->func;
	return function && ZEND_USER_CODE(function->type) && function->common.scope
		&& is_named(function->common.scope->name, class, length) && Z_TYPE(frame->This) == IS_OBJECT;
}

/* Returns the outermost running method of a class, or NULL. */
static zend_execute_data *loop_frame(const char *class, size_t length)
{
	zend_execute_data *found = NULL;
	for (zend_execute_data *frame = EG(current_execute_data); frame; frame = frame->prev_execute_data) {
		if (is_method_of(frame, class, length)) {
			found = frame;
		}
	}
	return found;
}

uint32_t cfg_count_calls(const char *class, size_t length, const char *method)
{
	uint32_t count = 0;
	for (const zend_execute_data *frame = EG(current_execute_data); frame; frame = frame->prev_execute_data) {
		count += is_method_of(frame, class, length) && is_named(frame->func->common.function_name, method, strlen(method));
	}
	return count;
}

static zval *if_defined(zval *value)
{
	ZVAL_DEREF(value);
	return Z_TYPE_P(value) == IS_UNDEF ? NULL : value;
}

static zval *property_of(zend_object *object, const char *name)
{
	const zend_property_info *property = zend_hash_str_find_ptr(&object->ce->properties_info, name, strlen(name));
	/* A virtual property has the offset -1. */
	if (!property || (property->flags & ZEND_ACC_STATIC) || property->offset == (uint32_t)-1) {
		return NULL;
	}
	return if_defined(OBJ_PROP(object, property->offset));
}

/* Returns a declared property of any visibility, or NULL. */
zval *cfg_property(const zval *object, const char *name)
{
	return object && Z_TYPE_P(object) == IS_OBJECT ? property_of(Z_OBJ_P(object), name) : NULL;
}

/* Returns a local variable of a class's outermost running method, or else a property of its object. If no method of the
 * class runs, any of its objects serves. Returns NULL if there is no such variable. It runs no PHP code. */
zval *cfg_variable_of(const char *class, size_t length, const char *name)
{
	zend_execute_data *frame = loop_frame(class, length);
	if (frame) {
		const zend_op_array *code = &frame->func->op_array;
		for (int index = 0; index < code->last_var; index++) {
			if (is_named(code->vars[index], name, strlen(name))) {
				return if_defined(ZEND_CALL_VAR_NUM(frame, index));
			}
		}
		return property_of(Z_OBJ(frame->This), name);
	}

	for (uint32_t handle = 1; handle < EG(objects_store).top; handle++) {
		zend_object *object = EG(objects_store).object_buckets[handle];
		if (IS_OBJ_VALID(object) && is_named(object->ce->name, class, length)) {
			return property_of(object, name);
		}
	}
	return NULL;
}

/* A boolean counts as 0 or 1, and an array as its size. Returns NaN for NULL, and for anything else that is no number. */
double cfg_number(const zval *value)
{
	switch (value ? Z_TYPE_P(value) : IS_NULL) {
	case IS_FALSE:
	case IS_TRUE:
	case IS_LONG:
	case IS_DOUBLE:
		return zval_get_double((zval *) value);
	case IS_STRING:
		return is_numeric_string(Z_STRVAL_P(value), Z_STRLEN_P(value), NULL, NULL, false) ? zval_get_double((zval *) value) : NAN;
	case IS_ARRAY:
		return zend_hash_num_elements(Z_ARRVAL_P(value));
	default:
		return NAN;
	}
}

/* An integer stays one, because a property may have that type. Arrays and objects are left alone. */
void cfg_set_number(zval *value, double number)
{
	if (Z_TYPE_P(value) == IS_LONG) {
		ZVAL_LONG(value, (zend_long) number);
	} else if (Z_TYPE_P(value) <= IS_STRING) {
		zval_ptr_dtor_nogc(value);
		ZVAL_DOUBLE(value, number);
	}
}

/* Returns NULL if the call has no argument. */
zval *cfg_first_argument(zend_execute_data *frame)
{
	return ZEND_CALL_NUM_ARGS(frame) > 0 ? ZEND_CALL_ARG(frame, 1) : NULL;
}

/* Evaluates the code of a closure, calls that with the running object of a class, and returns whether the result is
 * true. It can bail out. */
bool cfg_call_with_loop(const char *class, size_t length, const char *code)
{
	zend_execute_data *frame = loop_frame(class, length);
	zval closure, object, result;
	ZVAL_UNDEF(&closure);
	ZVAL_UNDEF(&result);
	if (!frame || zend_eval_string(code, &closure, OWN_CODE) != SUCCESS) {
		return false;
	}
	ZVAL_OBJ(&object, Z_OBJ(frame->This));
	call_user_function(NULL, NULL, &closure, &result, 1, &object);
	bool is_true = Z_TYPE(result) == IS_TRUE;
	zval_ptr_dtor(&result);
	zval_ptr_dtor(&closure);
	return is_true;
}

/* Returns whether the caller is code of cfg_call_with_loop(). */
bool cfg_caller_is_own_code(const zend_execute_data *frame)
{
	const zend_function *caller = frame->prev_execute_data ? frame->prev_execute_data->func : NULL;
	return caller && ZEND_USER_CODE(caller->type) && is_named(caller->op_array.filename, ZEND_STRL(OWN_CODE));
}

/* The kernel cannot tell, because the engine installs a handler of its own. It can bail out. */
bool cfg_handles_signal(int signal)
{
	zend_function *function = zend_hash_str_find_ptr(CG(function_table), ZEND_STRL("pcntl_signal_get_handler"));
	if (!function) {
		return false;
	}
	zval number, handler;
	ZVAL_LONG(&number, signal);
	zend_call_known_function(function, NULL, NULL, &handler, 1, &number, NULL);
	bool is_callable = Z_TYPE(handler) >= IS_STRING;
	zval_ptr_dtor(&handler);
	return is_callable;
}

/* Returns the place of the function with which pcntl ends a request, or NULL. */
void *cfg_pcntl_request_shutdown(void)
{
	zend_module_entry *module = zend_hash_str_find_ptr(&module_registry, ZEND_STRL("pcntl"));
	return module && module->request_shutdown_func ? &module->request_shutdown_func : NULL;
}

/* Returns the place of a built-in class's constructor, or NULL. The name is in lower case. */
zif_handler *cfg_constructor_handler(const char *class)
{
	zend_class_entry *entry = zend_hash_str_find_ptr(CG(class_table), class, strlen(class));
	zend_function *function = entry ? entry->constructor : NULL;
	return function && function->type == ZEND_INTERNAL_FUNCTION ? &function->internal_function.handler : NULL;
}
