/* Definitions that the JSON encoder and decoders share. value.c describes immutable values. */
#ifndef CFG_VALUE_H
#define CFG_VALUE_H

#include "php.h"

/* Maximum nesting of arrays and objects, for both encoding and decoding. */
#define CFG_MAX_DEPTH 512

/* The allocation that holds all strings and tables of an immutable value. Rust owns and frees it. */
typedef struct {
	char *memory;
	size_t size;
} cfg_block;

#define ALIGNED(size) ZEND_MM_ALIGNED_SIZE_EX(size, 8)

/* Takes `size` bytes from a block and advances the cursor. */
static inline void *cfg_place(char **at, size_t size)
{
	void *placed = *at;
	*at += ALIGNED(size);
	return placed;
}

/* Makes a string immutable. Its length and bytes must be set already. */
static inline void cfg_freeze_string(zend_string *string, uint32_t flags)
{
	GC_SET_REFCOUNT(string, 1);
	GC_TYPE_INFO(string) = GC_STRING | ((IS_STR_INTERNED | IS_STR_PERSISTENT | flags) << GC_FLAGS_SHIFT);
	/*
	 * Otherwise the engine would write the hash into immutable memory. Only its own function will do: the hash depends
	 * on whether char is signed, and on ARM that differs between builds of PHP.
	 */
	ZSTR_H(string) = zend_hash_func(ZSTR_VAL(string), ZSTR_LEN(string));
}

static inline void cfg_freeze_table(zval *value, HashTable *table)
{
	GC_SET_REFCOUNT(table, 2);
	GC_TYPE_INFO(table) = GC_ARRAY | ((IS_ARRAY_IMMUTABLE | IS_ARRAY_PERSISTENT | GC_NOT_COLLECTABLE) << GC_FLAGS_SHIFT);
	HT_FLAGS(table) |= HASH_FLAG_STATIC_KEYS; /* keys are not refcounted */
	table->nInternalPointer = 0;
	/* ZVAL_ARR would mark the array as refcounted. */
	Z_ARR_P(value) = table;
	Z_TYPE_INFO_P(value) = IS_ARRAY;
}

static inline char *cfg_block_allocate(cfg_block *block, size_t size)
{
	block->memory = size > 0 ? pemalloc(size, 1) : NULL;
	block->size = size;
	return block->memory;
}

/* Decodes plain JSON (see decode.c) into a block. For any other input it returns false and allocates nothing. */
bool cfg_decode_plain(zval *value, const uint8_t *bytes, size_t length, cfg_block *block);

#endif
