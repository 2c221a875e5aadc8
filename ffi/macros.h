/** Version of this header, as text and as major * 10000 + minor * 100 + patch. cfgstore_version() and
 * cfgstore_version_number() return the version of the library. */
#define CFGSTORE_VERSION "@VERSION@"
#define CFGSTORE_VERSION_NUMBER @VERSION_NUMBER@

/** The two arguments for a string literal: pointer and length. */
#define CFGSTORE_TEXT(literal) ("" literal), (sizeof(literal) - 1)

/** Initializes options with all defaults. */
#define CFGSTORE_OPTIONS_INIT                                                                                 \
  { sizeof(cfgstore_options_t), NULL, 0, NULL, 0, NULL, 0, NULL, 0, NULL, 0, 0, 0, 0, CFGSTORE_AUTOSTART_DEFAULT, 0, \
    NULL, 0, NULL, 0, 0, 0, NULL, 0, NULL, 0, NULL, 0, NULL, 0, NULL, 0, NULL, 0, NULL, 0, NULL, 0, 0, 0 }

/** Initializes the options of a look-up with all defaults. */
#define CFGSTORE_LOOKUP_INIT { sizeof(cfgstore_lookup_t), NULL, 0, NULL, 0, 0, 0 }
