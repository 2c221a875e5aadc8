/* Looks at the script that has called the extension, and calls back into it. src/engine/sys.rs declares the functions. */
#include "php.h"
#include "zend_exceptions.h"

static bool is_call(const zend_op *instruction)
{
	switch (instruction->opcode) {
		case ZEND_DO_FCALL:
		case ZEND_DO_ICALL:
		case ZEND_DO_UCALL:
		case ZEND_DO_FCALL_BY_NAME:
			return true;
		default:
			return false;
	}
}

/* These instructions neither use nor keep a result. Debuggers add the first. */
static bool passes_over(const zend_op *instruction)
{
	switch (instruction->opcode) {
		case ZEND_EXT_FCALL_END:
		case ZEND_END_SILENCE:
		case ZEND_VERIFY_RETURN_TYPE:
		case ZEND_NOP:
			return true;
		default:
			return false;
	}
}

static bool takes_result(const zend_op *instruction, const zend_op *call)
{
	return ((instruction->op1_type & (IS_VAR | IS_TMP_VAR)) && instruction->op1.var == call->result.var)
		|| ((instruction->op2_type & (IS_VAR | IS_TMP_VAR)) && instruction->op2.var == call->result.var);
}

static bool only_tests(const zend_op *instruction)
{
	switch (instruction->opcode) {
		case ZEND_FREE:
		case ZEND_JMPZ:
		case ZEND_JMPNZ:
#ifdef ZEND_JMPZNZ
		case ZEND_JMPZNZ:
#endif
		case ZEND_JMPZ_EX:
		case ZEND_JMPNZ_EX:
		case ZEND_BOOL:
		case ZEND_BOOL_NOT:
		case ZEND_TYPE_CHECK:
		case ZEND_INSTANCEOF:
		case ZEND_IS_IDENTICAL:
		case ZEND_IS_NOT_IDENTICAL:
		case ZEND_IS_EQUAL:
		case ZEND_IS_NOT_EQUAL:
			return true;
		case ZEND_CAST:
			return instruction->extended_value == _IS_BOOL;
		default:
			return false;
	}
}

/* Recognises `if ($config->lock('a')->isHeld())`. Elsewhere, that expression is a way to ask whether a lock is free. */
static bool tests_is_held(const zend_op *instruction)
{
	if (instruction->opcode != ZEND_INIT_METHOD_CALL || instruction->op2_type != IS_CONST
		|| !zend_string_equals_literal_ci(Z_STR_P(RT_CONSTANT(instruction, instruction->op2)), "isHeld")) {
		return false;
	}
	const zend_op *call = instruction + 1, *next = instruction + 2;
	return is_call(call) && takes_result(next, call)
		&& (next->opcode == ZEND_JMPZ || next->opcode == ZEND_JMPNZ || next->opcode == ZEND_BOOL_NOT);
}

/* Returns whether the script only tests or drops the result of the running method. It follows that result through the
 * functions that only return it, such as a facade. */
bool cfg_drops_result(void)
{
	const zend_execute_data *frame = EG(current_execute_data);
	while ((frame = frame->prev_execute_data) && frame->func && ZEND_USER_CODE(frame->func->type)) {
		const zend_op *call = frame->opline;
		if (!call || !is_call(call)) {
			return false;
		}
		if (call->result_type == IS_UNUSED) {
			return true;
		}

		/* Every function ends with a return, so there is a further instruction. */
		const zend_op *next = call + 1;
		while (passes_over(next)) {
			next++;
		}
		if (!takes_result(next, call)) {
			return false;
		}
		if (next->opcode != ZEND_RETURN) {
			return only_tests(next) || tests_is_held(next);
		}
	}
	return false;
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

/* Calls a callback with one argument. After an exception, the result is null. */
void cfg_call(zval *callback, zval *argument, zval *result)
{
	call_user_function(NULL, NULL, callback, result, 1, argument);
	if (Z_ISREF_P(result)) {
		zend_unwrap_reference(result);
	} else if (Z_ISUNDEF_P(result)) {
		ZVAL_NULL(result);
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

/* Runs the handlers of the signals that pcntl has queued, if it is loaded. */
void cfg_dispatch_signals(void)
{
	zend_function *dispatch = zend_hash_str_find_ptr(CG(function_table), ZEND_STRL("pcntl_signal_dispatch"));
	if (dispatch && dispatch->type == ZEND_INTERNAL_FUNCTION) {
		zend_call_known_function(dispatch, NULL, NULL, NULL, 0, NULL, NULL);
	}
}
