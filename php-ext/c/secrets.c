/* Removes secrets from the engine's copies of the settings and the environment. See src/security.rs. */
#include "php.h"
#include "SAPI.h"
#include "php_ini.h"

/* cfg_is_preloading() is still false when this request starts, but opcache has disabled the SAPI's hooks. */
bool cfg_is_preload_request(void)
{
	return sapi_module.register_server_variables == NULL;
}

const char *cfg_master_setting(const char *name)
{
	return zend_ini_string(name, strlen(name), 1);
}

/* Hides a registered setting from get_cfg_var(). */
void cfg_forget_configured(const char *name)
{
	zend_hash_str_del(php_ini_get_configuration_hash(), name, strlen(name));
}

static void mask_value(zend_string **value, unsigned char mask)
{
	if (*value && ZSTR_LEN(*value) > 0) {
		zend_string_release(*value);
		*value = ZSTR_CHAR(mask);
	}
}

/* Hides a registered setting from ini_get(), ini_get_all() and phpinfo(), without calling its handler. */
void cfg_mask_setting(const char *name, unsigned char mask)
{
	zend_ini_entry *entry = zend_hash_str_find_ptr(EG(ini_directives), name, strlen(name));
	/* Equal pointers share one reference. */
	bool is_shared = entry->orig_value == entry->value;

	mask_value(&entry->value, mask);
	if (is_shared) {
		entry->orig_value = entry->value;
	} else {
		mask_value(&entry->orig_value, mask);
	}
}

static void clear_item(zval *array, const char *name)
{
	zval *item = Z_TYPE_P(array) == IS_ARRAY ? zend_hash_str_find(Z_ARR_P(array), name, strlen(name)) : NULL;

	if (item) {
		zval_ptr_dtor(item);
		ZVAL_EMPTY_STRING(item);
	}
}

void cfg_remove_variable(const char *name)
{
#ifdef ZTS
	tsrm_env_lock();
#endif
	unsetenv(name);
#ifdef ZTS
	tsrm_env_unlock();
#endif
	/* Without auto_globals_jit, $_SERVER and $_ENV exist before the extensions start the request. */
	clear_item(&PG(http_globals)[TRACK_VARS_SERVER], name);
	clear_item(&PG(http_globals)[TRACK_VARS_ENV], name);
}
