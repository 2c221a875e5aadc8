/* Looks at the script that has called the extension, and calls back into it. src/engine/sys.rs declares the functions. */
#include "php.h"
#include "zend_exceptions.h"
#include "zend_fibers.h"
#include "zend_generators.h"
#include "zend_observer.h"

static void (*on_fiber_start)(zend_fiber_context *);
static void (*on_fiber_end)(zend_fiber_context *, zend_fiber_context *);

/* Returns the name of the class whose method or closure has called the extension, or NULL. An anonymous class has none,
 * although PHP names it after its parent. */
const zend_string *cfg_script_class(void)
{
	const zend_execute_data *frame = EG(current_execute_data);
	while (frame && !(frame->func && ZEND_USER_CODE(frame->func->type))) {
		frame = frame->prev_execute_data;
	}
	const zend_class_entry *scope = frame ? frame->func->common.scope : NULL;
	return scope && !(scope->ce_flags & ZEND_ACC_ANON_CLASS) ? scope->name : NULL;
}

zend_fiber_context *cfg_current_fiber(void)
{
	return EG(current_fiber_context);
}

/* Returns what has started or resumed a running fiber, and waits for it. NULL means that it is no Fiber object. */
zend_fiber_context *cfg_fiber_resumer(zend_fiber_context *fiber)
{
	return fiber->kind == zend_ce_fiber ? zend_fiber_from_context(fiber)->caller : NULL;
}

/* PHP calls this before the switch, so `from` is still the current fiber. */
static void on_fiber_switch(zend_fiber_context *from, zend_fiber_context *to)
{
	if (to->status == ZEND_FIBER_STATUS_INIT) {
		on_fiber_start(to);
	}
	if (from->status == ZEND_FIBER_STATUS_DEAD) {
		on_fiber_end(from, to);
	}
}

void cfg_observe_fibers(void (*on_start)(zend_fiber_context *),
	void (*on_end)(zend_fiber_context *, zend_fiber_context *))
{
	on_fiber_start = on_start;
	on_fiber_end = on_end;
	zend_observer_fiber_switch_register(on_fiber_switch);
}

/* Throws unless the argument can be called, and does its work during that call. */
bool cfg_check_callback(zval *callback, uint32_t number)
{
	zend_fcall_info_cache found;
	char *error = NULL;
	bool is_callable = zend_is_callable_ex(callback, NULL, 0, NULL, &found, &error);
	bool is_generator = is_callable && (found.function_handler->common.fn_flags & ZEND_ACC_GENERATOR);

	if (is_callable) {
		zend_release_fcall_info_cache(&found);
	} else {
		zend_argument_type_error(number, "must be a valid callback, %s", error ? error : "but is not");
	}
	if (error) {
		efree(error);
	}
	if (is_generator) {
		zend_argument_type_error(number, "must not be a generator, whose body would run after the call");
	}
	return is_callable && !is_generator;
}

/* Calls a callback with one argument. After an exception, the result is null. It throws if the result is a generator. */
void cfg_call(zval *callback, zval *argument, zval *result)
{
	call_user_function(NULL, NULL, callback, result, 1, argument);
	if (Z_ISREF_P(result)) {
		zend_unwrap_reference(result);
	} else if (Z_ISUNDEF_P(result)) {
		ZVAL_NULL(result);
	}
	if (Z_TYPE_P(result) == IS_OBJECT && Z_OBJCE_P(result) == zend_ce_generator) {
		zval_ptr_dtor(result);
		ZVAL_NULL(result);
		zend_type_error("The callback must not return a generator, whose body would run after the release of the lock; "
			"iterate over it inside the callback");
	}
}

/* Makes an exception the last of the previous ones of the pending exception. exit() is pending too, but has none. */
void cfg_append_exception(zval *exception)
{
	if (Z_TYPE_P(exception) == IS_OBJECT && instanceof_function(EG(exception)->ce, zend_ce_throwable)) {
		zend_exception_set_previous(EG(exception), Z_OBJ_P(exception));
		ZVAL_NULL(exception);
	}
}

/* Takes the pending exception away, as PHP does for a `finally` block. Returns NULL for none, and for exit(). */
zend_object *cfg_suspend_exception(void)
{
	zend_object *exception = EG(exception);
	if (!exception || !instanceof_function(exception->ce, zend_ce_throwable)) {
		return NULL;
	}
	EG(exception) = NULL;
	return exception;
}

/* Makes that exception pending again, or the last of the previous ones of a newer exception. */
void cfg_resume_exception(zend_object *exception)
{
	if (!EG(exception)) {
		EG(exception) = exception;
	} else if (instanceof_function(EG(exception)->ce, zend_ce_throwable)) {
		zend_exception_set_previous(EG(exception), exception);
	} else {
		OBJ_RELEASE(exception);
	}
}

/* Runs the handlers of the signals that pcntl has queued, if it is loaded. */
void cfg_dispatch_signals(void)
{
	zend_function *dispatch = zend_hash_str_find_ptr(CG(function_table), ZEND_STRL("pcntl_signal_dispatch"));
	if (dispatch && dispatch->type == ZEND_INTERNAL_FUNCTION) {
		zend_call_known_function(dispatch, NULL, NULL, NULL, 0, NULL, NULL);
	}
}
