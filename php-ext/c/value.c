/*
 * The engine's JSON decoder, and the strings and tables of immutable values, which src/engine/immutable.rs arranges.
 *
 * An immutable value has the layout of opcache's literals: tables are flagged immutable and have two references,
 * strings are flagged interned and have their hash, and zvals are not refcounted. The engine never changes or frees
 * such a value; a script that writes to it gets a copy. Strings are not flagged permanent, so the engine copies them
 * for data that outlives a request, such as its regular expression cache.
 */
#include "php.h"
#include "value.h"

#define ALIGNED(size) ZEND_MM_ALIGNED_SIZE_EX(size, 8)
#if PHP_VERSION_ID >= 80200
# define PACKED_ELEMENT_SIZE sizeof(zval)
#else
# define PACKED_ELEMENT_SIZE sizeof(Bucket)
#endif

size_t cfg_string_size(size_t length)
{
	return ALIGNED(_ZSTR_STRUCT_SIZE(length));
}

void cfg_place_string(zval *value, zend_string *string, const char *bytes, size_t length, bool is_utf8)
{
	GC_SET_REFCOUNT(string, 1);
	GC_TYPE_INFO(string) = GC_STRING
		| ((IS_STR_INTERNED | IS_STR_PERSISTENT | (is_utf8 ? IS_STR_VALID_UTF8 : 0)) << GC_FLAGS_SHIFT);
	ZSTR_LEN(string) = length;
	memcpy(ZSTR_VAL(string), bytes, length);
	ZSTR_VAL(string)[length] = '\0';
	/*
	 * Otherwise the engine would write the hash into immutable memory. Only its own function will do: the hash depends
	 * on whether char is signed, and on ARM that differs between builds of PHP.
	 */
	ZSTR_H(string) = zend_hash_func(bytes, length);
	ZVAL_INTERNED_STR(value, string);
}

static uint32_t table_mask(uint32_t elements, bool is_list)
{
	uint32_t size = HT_MIN_SIZE;
	while (size < elements) {
		size *= 2;
	}
	return is_list ? HT_MIN_MASK : HT_SIZE_TO_MASK(size);
}

size_t cfg_table_size(uint32_t elements, bool is_list)
{
	return ALIGNED(sizeof(HashTable) + HT_HASH_SIZE(table_mask(elements, is_list))
		+ elements * (is_list ? PACKED_ELEMENT_SIZE : sizeof(Bucket)));
}

/* The table has memory for just these elements, and must be frozen once it has them. */
void cfg_place_table(HashTable *table, uint32_t elements, bool is_list)
{
	zend_hash_init(table, elements, NULL, ZVAL_PTR_DTOR, 1);
	HT_FLAGS(table) = HASH_FLAG_STATIC_KEYS | (is_list ? HASH_FLAG_PACKED : 0);
	table->nTableMask = table_mask(elements, is_list);
	HT_SET_DATA_ADDR(table, table + 1);
	memset(table + 1, HT_INVALID_IDX, HT_HASH_SIZE(table->nTableMask));
}

/* The key is NULL in a list. As in PHP code, "1" is the integer 1, and a repeated key replaces the value. */
void cfg_table_add(HashTable *table, const zval *key, zval *value)
{
	if (!key) {
		zend_hash_next_index_insert_new(table, value);
	} else if (Z_TYPE_P(key) == IS_STRING) {
		zend_symtable_update(table, Z_STR_P(key), value);
	} else {
		zend_hash_index_update(table, Z_LVAL_P(key), value);
	}
}

void cfg_freeze_table(zval *value, HashTable *table)
{
	GC_SET_REFCOUNT(table, 2);
	GC_TYPE_INFO(table) = GC_ARRAY | ((IS_ARRAY_IMMUTABLE | IS_ARRAY_PERSISTENT | GC_NOT_COLLECTABLE) << GC_FLAGS_SHIFT);
	/* ZVAL_ARR would mark the array as refcounted. */
	Z_ARR_P(value) = table;
	Z_TYPE_INFO_P(value) = IS_ARRAY;
}

/* Decodes JSON like json_decode($bytes, true), and anything else as a string. The caller owns a reference to it. */
bool cfg_decode(zval *value, const uint8_t *bytes, size_t length)
{
	/* The engine's scanner needs a zero byte after the text. */
	zend_string *text = zend_string_init((const char *) bytes, length, 0);
	/* The script's json_last_error() must not change. */
	cfg_json_error before = CFG_JSON_ERROR;
	CFG_JSON_ERROR_CODE = PHP_JSON_ERROR_NONE;
	/* The engine's decoder counts one level more than its encoder. */
	zend_result result = php_json_decode_ex(value, ZSTR_VAL(text), ZSTR_LEN(text), PHP_JSON_OBJECT_AS_ARRAY, CFG_MAX_DEPTH + 1);
	php_json_error_code error = CFG_JSON_ERROR_CODE;
	CFG_JSON_ERROR = before;
	if (result == SUCCESS || error == PHP_JSON_ERROR_NONE) {
		zend_string_release_ex(text, 0);
	} else {
		ZVAL_STR(value, text);
	}
	if (result != SUCCESS && error == PHP_JSON_ERROR_NONE) {
		/* The text is valid, but memory_limit was reached. This engine reports that after the call. */
		ZVAL_NULL(value);
		return false;
	}
	return true;
}
