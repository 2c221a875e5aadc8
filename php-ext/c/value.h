#include "ext/json/php_json.h"

/* Maximum nesting of arrays and objects, for both encoding and decoding. */
#define CFG_MAX_DEPTH 512

/* What json_last_error() and json_last_error_msg() report. Since PHP 8.6, that includes a line and a column. */
#if PHP_VERSION_ID >= 80600
typedef php_json_error_details cfg_json_error;
# define CFG_JSON_ERROR JSON_G(error_details)
# define CFG_JSON_ERROR_CODE JSON_G(error_details).code
#else
typedef php_json_error_code cfg_json_error;
# define CFG_JSON_ERROR JSON_G(error_code)
# define CFG_JSON_ERROR_CODE JSON_G(error_code)
#endif
