/* The engine macros that cfgstore.env and links need. src/env/sys.rs declares these functions. */
#include "php.h"
#include "SAPI.h"
#include "ext/standard/info.h"

/* Returns NULL if the function is missing or disabled. */
zif_handler *cfg_function_handler(const char *name)
{
	zend_function *function = zend_hash_str_find_ptr(CG(function_table), name, strlen(name));
	return function && function->type == ZEND_INTERNAL_FUNCTION ? &function->internal_function.handler : NULL;
}

zend_auto_global_callback *cfg_superglobal_callback(const char *name)
{
	zend_auto_global *global = zend_hash_str_find_ptr(CG(auto_globals), name, strlen(name));
	return &global->auto_global_callback;
}

/* Returns NULL if the engine has not created it yet. */
zval *cfg_superglobal(bool is_server)
{
	zend_string *name = ZSTR_KNOWN(is_server ? ZEND_STR_AUTOGLOBAL_SERVER : ZEND_STR_AUTOGLOBAL_ENV);
	return zend_hash_find_deref(&EG(symbol_table), name);
}

static bool is_tracked(const zval *array, int track)
{
	return Z_TYPE(PG(http_globals)[track]) == IS_ARRAY && Z_ARR(PG(http_globals)[track]) == Z_ARR_P(array);
}

/* Returns the array, ready for more string keys. A superglobal stays shared with the engine, on which Phar relies. */
HashTable *cfg_reserve(zval *array, uint32_t more)
{
	if (is_tracked(array, TRACK_VARS_SERVER) || is_tracked(array, TRACK_VARS_ENV)) {
		HT_ALLOW_COW_VIOLATION(Z_ARR_P(array));
	} else {
		SEPARATE_ARRAY(array);
	}
	HashTable *table = Z_ARR_P(array);
	if (!(HT_FLAGS(table) & HASH_FLAG_PACKED)) {
		zend_hash_extend(table, table->nNumUsed + more, false);
	}
	return table;
}

void cfg_replace_with_copy(zval *value, HashTable *table)
{
	HashTable *copy = zend_array_dup(table);
	zval_ptr_dtor_nogc(value);
	ZVAL_ARR(value, copy);
}

void cfg_replace_with_string(zval *value, const char *bytes, size_t length)
{
	zend_string *string = zend_string_init(bytes, length, false);
	zval_ptr_dtor_nogc(value);
	ZVAL_NEW_STR(value, string);
}

/* Unlike other changes for a request, php-fpm does not record those from FastCGI parameters, and never undoes them. */
bool cfg_is_fastcgi_change(const zend_ini_entry *entry, int stage)
{
	return stage == ZEND_INI_STAGE_ACTIVATE && !entry->modified && SG(server_context);
}

void cfg_set_response_code(int code)
{
	SG(sapi_headers).http_response_code = code;
}

const char *cfg_script_path(void)
{
	return SG(request_info).path_translated;
}

/* Returns NULL after the last one. The first is the script, as it was typed. */
const char *cfg_argument(int position)
{
	return position < SG(request_info).argc ? SG(request_info).argv[position] : NULL;
}

/* Returns $_SERVER['SCRIPT_FILENAME'], or NULL. It can bail out. */
const char *cfg_script_filename(void)
{
	zend_is_auto_global(ZSTR_KNOWN(ZEND_STR_AUTOGLOBAL_SERVER));
	const zval *server = &PG(http_globals)[TRACK_VARS_SERVER];
	if (Z_TYPE_P(server) != IS_ARRAY) {
		return NULL;
	}
	const zval *path = zend_hash_str_find(Z_ARR_P(server), ZEND_STRL("SCRIPT_FILENAME"));
	return path && Z_TYPE_P(path) == IS_STRING ? Z_STRVAL_P(path) : NULL;
}

/* Returns NULL unless the web server or the pool sets the variable. */
const char *cfg_server_variable(const char *name, size_t length)
{
	return sapi_module.getenv ? sapi_module.getenv(name, length) : getenv(name);
}

/* A value of NULL stores false, which hides a variable of the process. */
void cfg_set_variable(HashTable *table, const char *name, size_t name_length, const char *value, size_t value_length)
{
	zval entry;
	if (value) {
		ZVAL_STRINGL(&entry, value, value_length);
	} else {
		ZVAL_FALSE(&entry);
	}
	zend_symtable_str_update(table, name, name_length, &entry);
}

/* Removes the names that a table hides from an array into which it was just copied. */
void cfg_remove_hidden(zval *array, HashTable *table)
{
	zend_string *name;
	const zval *value;
	ZEND_HASH_FOREACH_STR_KEY_VAL(table, name, value) {
		if (name && Z_TYPE_P(value) == IS_FALSE) {
			zend_hash_del(Z_ARR_P(array), name);
		}
	} ZEND_HASH_FOREACH_END();
}

static const php_stream_wrapper_ops *plain_files;
static bool (*may_read_file)(const char *path);

static bool may_read_relative(const char *path)
{
	char directory[MAXPATHLEN], absolute[2 * MAXPATHLEN];
	if (!VCWD_GETCWD(directory, sizeof(directory))) {
		return true;
	}
	snprintf(absolute, sizeof(absolute), "%s/%s", directory, path);
	return may_read_file(absolute);
}

static php_stream *open_watched(php_stream_wrapper *wrapper, const char *path, const char *mode, int options,
	zend_string **opened_path, php_stream_context *context STREAMS_DC)
{
	if (mode[0] == 'r' && !(path[0] == '/' ? may_read_file(path) : may_read_relative(path))) {
		return NULL;
	}
	return plain_files->stream_opener(wrapper, path, mode, options, opened_path, context STREAMS_REL_CC);
}

/* Calls a function with the absolute path of each local file that PHP opens to read, whether by fopen(), require or
 * any other function. */
void cfg_watch_reads(bool (*may_read)(const char *path))
{
	static php_stream_wrapper_ops watched;
	if (plain_files) {
		return;
	}
	may_read_file = may_read;
	plain_files = php_plain_files_wrapper.wops;
	watched = *plain_files;
	watched.stream_opener = open_watched;
	php_plain_files_wrapper.wops = &watched;
}

bool cfg_prints_fatal_errors(void)
{
	return (EG(error_reporting) & E_ERROR) && (PG(display_errors) || (PG(log_errors) && !PG(error_log)));
}

const zend_string *cfg_file_name(const zend_file_handle *file)
{
	return file->filename;
}

/* Returns NULL unless one of PHP's own functions or methods is running. */
const zend_string *cfg_running_function(void)
{
	const zend_function *function = EG(current_execute_data) ? EG(current_execute_data)->func : NULL;
	return function && function->type == ZEND_INTERNAL_FUNCTION ? function->common.function_name : NULL;
}

/* Returns the class that declares the caller at this depth, or NULL. */
const zend_string *cfg_calling_class(const zend_execute_data *frame, uint32_t depth)
{
	for (; frame && depth > 0; depth--) {
		frame = frame->prev_execute_data;
	}
	return frame && frame->func && frame->func->common.scope ? frame->func->common.scope->name : NULL;
}

/* Returns whether the caller is a method whose object has this boolean in a public property. It runs no PHP code. */
bool cfg_caller_has(const zend_execute_data *frame, const char *name, bool wanted)
{
	const zend_execute_data *caller = frame->prev_execute_data;
	if (!caller || Z_TYPE(caller->This) != IS_OBJECT) {
		return false;
	}
	zend_object *object = Z_OBJ(caller->This);
	const zend_property_info *property = zend_hash_str_find_ptr(&object->ce->properties_info, name, strlen(name));
	/* A virtual property has the offset -1. */
	if (!property || (property->flags & ZEND_ACC_STATIC) || property->offset == (uint32_t)-1) {
		return false;
	}
	zval *value = OBJ_PROP(object, property->offset);
	ZVAL_DEREF(value);
	return Z_TYPE_P(value) == (wanted ? IS_TRUE : IS_FALSE);
}

/* Returns whether a frame is that of a function or method with this name. */
bool cfg_frame_is(const zend_execute_data *frame, const char *name)
{
	const zend_function *function = frame ? frame->func : NULL;
	return function && function->common.function_name && strcmp(ZSTR_VAL(function->common.function_name), name) == 0;
}

bool cfg_caller_is(const zend_execute_data *frame, const char *name)
{
	return cfg_frame_is(frame->prev_execute_data, name);
}

/* Returns whether the caller, which must be a function, has an object as its first argument. */
bool cfg_caller_got_object(const zend_execute_data *frame)
{
	zend_execute_data *caller = frame->prev_execute_data;
	return caller->func->common.num_args > 0 && ZEND_CALL_NUM_ARGS(caller) > 0
		&& Z_TYPE_P(ZEND_CALL_ARG(caller, 1)) == IS_OBJECT;
}

/* phpinfo() without the section that lists $_SERVER and $_ENV. */
void cfg_phpinfo_without_variables(zend_execute_data *execute_data, zval *return_value)
{
	zend_long sections = PHP_INFO_ALL;
	if (zend_parse_parameters(ZEND_NUM_ARGS(), "|l", &sections) == SUCCESS) {
		php_output_start_default();
		php_print_info((int)(sections & ~PHP_INFO_VARIABLES));
		php_output_end();
		RETVAL_TRUE;
	}
}

int cfg_exit_status(void)
{
	return EG(exit_status);
}

/* PHP exports these for its own SAPIs, but the headers of older versions lack them. */
extern PHPAPI char *php_ini_opened_path;
extern PHPAPI char *php_ini_scanned_files;

/* This and the following functions return NULL if there is no such text. */
const char *cfg_main_ini_file(void)
{
	return php_ini_opened_path;
}

/* A comma and a line break separate them. */
const char *cfg_further_ini_files(void)
{
	return php_ini_scanned_files;
}

/* The settings of -d, as the lines of an ini file. */
const char *cfg_ini_arguments(void)
{
	return sapi_module.ini_entries;
}

bool cfg_is_starting_request(void)
{
	return SG(server_context) && PG(during_request_startup);
}

const char *cfg_string_constant(const char *name)
{
	const zval *value = zend_get_constant_str(name, strlen(name));
	return value && Z_TYPE_P(value) == IS_STRING ? Z_STRVAL_P(value) : NULL;
}
