/*
 * Decodes stored bytes into PHP values.
 *
 * An immutable value is one malloc'd block with the layout of opcache's literals: tables are flagged immutable
 * and have two references, strings are flagged interned and have their hash, and zvals are not refcounted. The
 * engine never changes or frees such a value; a script that writes to it gets a copy. Strings are not flagged
 * permanent, so the engine copies them for data that outlives a request, such as its regular expression cache.
 *
 * src/read/value.rs decides when a block is freed.
 */
#include "value.h"
#include "ext/json/php_json.h"

#define IS_PACKED(ht) ((HT_FLAGS(ht) & HASH_FLAG_PACKED) != 0)
#if PHP_VERSION_ID >= 80200
# define USED_DATA_SIZE(ht) (IS_PACKED(ht) ? HT_PACKED_USED_SIZE(ht) : HT_USED_SIZE(ht))
#else
# define USED_DATA_SIZE(ht) HT_USED_SIZE(ht)
#endif

static size_t string_size(const zend_string *string)
{
	return ALIGNED(_ZSTR_STRUCT_SIZE(ZSTR_LEN(string)));
}

static size_t value_size(const zval *value)
{
	if (Z_TYPE_P(value) == IS_STRING) {
		return string_size(Z_STR_P(value));
	}
	if (Z_TYPE_P(value) != IS_ARRAY || zend_hash_num_elements(Z_ARRVAL_P(value)) == 0) {
		return 0;
	}
	HashTable *table = Z_ARRVAL_P(value);
	size_t size = ALIGNED(sizeof(HashTable)) + ALIGNED(USED_DATA_SIZE(table));
	zend_string *key;
	zval *element;
	ZEND_HASH_FOREACH_STR_KEY_VAL(table, key, element) {
		size += (key ? string_size(key) : 0) + value_size(element);
	} ZEND_HASH_FOREACH_END();
	return size;
}

static zend_string *place_string(char **at, zend_string *from, uint32_t flags)
{
	zend_string *string = cfg_place(at, _ZSTR_STRUCT_SIZE(ZSTR_LEN(from)));
	memcpy(string, from, _ZSTR_STRUCT_SIZE(ZSTR_LEN(from)));
	cfg_freeze_string(string, flags);
	return string;
}

static void place_value(char **at, zval *value, const zval *from, uint32_t string_flags)
{
	if (Z_TYPE_P(from) == IS_STRING) {
		zend_string *string = place_string(at, Z_STR_P(from), string_flags);
		ZVAL_INTERNED_STR(value, string);
		return;
	}
	if (Z_TYPE_P(from) != IS_ARRAY) {
		ZVAL_COPY_VALUE(value, from);
		return;
	}
	if (zend_hash_num_elements(Z_ARRVAL_P(from)) == 0) {
		ZVAL_EMPTY_ARRAY(value);
		return;
	}

	const HashTable *source = Z_ARRVAL_P(from);
	HashTable *table = cfg_place(at, sizeof(HashTable));
	memcpy(table, source, sizeof(HashTable));
	size_t data_size = USED_DATA_SIZE(source);
	void *data = cfg_place(at, data_size);
	memcpy(data, HT_GET_DATA_ADDR(source), data_size);
	HT_SET_DATA_ADDR(table, data);

	if (IS_PACKED(table)) {
		zval *element;
		ZEND_HASH_FOREACH_VAL(table, element) {
			place_value(at, element, element, string_flags);
		} ZEND_HASH_FOREACH_END();
	} else {
		Bucket *bucket;
		ZEND_HASH_FOREACH_BUCKET(table, bucket) {
			if (bucket->key) {
				bucket->key = place_string(at, bucket->key, string_flags);
			}
			/* Copy only the value, because the rest of the zval links the hash chain. */
			zval placed;
			place_value(at, &placed, &bucket->val, string_flags);
			ZVAL_COPY_VALUE(&bucket->val, &placed);
		} ZEND_HASH_FOREACH_END();
	}
	cfg_freeze_table(value, table);
}

static void make_immutable(zval *value, uint32_t string_flags, cfg_block *block)
{
	zval placed;
	char *at = cfg_block_allocate(block, value_size(value));
	place_value(&at, &placed, value, string_flags);
	ZEND_ASSERT(block->size == 0 || at == block->memory + block->size);
	zval_ptr_dtor(value);
	ZVAL_COPY_VALUE(value, &placed);
}

/*
 * Decodes JSON like json_decode($bytes, true), and anything else as a string. With a `block`, which must be
 * empty, the value is immutable. Otherwise the caller owns a reference to it.
 */
bool cfg_decode(zval *value, const uint8_t *bytes, size_t length, cfg_block *block)
{
	if (block && cfg_decode_plain(value, bytes, length, block)) {
		return true;
	}
	/* The engine's scanner needs a zero byte after the text. */
	zend_string *text = zend_string_init((const char *) bytes, length, 0);
	/* The script's json_last_error() must not change. */
	php_json_error_code before = JSON_G(error_code);
	JSON_G(error_code) = PHP_JSON_ERROR_NONE;
	/* The engine's decoder counts one level more than its encoder. */
	zend_result result = php_json_decode_ex(value, ZSTR_VAL(text), ZSTR_LEN(text), PHP_JSON_OBJECT_AS_ARRAY, CFG_MAX_DEPTH + 1);
	php_json_error_code error = JSON_G(error_code);
	JSON_G(error_code) = before;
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
	if (block) {
		make_immutable(value, result == SUCCESS ? IS_STR_VALID_UTF8 : 0, block);
	}
	return true;
}
