/* Sends PHP's operations on the files of Laravel's virtual cache folder to Rust, whichever function of PHP makes them.
 * src/env/config_cache/sys.rs declares the types and the function. */
#include "php.h"
#include "ext/standard/file.h"
#include "ext/standard/php_filestat.h"

typedef struct {
	bool (*contains)(const char *path);
	int (*open)(const char *path, const char *mode);
	bool (*remove)(const char *path);
} cfg_folder;

static cfg_folder folder;
static const php_stream_wrapper_ops *plain_files;

static php_stream *open_file(php_stream_wrapper *wrapper, const char *path, const char *mode, int options,
	zend_string **opened_path, php_stream_context *context STREAMS_DC)
{
	if (!folder.contains(path)) {
		return plain_files->stream_opener(wrapper, path, mode, options, opened_path, context STREAMS_REL_CC);
	}
	/* Opcache shares what it compiles with other pools, and may write it to disk. */
	if (options & STREAM_OPEN_FOR_INCLUDE) {
		errno = EACCES;
		return NULL;
	}
	int descriptor = folder.open(path, mode);
	if (descriptor < 0) {
		errno = -descriptor;
		return NULL;
	}
	return php_stream_fopen_from_fd(descriptor, mode, NULL);
}

static int unlink_file(php_stream_wrapper *wrapper, const char *path, int options, php_stream_context *context)
{
	if (!folder.contains(path)) {
		return plain_files->unlink(wrapper, path, options, context);
	}
	php_clear_stat_cache(true, NULL, 0);
	return folder.remove(path);
}

/* A move into the folder is a copy and a deletion, as between two file systems. */
static int rename_file(php_stream_wrapper *wrapper, const char *from, const char *to, int options,
	php_stream_context *context)
{
	if (!folder.contains(to)) {
		return plain_files->rename(wrapper, from, to, options, context);
	}
	if (strcmp(from, to) == 0) {
		return true;
	}
	return php_copy_file_ctx(from, to, 0, context) == SUCCESS && unlink_file(wrapper, from, options, context);
}

void cfg_mount_folder(cfg_folder operations)
{
	static php_stream_wrapper_ops mounted;
	/* When Apache reloads, PHP's library may stay loaded. */
	if (php_plain_files_wrapper.wops == &mounted) {
		return;
	}
	folder = operations;
	plain_files = php_plain_files_wrapper.wops;
	mounted = *plain_files;
	mounted.stream_opener = open_file;
	mounted.unlink = unlink_file;
	mounted.rename = rename_file;
	php_plain_files_wrapper.wops = &mounted;
}
