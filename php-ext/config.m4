dnl Lets phpize, PIE and pecl build the extension. Cargo compiles it, through the rules in Makefile.frag.
dnl There is no config.m4 at the root, because phpize would replace the Makefile there and delete build/.

PHP_ARG_ENABLE([cfgstore], [whether to enable cfgstore],
  [AS_HELP_STRING([--enable-cfgstore], [Enable cfgstore])], [yes])
AC_ARG_WITH([cfgstore-cargo],
  [AS_HELP_STRING([--with-cfgstore-cargo=PATH], [Path of cargo, if it is neither in PATH nor in ~/.cargo/bin])])
AC_ARG_WITH([cfgstore-server],
  [AS_HELP_STRING([--with-cfgstore-server=PREFIX], [Install cfgstored and cfgctl in PREFIX/bin, not beside PHP])
AS_HELP_STRING([--without-cfgstore-server], [Neither build nor install cfgstored and cfgctl])])
AC_ARG_WITH([cfgstore-build],
  [AS_HELP_STRING([--with-cfgstore-build=DIR], [Take the files from a finished build, and compile nothing])])

AS_IF([bash -c 'realpath -ms /' >/dev/null 2>&1], [],
  [AC_MSG_ERROR([the build needs bash and GNU coreutils. On Alpine, run: apk add bash coreutils])])

CFGSTORE_SOURCE=$(cd "$abs_srcdir/.." && pwd)
dnl pecl and ZIP archives drop the files' modes.
test -x "$CFGSTORE_SOURCE/scripts/build.sh" || chmod +x "$CFGSTORE_SOURCE"/scripts/*.sh "$CFGSTORE_SOURCE"/scripts/build/*.sh

CFGSTORE_PHP_CONFIG=$(realpath -s "$(command -v "$PHP_CONFIG")")
CFGSTORE_PHP=$PHP_EXECUTABLE
test -x "$CFGSTORE_PHP" || CFGSTORE_PHP=$(command -v php)

dnl /usr belongs to the distribution's packages.
AS_CASE([$with_cfgstore_server],
  [no], [CFGSTORE_PREFIX=],
  [yes|""], [AS_IF([test "$prefix" = /usr], [CFGSTORE_PREFIX=/usr/local], [CFGSTORE_PREFIX=$prefix])],
  [/*], [CFGSTORE_PREFIX=$with_cfgstore_server],
  [AC_MSG_ERROR([--with-cfgstore-server needs an absolute path, such as /usr/local])])
CFGSTORE_PARTS="php ${CFGSTORE_PREFIX:+server}"

dnl pecl stages an installation in INSTALL_ROOT, and then copies each file without its permission to execute. So the
dnl programs go straight to their place. `pecl build` installs nothing, and works in a source that has its package.xml.
CFGSTORE_DESTDIR='$(INSTALL_ROOT)'
AS_IF([test -n "$PHP_PEAR_VERSION" && test ! -e "$CFGSTORE_SOURCE/package.xml"], [CFGSTORE_DESTDIR=])

AS_IF([test "${with_cfgstore_build:-no}" != no], [
  CFGSTORE_BUILD=$(cd "$with_cfgstore_build" && pwd) ||
    AC_MSG_ERROR([--with-cfgstore-build needs the folder that `make build` has written])
  dnl A portable build has one extension for each PHP.
  cfgstore_flavour=$("$CFGSTORE_PHP" -n -r 'echo PHP_MAJOR_VERSION, ".", PHP_MINOR_VERSION, PHP_ZTS ? "-zts" : "";')
  CFGSTORE_MODULE=$CFGSTORE_BUILD/php/$cfgstore_flavour/cfgstore.so
  test -e "$CFGSTORE_MODULE" || CFGSTORE_MODULE=$CFGSTORE_BUILD/cfgstore.so
  "$CFGSTORE_PHP" -n -d "extension=\"$CFGSTORE_MODULE\"" -r 'exit(extension_loaded("cfgstore") ? 0 : 1);' >&2 ||
    AC_MSG_ERROR([$CFGSTORE_BUILD has no extension for PHP $cfgstore_flavour. Leave out --with-cfgstore-build to compile one.])
  test -z "$CFGSTORE_PREFIX" || test -x "$CFGSTORE_BUILD/cfgstored" ||
    AC_MSG_ERROR([$CFGSTORE_BUILD has no cfgstored. Build the part `server` too, or add --without-cfgstore-server.])
], [
  AC_MSG_CHECKING([for cargo])
  AS_CASE([$with_cfgstore_cargo], [yes|no], [with_cfgstore_cargo=])
  cfgstore_wanted=${with_cfgstore_cargo:-${CARGO:-cargo}}
  CFGSTORE_CARGO=$(command -v "$cfgstore_wanted")
  dnl sudo and a shell without a profile leave rustup's folder out of PATH. sudo also changes HOME.
  AS_IF([test -z "$CFGSTORE_CARGO" && test "$cfgstore_wanted" = cargo], [
    cfgstore_home=$(getent passwd "${SUDO_USER:-root}" | cut -d: -f6)
    CFGSTORE_CARGO=$(command -v "${CARGO_HOME:-$HOME/.cargo}/bin/cargo" ||
      RUSTUP_HOME=$cfgstore_home/.rustup "$cfgstore_home/.cargo/bin/rustup" which cargo 2>/dev/null)
  ])
  AC_MSG_RESULT([${CFGSTORE_CARGO:-no}])
  test -z "$CFGSTORE_CARGO" || CFGSTORE_CARGO=$(realpath -s "$CFGSTORE_CARGO")
  CARGO=${CFGSTORE_CARGO:-$cfgstore_wanted} PHP=$CFGSTORE_PHP PHP_CONFIG=$CFGSTORE_PHP_CONFIG \
    "$CFGSTORE_SOURCE/scripts/build/check-tools.sh" $CFGSTORE_PARTS ||
    AC_MSG_ERROR([install what is listed above, then run configure again])
  CFGSTORE_BUILD=$abs_builddir/cfgstore-build
  CFGSTORE_MODULE=$CFGSTORE_BUILD/cfgstore.so
])

m4_foreach_w([name], [SOURCE PHP PHP_CONFIG CARGO PARTS BUILD MODULE PREFIX DESTDIR], [PHP_SUBST([CFGSTORE_]name)
])
PHP_ADD_BUILD_DIR([modules])
PHP_ADD_MAKEFILE_FRAGMENT([$abs_srcdir/Makefile.frag], [$abs_srcdir], [$abs_builddir])
dnl PHP's rule for `make test` cannot start the store that the tests need, so Makefile.frag has another one.
AC_CONFIG_COMMANDS([cfgstore-test], [sed -i 's/^test: all$/phpize-test:/' Makefile])
