<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore\Exception;

/** The TLS handshake with the members failed, for example because a certificate is not trusted. */
class TlsException extends StoreException {}
