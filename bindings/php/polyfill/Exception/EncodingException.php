<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore\Exception;

/** A PHP value cannot be encoded as JSON. */
class EncodingException extends StoreException {}
