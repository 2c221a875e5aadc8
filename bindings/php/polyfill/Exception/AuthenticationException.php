<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore\Exception;

/** The store needs a user and the client named none, or it does not accept the user's password. */
class AuthenticationException extends StoreException {}
