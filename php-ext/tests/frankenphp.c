/*
 * A stand-in for FrankenPHP, for frankenphp.phpt. It gives the SAPI that name, and calls the SAPI's hooks around each
 * request of a worker without ending PHP's own request.
 */
#include "php.h"
#include "SAPI.h"
#include "zend_exceptions.h"

static ZEND_FUNCTION(worker_request)
{
	static bool has_started;
	zend_fcall_info call;
	zend_fcall_info_cache cache;
	if (zend_parse_parameters(ZEND_NUM_ARGS(), "f", &call, &cache) == FAILURE) {
		return;
	}
	if (!has_started) {
		has_started = true;
		sapi_module.deactivate();
	}
	sapi_module.activate();
	SG(sapi_headers).http_response_code = 200;
	SG(headers_sent) = SG(request_info).no_headers = 0;
	call.retval = return_value;
	zend_call_function(&call, &cache);
	if (EG(exception)) {
		zend_exception_error(EG(exception), E_ERROR);
	}
	sapi_send_headers();
	sapi_module.deactivate();
}

/* One argument is required. The handler parses them. */
static const zend_internal_arg_info arginfo_request[] = {{.name = (const char *) 1}, {.name = "handler"}};

static const zend_function_entry functions[] = {
	{.fname = "worker_request", .handler = zif_worker_request, .arg_info = arginfo_request, .num_args = 1},
	{0}
};

static zend_module_entry entry = {
	STANDARD_MODULE_HEADER, "stand_in", functions, NULL, NULL, NULL, NULL, NULL, "0", STANDARD_MODULE_PROPERTIES
};

ZEND_DLEXPORT zend_module_entry *get_module(void)
{
	sapi_module.name = "frankenphp";
	return &entry;
}
