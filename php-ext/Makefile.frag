
# cfgstore's rules, which configure appends to PHP's. config.m4 sets the variables CFGSTORE_*.
.PHONY: cfgstore-changes cfgstore-install cfgstore-clean uninstall
all build-modules: modules/cfgstore.so
install: cfgstore-install
clean: cfgstore-clean

# Only cargo knows what has changed. `make install` does not ask it, because sudo hides cargo and its cache.
ifeq ($(filter install%,$(MAKECMDGOALS)),)
modules/cfgstore.so: cfgstore-changes
endif

# Cargo finds rustc in PATH, and takes the number of jobs from make because of the plus sign.
modules/cfgstore.so: Makefile
ifneq ($(CFGSTORE_CARGO),)
	+PATH="$$(dirname "$(CFGSTORE_CARGO)"):$$PATH" CARGO="$(CFGSTORE_CARGO)" PHP="$(CFGSTORE_PHP)" PHP_CONFIG="$(CFGSTORE_PHP_CONFIG)" \
		"$(CFGSTORE_SOURCE)/scripts/build.sh" "$(CFGSTORE_BUILD)" $(CFGSTORE_PARTS)
endif
	install -D "$(CFGSTORE_MODULE)" $@

# The extension looks for the server in its own folder first, so the link also works with the short PATH of cron.
cfgstore-install: install-modules
ifneq ($(CFGSTORE_PREFIX),)
	@echo "Installing cfgstored and cfgctl:  $(CFGSTORE_DESTDIR)$(CFGSTORE_PREFIX)/bin/"
	@DESTDIR="$(CFGSTORE_DESTDIR)" PREFIX="$(CFGSTORE_PREFIX)" "$(CFGSTORE_SOURCE)/scripts/install.sh" "$(CFGSTORE_BUILD)" server
	@mkdir -p "$(CFGSTORE_DESTDIR)$(EXTENSION_DIR)"
	@ln -sf "$(CFGSTORE_PREFIX)/bin/cfgstored" "$(CFGSTORE_DESTDIR)$(EXTENSION_DIR)/cfgstored"
endif
	@echo
	@echo "What remains to do for cfgstore:"
	@echo "  - Add extension=cfgstore.so to php.ini, unless PIE has done that, and restart PHP."
ifeq ($(CFGSTORE_PREFIX),)
	@echo "  - Install cfgstored, which this build leaves out. Without it, the extension cannot start a store or an agent."
endif
# Creating the directory here would hide the stores that users already have in their home directories.
	@if [ -e "$(CFGSTORE_DESTDIR)/var/lib/cfgstore" ]; then \
		echo "  - After an upgrade, run 'cfgctl stop --all' or restart the service, so that the new server runs."; \
	else \
		echo "  - Each user gets a store in ~/.local/share/cfgstore. For a web server, create the host's store instead, as root:"; \
		user=$$(getent passwd www-data apache http wwwrun nginx | sed 's/:.*//;q'); \
		echo "        install -d -m 700 -o $${user:-PHP_USER} -g $$(id -gn "$$user" 2>/dev/null || echo PHP_GROUP) /var/lib/cfgstore"; \
	fi

uninstall:
	rm -f "$(INSTALL_ROOT)$(EXTENSION_DIR)/cfgstore.so" "$(INSTALL_ROOT)$(EXTENSION_DIR)/cfgstored"
ifneq ($(CFGSTORE_PREFIX),)
	DESTDIR="$(INSTALL_ROOT)" PREFIX="$(CFGSTORE_PREFIX)" "$(CFGSTORE_SOURCE)/scripts/install.sh" --remove "$(CFGSTORE_BUILD)" server
endif

# Cargo's output is in ../target, and stays.
cfgstore-clean:
	rm -rf cfgstore-build

test: modules/cfgstore.so
	CFGSTORE_BUILD_DIR="$(CFGSTORE_BUILD)" PHP_CONFIG="$(CFGSTORE_PHP_CONFIG)" "$(top_srcdir)/run-tests.sh" $(TESTS)
