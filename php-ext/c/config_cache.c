/* The engine macros that Laravel's configuration cache needs. src/env/config_cache/sys.rs declares these functions. */
#include "php.h"
#include "php_ini.h"
#include "zend_extensions.h"
#include "ext/standard/php_var.h"
#include <dlfcn.h>

typedef void (*visitor)(void *context, const char *name, const char *value);

/* Compiles code whose first literal 'CFGSTORE_VALUE' stands for a value. Opcache never sees such code. */
zend_op_array *cfg_compile_with_value(const char *text, size_t length, const zval *value)
{
	zend_string *code = zend_string_init(text, length, false);
#if PHP_VERSION_ID >= 80200
	zend_op_array *compiled = zend_compile_string(code, "cfgstore", ZEND_COMPILE_POSITION_AFTER_OPEN_TAG);
#else
	zend_op_array *compiled = zend_compile_string(code, "cfgstore");
#endif
	zend_string_release(code);
	for (int at = 0; compiled && at < (int) compiled->last_literal; at++) {
		zval *literal = &compiled->literals[at];
		if (Z_TYPE_P(literal) == IS_STRING && zend_string_equals_literal(Z_STR_P(literal), "CFGSTORE_VALUE")) {
			zval_ptr_dtor_nogc(literal);
			ZVAL_COPY(literal, value);
			break;
		}
	}
	return compiled;
}

bool cfg_is_expression_true(const char *text, size_t length)
{
	zval result;
	return zend_eval_stringl(text, length, &result, "cfgstore") == SUCCESS && Z_TYPE(result) == IS_TRUE;
}

static bool is_plain(const zval *value)
{
	if (Z_TYPE_P(value) != IS_ARRAY) {
		return Z_TYPE_P(value) <= IS_STRING;
	}
	const zval *element;
	ZEND_HASH_FOREACH_VAL(Z_ARR_P(value), element) {
		if (!is_plain(element)) {
			return false;
		}
	} ZEND_HASH_FOREACH_END();
	return true;
}

/* Leaves the result alone unless the text has only arrays and scalars. A zero byte must follow the text. */
void cfg_unserialize_plain(zval *result, const unsigned char *text, size_t length)
{
	php_unserialize_data_t state = php_var_unserialize_init();
	zval value;
	ZVAL_UNDEF(&value);
	if (php_var_unserialize(&value, &text, text + length, &state) && is_plain(&value)) {
		ZVAL_COPY(result, &value);
	}
	php_var_unserialize_destroy(state);
	zval_ptr_dtor(&value);
}

void cfg_each_setting(visitor visit, void *context)
{
	const zend_ini_entry *entry;
	ZEND_HASH_FOREACH_PTR(EG(ini_directives), entry) {
		if (entry->value) {
			visit(context, ZSTR_VAL(entry->name), ZSTR_VAL(entry->value));
		}
	} ZEND_HASH_FOREACH_END();
}

static void visit_library(visitor visit, void *context, const char *name, void *handle, const char *symbol)
{
	const void *address = handle ? dlsym(handle, symbol) : NULL;
	Dl_info found;
	if (address && dladdr(address, &found) && found.dli_fname) {
		visit(context, name, found.dli_fname);
	}
}

/* Visits the name and the file of each module that is not built in, after the modules that it needs. */
void cfg_each_module(visitor visit, void *context)
{
	const zend_module_entry *module;
	ZEND_HASH_FOREACH_PTR(&module_registry, module) {
		visit_library(visit, context, module->name, module->handle, "get_module");
	} ZEND_HASH_FOREACH_END();
}

void cfg_each_zend_extension(visitor visit, void *context)
{
	for (const zend_llist_element *element = zend_extensions.head; element; element = element->next) {
		const zend_extension *extension = (const zend_extension *) element->data;
		visit_library(visit, context, extension->name, extension->handle, "zend_extension_entry");
	}
}

const zval *cfg_constant(const char *name)
{
	return zend_get_constant_str(name, strlen(name));
}
