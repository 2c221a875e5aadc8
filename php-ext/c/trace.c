/* Calls into the tracers of Datadog and OpenTelemetry. src/trace.rs decides when, and catches bailouts. */
#include "php.h"
#include "zend_exceptions.h"
#include "zend_fibers.h"

#define REVISION_TAG "cfgstore.revision"

/* Every request that reads looks these names up, so their hashes are computed once. */
static zend_string *datadog_root_span, *opentelemetry_root_span;

void cfg_trace_startup(void)
{
	datadog_root_span = zend_string_init_interned(ZEND_STRL("ddtrace\\root_span"), true);
	opentelemetry_root_span = zend_string_init_interned(ZEND_STRL("opentelemetry\\api\\trace\\localrootspan"), true);
}

static bool has_datadog(void)
{
	return zend_hash_find_known_hash(EG(function_table), datadog_root_span) != NULL;
}

/* OpenTelemetry loads this class when it activates a span. No autoloader runs here. */
static bool has_opentelemetry_root_span(void)
{
	return zend_hash_find_known_hash(EG(class_table), opentelemetry_root_span) != NULL;
}

bool cfg_may_have_root_span(void)
{
	/* During the shutdown, Datadog's tracer would start a new trace in place of the one that has ended. */
	return (has_datadog() || has_opentelemetry_root_span()) && !(EG(flags) & EG_FLAGS_IN_SHUTDOWN);
}

/*
 * Calls a function, a static method, or a method of `object`, and releases `object` and the arguments. The result is
 * undefined if the call is impossible or throws.
 */
static zval call(zval *object, const char *name, uint32_t count, zval *arguments)
{
	zval callable, result;
	ZVAL_STRING(&callable, name);
	ZVAL_UNDEF(&result);
	if (!EG(exception) && (!object || Z_TYPE_P(object) == IS_OBJECT)) {
		call_user_function(NULL, object, &callable, &result, count, arguments);
	}
	/* An Error indicates an unknown version of the tracer. Other exceptions may come from a signal handler. */
	if (EG(exception) && instanceof_function(EG(exception)->ce, zend_ce_error)) {
		zend_clear_exception();
	}
	zval_ptr_dtor(&callable);
	for (uint32_t i = 0; i < count; i++) {
		zval_ptr_dtor(&arguments[i]);
	}
	if (object) {
		zval_ptr_dtor(object);
	}
	return result;
}

/*
 * Runs a tracer's code. It must not suspend the fiber in the middle of a read. Its warnings are hidden, because error
 * handlers turn them into exceptions, and OpenTelemetry raises one in each fiber that it does not know.
 */
static void isolated(void (*body)(zval *), zval *argument)
{
	const int reported = EG(error_reporting), handled = EG(user_error_handler_error_reporting);
	volatile bool has_returned = false;
	EG(error_reporting) &= E_FATAL_ERRORS;
	EG(user_error_handler_error_reporting) = 0;
	zend_fiber_switch_block();
	zend_try {
		body(argument);
		has_returned = true;
	} zend_end_try();
	zend_fiber_switch_unblock();
	EG(error_reporting) = reported;
	EG(user_error_handler_error_reporting) = handled;
	if (!has_returned) {
		zend_bailout();
	}
}

static void tag_datadog(zval *revision)
{
	zval span = call(NULL, "DDTrace\\root_span", 0, NULL);
	if (Z_TYPE(span) == IS_OBJECT) {
		zend_string *name = zend_string_init(ZEND_STRL("meta"), false);
		zval *meta = Z_OBJ_HT(span)->get_property_ptr_ptr(Z_OBJ(span), name, BP_VAR_W, NULL);
		zend_string_release(name);
		if (meta) {
			ZVAL_DEREF(meta);
		}
		if (meta && Z_TYPE_P(meta) == IS_ARRAY) {
			SEPARATE_ARRAY(meta);
			/* Datadog's agent rejects a trace that has a number among these tags. */
			add_assoc_str(meta, REVISION_TAG, zval_get_string(revision));
		}
	}
	zval_ptr_dtor(&span);
}

static void tag_opentelemetry(zval *revision)
{
	zval span = call(NULL, "OpenTelemetry\\API\\Trace\\LocalRootSpan::current", 0, NULL), arguments[2];
	ZVAL_STRING(&arguments[0], REVISION_TAG);
	ZVAL_COPY_VALUE(&arguments[1], revision);
	zval result = call(&span, "setAttribute", 2, arguments);
	zval_ptr_dtor(&result);
}

void cfg_tag_root_span(int64_t revision)
{
	zval value;
	ZVAL_LONG(&value, revision);
	if (has_datadog()) {
		isolated(tag_datadog, &value);
	}
	if (has_opentelemetry_root_span()) {
		isolated(tag_opentelemetry, &value);
	}
}

/* Copies the two headers from `source` into the array `found`, unless there is no parent. */
static void copy_headers(zval *found, zval *source, const char *parent, const char *state)
{
	const char *names[] = {parent, state};
	ZVAL_DEREF(source);
	for (int i = 0; i < 2 && Z_TYPE_P(source) == IS_ARRAY; i++) {
		zval *value = zend_hash_str_find_deref(Z_ARRVAL_P(source), names[i], strlen(names[i]));
		if (!value || Z_TYPE_P(value) != IS_STRING) {
			return;
		}
		ZVAL_COPY(&found[i], value);
	}
}

static void datadog_headers(zval *found)
{
	zval styles;
	array_init(&styles);
	add_next_index_string(&styles, "tracecontext");
	zval headers = call(NULL, "DDTrace\\generate_distributed_tracing_headers", 1, &styles);
	copy_headers(found, &headers, "traceparent", "tracestate");
	zval_ptr_dtor(&headers);
}

static void opentelemetry_headers(zval *found)
{
	zval propagator = call(NULL, "OpenTelemetry\\API\\Trace\\Propagation\\TraceContextPropagator::getInstance", 0, NULL);
	zval headers, argument;
	ZVAL_EMPTY_ARRAY(&argument);
	ZVAL_NEW_REF(&headers, &argument);
	ZVAL_COPY(&argument, &headers);
	zval result = call(&propagator, "inject", 1, &argument);
	copy_headers(found, &headers, "traceparent", "tracestate");
	zval_ptr_dtor(&result);
	zval_ptr_dtor(&headers);
}

static void request_headers(zval *found)
{
	/* PHP creates the array only on demand. */
	zend_is_auto_global(ZSTR_KNOWN(ZEND_STR_AUTOGLOBAL_SERVER));
	zval *server = zend_hash_find_ind(&EG(symbol_table), ZSTR_KNOWN(ZEND_STR_AUTOGLOBAL_SERVER));
	if (server) {
		copy_headers(found, server, "HTTP_TRACEPARENT", "HTTP_TRACESTATE");
	}
}

/* Replaces two nulls with traceparent and tracestate from the first source that has a parent. */
void cfg_trace_headers(zval found[2])
{
	if (has_datadog()) {
		isolated(datadog_headers, found);
	}
	if (Z_ISNULL(found[0]) && zend_hash_str_exists(EG(class_table), ZEND_STRL("opentelemetry\\api\\trace\\span"))) {
		isolated(opentelemetry_headers, found);
	}
	if (Z_ISNULL(found[0])) {
		request_headers(found);
	}
}
