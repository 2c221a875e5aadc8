# Builds the example against the library that `make build` leaves in build/.
#   make                the shared library
#   make STATIC=1       the static library
#   make worker         the example of a work queue
ROOT ?= ../..
BUILD ?= $(ROOT)/build
CFLAGS ?= -std=c99 -Wall -Wextra -Wpedantic -O2
CPPFLAGS += -I$(ROOT)/include

ifdef STATIC
LIBRARY = $(BUILD)/libcfgstore.a -lpthread -ldl -lm
else
LIBRARY = -L$(BUILD) -lcfgstore -Wl,-rpath,$(abspath $(BUILD))
endif

quickstart worker: %: %.c $(ROOT)/include/cfgstore.h
	$(CC) $(CPPFLAGS) $(CFLAGS) $(LDFLAGS) -o $@ $< $(LIBRARY)

.PHONY: clean
clean:
	rm -f quickstart worker
