/* The parameters of internal functions. PHP 8.6 has changed their layout, and the signatures of their parsers. */
#include "php.h"

#if PHP_VERSION_ID >= 80600
# define C_STRING(text) ((text) ? ZSTR_VAL(text) : NULL)
#else
# define C_STRING(text) (text)
#endif

const char *cfg_parameter_name(const zend_function *function, uint32_t index)
{
	return C_STRING(function->internal_function.arg_info[index].name);
}

/* Returns the default as PHP code, or NULL if the parameter has none. */
const char *cfg_parameter_default(const zend_function *function, uint32_t index)
{
	return C_STRING(function->internal_function.arg_info[index].default_value);
}

bool cfg_parse_long(zval *argument, zend_long *result, uint32_t number)
{
	return zend_parse_arg_long(argument, result, NULL, false, number);
}

bool cfg_parse_double(zval *argument, double *result, uint32_t number)
{
	return zend_parse_arg_double(argument, result, NULL, false, number);
}

bool cfg_parse_bool(zval *argument, bool *result, uint32_t number)
{
	return zend_parse_arg_bool(argument, result, NULL, false, number);
}

bool cfg_parse_string(zval *argument, zend_string **result, uint32_t number)
{
	return zend_parse_arg_str(argument, result, false, number);
}

/* Converts the argument in place if that is possible, even under strict_types. */
void cfg_coerce_to_string(zval *argument, uint32_t number)
{
#if PHP_VERSION_ID >= 80600
	zend_parse_arg_str_weak(argument, number);
#else
	zend_string *result;
	zend_parse_arg_str_weak(argument, &result, number);
#endif
}
