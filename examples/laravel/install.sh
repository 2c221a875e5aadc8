#!/usr/bin/env bash
# Installs this application in an empty folder, with Debian's Laravel and the Composer package of this checkout.
# usage: install.sh FOLDER
#   CFGSTORE_FRAMEWORK  a folder from scripts/fetch/get-framework.sh; default: Laravel 10
#   CFGSTORE_PHP        the PHP to use; default: php
set -euo pipefail
[ $# -eq 1 ] || { echo "usage: install.sh FOLDER" >&2; exit 2; }
[ -z "$(ls -A "$1" 2>/dev/null)" ] || { echo "install.sh: $1 is not empty" >&2; exit 2; }
root=$(realpath "$(dirname "$0")/../..")
framework=${CFGSTORE_FRAMEWORK:-$("$root/scripts/fetch/get-framework.sh" laravel trixie)}
php=${CFGSTORE_PHP:-php}

mkdir -p "$1"/{bootstrap/cache,storage/{framework/{cache,views},logs}}
cp -r "$root/examples/laravel/." "$1"
cd "$1"
cp .env.example .env
touch database/shop.sqlite
ln -s "$framework" framework
echo "<?php require __DIR__ . '/../framework/autoload.php'; require 'Illuminate/autoload.php';" >bootstrap/framework.php

export COMPOSER_ALLOW_SUPERUSER=1 COMPOSER_HOME=$PWD/storage/composer
composer --no-interaction config repositories.cfgstore path "$root/bindings/php"
PHP_BINARY=$(command -v "$php") composer --no-interaction require --no-audit 'cfgstore/cfgstore:@dev'
# The queue's table does not depend on the store.
CFGSTORE_PREFIX='' CFGSTORE_MAINTENANCE=false "$php" artisan migrate --force
