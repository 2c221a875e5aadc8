/* A PHP stream that only signals readiness, for stream_select() and event loops. */
#include "php.h"
#include "php_network.h"

#include <fcntl.h>

#define DESCRIPTOR(stream) ((int) (intptr_t) (stream)->abstract)

/* Subscription::next() returns the changes. The stream has no data, but never reports end of file. */
static ssize_t read_nothing(php_stream *stream, char *buffer, size_t size)
{
	return 0;
}

static ssize_t write_nothing(php_stream *stream, const char *buffer, size_t size)
{
	return -1;
}

static int close_descriptor(php_stream *stream, int close_handle)
{
	if (close_handle) {
		close(DESCRIPTOR(stream));
	}
	return 0;
}

static int flush_nothing(php_stream *stream)
{
	return 0;
}

static int cast(php_stream *stream, int as, void **result)
{
	switch (as) {
		case PHP_STREAM_AS_FD_FOR_SELECT:
		case PHP_STREAM_AS_FD:
		case PHP_STREAM_AS_SOCKETD:
			if (result) {
				*(php_socket_t *) result = DESCRIPTOR(stream);
			}
			return SUCCESS;
		default:
			return FAILURE;
	}
}

/* Event loops request non-blocking mode. This stream never blocks. */
static int set_option(php_stream *stream, int option, int value, void *argument)
{
	return option == PHP_STREAM_OPTION_BLOCKING ? PHP_STREAM_OPTION_RETURN_OK : PHP_STREAM_OPTION_RETURN_NOTIMPL;
}

static const php_stream_ops operations = {
	write_nothing, read_nothing, close_descriptor, flush_nothing, "cfgstore", NULL, cast, NULL, set_option,
};

/* Returns false and sets errno on failure. */
bool cfg_stream_open(zval *result, int descriptor)
{
	/* The descriptor is duplicated, because the script may close the stream and the subscription in any order. */
	int own = fcntl(descriptor, F_DUPFD_CLOEXEC, 0);
	if (own < 0) {
		return false;
	}
	php_stream *stream = php_stream_alloc(&operations, (void *) (intptr_t) own, NULL, "r");
	stream->flags |= PHP_STREAM_FLAG_NO_SEEK | PHP_STREAM_FLAG_NO_BUFFER;
	php_stream_to_zval(stream, result);
	return true;
}
