<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

namespace Cfgstore\Exception;

/** A quota, memory or disk is full. */
class ExhaustedException extends StoreException {}
