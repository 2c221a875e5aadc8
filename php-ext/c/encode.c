/*
 * Encodes PHP values as JSON, with the engine's own rules for each scalar.
 *
 * This file walks arrays and objects itself. The engine's encoder does not report where in a value it failed,
 * and it accepts objects without content: a Closure, for example, becomes {}. The walk does not recurse, because a
 * fiber's stack may be small.
 */
#include "php.h"
#include "value.h"
#include "zend_exceptions.h"
#include "zend_enum.h"
#include "zend_interfaces.h"
#include "zend_smart_str.h"

#define LEAF_OPTIONS (PHP_JSON_UNESCAPED_SLASHES | PHP_JSON_UNESCAPED_UNICODE | PHP_JSON_UNESCAPED_LINE_TERMINATORS)

/* Set by Rust when the module starts. */
zend_class_entry *cfg_encoding_exception;

bool cfg_has_encoding_exception(void)
{
	return EG(exception) && EG(exception)->ce == cfg_encoding_exception;
}

/* A message quotes about this many bytes of a path. */
#define MAX_PATH_BYTES 100

/* `RepeatsForC` of src/engine/json.rs, whose `Repeats` documents the functions. */
typedef struct repeats {
	size_t (*position)(struct repeats *, size_t written);
	bool (*remember)(struct repeats *, const void *address, size_t start, size_t written);
	void (*forget)(struct repeats *, size_t written);
	bool (*omit)(struct repeats *, const void *address, size_t written);
	bool (*fits)(struct repeats *, size_t written);
} repeats;

/* An array or an object that is being written. The only item of a JSON_SERIALIZABLE is the result of its method. */
typedef struct {
	enum { LIST, MAP, PROPERTIES, JSON_SERIALIZABLE } kind;
	bool has_items, has_hidden_state;
	zval container; /* counted, and protected against recursion */
	HashTable *items;
	HashPosition next;
	zend_string *key; /* of the current item; if NULL, `index` applies */
	zend_ulong index;
	zval computed; /* the current item, if PHP code has returned it */
	size_t start;
} level;

typedef struct {
	smart_str json;
	level *levels; /* outermost first */
	uint32_t depth, capacity;
	repeats *repeats;
	zval remembered; /* a list, or undefined */
} encoder;

static size_t written(const encoder *e)
{
	return e->json.s ? ZSTR_LEN(e->json.s) : 0;
}

/* Appends the start of a key in quotes, with invalid UTF-8 replaced. */
static void append_quoted(smart_str *path, const zend_string *key)
{
	zval name;
	ZVAL_STRINGL(&name, ZSTR_VAL(key), MIN(ZSTR_LEN(key), MAX_PATH_BYTES));
	php_json_encode_ex(path, &name, LEAF_OPTIONS | PHP_JSON_INVALID_UTF8_SUBSTITUTE, 1);
	zval_ptr_dtor(&name);
	smart_str_appends(path, ZSTR_LEN(key) > MAX_PATH_BYTES ? "..." : "");
}

static void append_step(smart_str *path, const level *at)
{
	smart_str_appends(path, at->kind == PROPERTIES ? "->{" : "[");
	if (at->key) {
		append_quoted(path, at->key);
	} else {
		smart_str_append_long(path, (zend_long) at->index);
	}
	smart_str_appendc(path, at->kind == PROPERTIES ? '}' : ']');
}

/* Throws an exception about the current item of the outermost `depth` levels. */
static bool refuse_at(const encoder *e, uint32_t depth, const char *why)
{
	smart_str path = {0};
	smart_str_appends(&path, "$value");
	for (uint32_t i = 0; i < depth; i++) {
		if (ZSTR_LEN(path.s) > MAX_PATH_BYTES) {
			smart_str_appends(&path, "[...]");
			break;
		}
		if (e->levels[i].kind != JSON_SERIALIZABLE) {
			append_step(&path, &e->levels[i]);
		}
	}
	smart_str_0(&path);
	zend_throw_exception_ex(cfg_encoding_exception, 0, "%s cannot be stored: %s", ZSTR_VAL(path.s), why);
	smart_str_free(&path);
	return false;
}

static bool refuse(const encoder *e, const char *why)
{
	return refuse_at(e, e->depth, why);
}

static bool refuse_object(const encoder *e, uint32_t depth, const zend_object *object, const char *problem)
{
	smart_str why = {0};
	smart_str_append_printf(&why, "an object of class %s %s", ZSTR_VAL(object->ce->name), problem);
	smart_str_0(&why);
	refuse_at(e, depth, ZSTR_VAL(why.s));
	smart_str_free(&why);
	return false;
}

static bool encode_leaf(encoder *e, zval *value)
{
	cfg_json_error before = CFG_JSON_ERROR;
	CFG_JSON_ERROR_CODE = PHP_JSON_ERROR_NONE;
	zend_result result = php_json_encode_ex(&e->json, value, LEAF_OPTIONS, CFG_MAX_DEPTH);
	php_json_error_code error = CFG_JSON_ERROR_CODE;
	CFG_JSON_ERROR = before;
	if (result == SUCCESS && error == PHP_JSON_ERROR_NONE) {
		return true;
	}
	switch (error) {
		case PHP_JSON_ERROR_NONE:
			return false; /* an exception, or memory_limit, which this engine reports after the call */
		case PHP_JSON_ERROR_UTF8:
			return refuse(e, "it is not valid UTF-8; use putBytes() for binary data");
		case PHP_JSON_ERROR_NON_BACKED_ENUM:
			return refuse(e, "an enum case without a value has no JSON form");
		default:
			return refuse(e, "it has no JSON form");
	}
}

/* Writes the shortest exact form. The engine's encoder would round or pad according to serialize_precision. */
static bool encode_double(encoder *e, double number)
{
	if (!zend_finite(number)) {
		return refuse(e, "INF and NAN are not JSON numbers");
	}
	char digits[PHP_DOUBLE_MAX_LENGTH];
	php_gcvt(number, -1, '.', 'e', digits);
	smart_str_appends(&e->json, digits);
	if (!strchr(digits, '.')) {
		smart_str_appends(&e->json, ".0"); /* so that it decodes as a float */
	}
	return true;
}

static bool encode_key(encoder *e, zend_string *key, zend_ulong index)
{
	if (!key) {
		smart_str_appendc(&e->json, '"');
		smart_str_append_long(&e->json, (zend_long) index);
		smart_str_appends(&e->json, "\":");
		return true;
	}
	zval name;
	ZVAL_STR(&name, key);
	if (!encode_leaf(e, &name)) {
		return false;
	}
	smart_str_appendc(&e->json, ':');
	return true;
}

/* Whether a built-in class keeps its content outside of the properties, as SplQueue does. ArrayObject presents its own. */
static bool has_hidden_storage(const zend_object *object)
{
	return object->ce->create_object && !object->handlers->get_properties_for
		&& object->handlers->get_properties == zend_std_get_properties;
}

static void remember(encoder *e, zval *value, size_t start)
{
	if (!e->repeats->remember(e->repeats, Z_PTR_P(value), start, written(e))) {
		return;
	}
	if (Z_ISUNDEF(e->remembered)) {
		array_init(&e->remembered);
	}
	Z_TRY_ADDREF_P(value);
	add_next_index_zval(&e->remembered, value);
}

/* Call this before PHP code runs, which may change a part that has been written. */
static void forget(encoder *e)
{
	e->repeats->forget(e->repeats, written(e));
}

/* Adds a level. Its reference keeps an array as it is, if a nested jsonSerialize() writes to the array's variable. */
static level *enter(encoder *e, zval *container, int kind, size_t start)
{
	if (e->depth == e->capacity) {
		e->capacity = MAX(8, 2 * e->capacity);
		e->levels = safe_erealloc(e->levels, e->capacity, sizeof(level), 0);
	}
	level *at = &e->levels[e->depth++];
	*at = (level) {.kind = kind, .start = start};
	ZVAL_COPY(&at->container, container);
	GC_TRY_PROTECT_RECURSION(Z_COUNTED(at->container));
	return at;
}

static void leave(encoder *e)
{
	level *at = &e->levels[--e->depth];
	zval_ptr_dtor(&at->computed);
	if (at->kind == PROPERTIES) {
		zend_release_properties(at->items);
	}
	GC_TRY_UNPROTECT_RECURSION(Z_COUNTED(at->container));
	if (Z_TYPE(at->container) == IS_ARRAY) {
		zend_array_release(Z_ARR(at->container)); /* unlike zval_ptr_dtor(), this gives the collector no work */
	} else {
		zval_ptr_dtor(&at->container);
	}
}

static void open_items(encoder *e, level *at, HashTable *items)
{
	at->items = items;
	if (items) {
		zend_hash_internal_pointer_reset_ex(items, &at->next);
	}
	smart_str_appendc(&e->json, at->kind == LIST ? '[' : '{');
}

static bool begin_object(encoder *e, zval *object, size_t start)
{
	zend_class_entry *ce = Z_OBJCE_P(object);
	bool serializable = instanceof_function(ce, php_json_serializable_ce);
	if (!serializable && (ce->ce_flags & ZEND_ACC_ENUM)) {
		return encode_leaf(e, object);
	}
	if (!serializable && (ce->ce_flags & ZEND_ACC_NOT_SERIALIZABLE)) {
		return refuse_object(e, e->depth, Z_OBJ_P(object), "has no content to store");
	}
	if (Z_IS_RECURSIVE_P(object)) {
		return refuse(e, "it contains itself");
	}
	/* This counts as a level, which stops an endless chain of JsonSerializable objects. */
	level *at = enter(e, object, JSON_SERIALIZABLE, start);
	if (serializable) {
		forget(e);
		zend_call_method_with_0_params(Z_OBJ(at->container), ce, NULL, "jsonserialize", &at->computed);
		if (EG(exception) || Z_ISUNDEF(at->computed)) {
			return false;
		}
		if (Z_TYPE(at->computed) != IS_OBJECT || Z_OBJ(at->computed) != Z_OBJ(at->container)) {
			return true;
		}
	}
	at->kind = PROPERTIES;
	open_items(e, at, zend_get_properties_for(&at->container, ZEND_PROP_PURPOSE_JSON));
	at->has_hidden_state = at->items && has_hidden_storage(Z_OBJ(at->container));
	return !EG(exception);
}

/* Writes a scalar, or adds the level of an array or an object. */
static bool begin(encoder *e, zval *item)
{
	/* The item may lie in a level, which moves when another is added. */
	zval value;
	ZVAL_DEREF(item);
	ZVAL_COPY_VALUE(&value, item);
	switch (Z_TYPE(value)) {
		case IS_STRING:
		case IS_ARRAY:
		case IS_OBJECT:
			break;
		case IS_RESOURCE:
			return refuse(e, "a resource lives in this process only");
		case IS_DOUBLE:
			return encode_double(e, Z_DVAL(value));
		default:
			return encode_leaf(e, &value);
	}
	if (e->repeats->omit(e->repeats, Z_PTR(value), written(e))) {
		return true;
	}
	size_t start = e->repeats->position(e->repeats, written(e));
	if (Z_TYPE(value) == IS_STRING) {
		if (!encode_leaf(e, &value)) {
			return false;
		}
		remember(e, &value, start);
		return true;
	}
	if (e->depth >= CFG_MAX_DEPTH) {
		return refuse_at(e, 0, "it is nested deeper than 512 levels");
	}
	if (Z_TYPE(value) == IS_OBJECT) {
		return begin_object(e, &value, start);
	}
	if (GC_IS_RECURSIVE(Z_ARR(value))) {
		return refuse(e, "it contains itself");
	}
	open_items(e, enter(e, &value, zend_array_is_list(Z_ARR(value)) ? LIST : MAP, start), Z_ARR(value));
	return true;
}

/* Moves to the next item that belongs in the JSON. Returns NULL at the end, or if a property's hook has thrown. */
static zval *next_item(encoder *e, level *at)
{
	zval *item;
	while (at->items && (item = zend_hash_get_current_data_ex(at->items, &at->next))) {
		at->key = NULL;
		zend_hash_get_current_key_ex(at->items, &at->key, &at->index, &at->next);
		zend_hash_move_forward_ex(at->items, &at->next);
		ZVAL_DEINDIRECT(item);
		if (Z_ISUNDEF_P(item)) {
			continue;
		}
		if (at->kind == PROPERTIES && at->key && ZSTR_LEN(at->key) > 0 && ZSTR_VAL(at->key)[0] == '\0') {
			at->has_hidden_state = true; /* private or protected */
			continue;
		}
#if PHP_VERSION_ID >= 80400
		if (Z_TYPE_P(item) == IS_PTR) {
			const zend_property_info *info = Z_PTR_P(item);
			if ((info->flags & ZEND_ACC_VIRTUAL) && !info->hooks[ZEND_PROPERTY_HOOK_GET]) {
				continue;
			}
			zval_ptr_dtor(&at->computed);
			ZVAL_UNDEF(&at->computed);
			forget(e);
			item = zend_read_property_ex(info->ce, Z_OBJ(at->container), info->name, true, &at->computed);
			return EG(exception) ? NULL : item;
		}
#endif
		return item;
	}
	return NULL;
}

/* Begins the next item of the innermost level, or ends that level. */
static bool advance(encoder *e)
{
	level *at = &e->levels[e->depth - 1];
	bool is_first = !at->has_items;
	at->has_items = true;
	if (at->kind == JSON_SERIALIZABLE) {
		if (is_first) {
			return begin(e, &at->computed);
		}
		leave(e);
		return true;
	}
	zval *item = next_item(e, at);
	if (item) {
		if (!is_first) {
			smart_str_appendc(&e->json, ',');
		}
		return (at->kind == LIST || encode_key(e, at->key, at->index)) && begin(e, item);
	}
	if (EG(exception)) {
		return false;
	}
	if (is_first && at->has_hidden_state) {
		const char *problem = "has no public properties; implement JsonSerializable, or pass an array";
		return refuse_object(e, e->depth - 1, Z_OBJ(at->container), problem);
	}
	smart_str_appendc(&e->json, at->kind == LIST ? ']' : '}');
	remember(e, &at->container, at->start);
	leave(e);
	return true;
}

/*
 * Returns the JSON without its repeats, or NULL after throwing. An EncodingException names the path of the invalid part.
 * The JSON of a value that is too large ends early, and `repeats` then refuses it.
 */
zend_string *cfg_encode(zval *value, repeats *repeats)
{
	encoder e = {.repeats = repeats};
	bool done = begin(&e, value);
	while (done && e.depth > 0 && repeats->fits(repeats, written(&e))) {
		done = advance(&e);
	}
	while (e.depth > 0) {
		leave(&e);
	}
	if (e.levels) {
		efree(e.levels);
	}
	zval_ptr_dtor(&e.remembered);
	/* The destructor of an object that jsonSerialize() returned may have thrown. */
	if (!done || EG(exception)) {
		smart_str_free(&e.json);
		return NULL;
	}
	smart_str_0(&e.json);
	return e.json.s;
}
