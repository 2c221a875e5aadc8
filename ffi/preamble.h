/*
 * cfgstore.h: the C interface of cfgstore @VERSION@.
 *
 * This file specifies the whole interface. It is generated from the crate cfgstore-ffi, so change it there.
 *
 * CONCEPT
 *
 * cfgstore keeps the configuration of applications consistent across machines. It maps keys to values. Both
 * are bytes, and values are JSON by convention. Every change increments the revision, a counter for the whole
 * store. Each key records the revision of its last change. A reader that knows a revision can watch all later
 * changes, in order and without a gap.
 *
 * A program opens a store (cfgstore_t), which is a client of the embedded store of this host, of a cluster,
 * or of a member inside the program (see cfgstore_options_t.address). It uses the store to read and write
 * keys, watch them (cfgstore_watch_t), and take locks (cfgstore_lock_t).
 *
 *     cfgstore_error_t error;
 *     cfgstore_t *store;
 *     cfgstore_result_t *result;
 *     if (cfgstore_open(NULL, &store, &error) != CFGSTORE_OK)
 *         return fail(error.message);
 *     if (cfgstore_get(store, CFGSTORE_TEXT("database"), &result, &error) == CFGSTORE_OK) {
 *         const cfgstore_item_t *item = cfgstore_result_item(result, 0);
 *         printf("%.*s\n", (int)item->value_length, item->value);
 *         cfgstore_result_free(result);
 *     }
 *     cfgstore_close(store);
 *
 * RULES, which apply to every function unless it states otherwise
 *
 * Status.    A function that can fail returns a cfgstore_status_t, where CFGSTORE_OK (0) means success. A
 *            function with another return type cannot fail.
 * Message.   The last parameter of a function that can fail points to a cfgstore_error_t, or is NULL. It is
 *            written only on failure.
 * Reads.     Reads use the mirror, this host's copy of the store in shared memory. They see its newest
 *            revision unless the store is pinned. They include the earlier writes of the same store, from any
 *            thread. Writes from other hosts appear after a short delay; cfgstore_sync() waits for them.
 *            Reads go to the server, and are linearizable unless pinned, if the address names members, if
 *            options.linearizable is set, or while the mirror is unusable.
 * Writes.    A write is never applied twice by an automatic retry. If its outcome is unknown,
 *            cfgstore_status_maybe_committed() is true. Then call cfgstore_sync() and read before you retry.
 * Locks.     A lock, a read or write lock, a permit and a leadership fence the thread that acquired them: its
 *            writes of keys happen only while the lock is held, through any handle with the same store and
 *            user. After a loss, they write nothing and fail with CFGSTORE_LOCK_LOST, until any thread
 *            releases the lock, this thread acquires it again, or its request ends. During a request on a
 *            store from cfgstore_pinned(), that store's locks also fence the writes of other threads through
 *            it. Jobs, barriers and shared work do not fence; use cfgstore_txn_if_held() for those.
 * Strings.   Every string is a pointer and a length in bytes. No NUL is needed or added, and any byte is
 *            allowed unless UTF-8 is required. NULL is allowed with length 0. The library does not keep
 *            pointers to arguments. CFGSTORE_TEXT("literal") expands to both arguments for a literal.
 * Ownership. The caller owns an object that is returned through a `T **`, and frees it with the function that
 *            its type names. On failure the pointer is set to NULL. Freeing NULL does nothing. Use after free
 *            is not detected.
 * Nesting.   Watches, locks, transactions, views and pinned stores may outlive the store that they came from,
 *            and keep its connection open. Results are independent of all other handles.
 * Threads.   Many threads may use any handle at once. Calls on one watch or one transaction are serialized. A
 *            handle must not be freed while another call is using it.
 * Time.      Times are milliseconds, as int64_t. Each request to a server is bounded by call_timeout_ms, and
 *            so is a wait for the mirror. Other waits have their own parameter.
 * Signals.   A signal does not interrupt a call. Signal handlers must not call these functions. The
 *            background threads block all signals. SIGPIPE is never raised.
 * Fork.      After fork(), the child may continue to use stores, views and results. It opens its own connection
 *            and does not affect the parent's. A watch continues independently in both processes. Locks stay with
 *            the parent: the child gets CFGSTORE_LOCK_LOST, and releasing there only frees the handle. An
 *            in-process member (embedded:/dir) stays with the parent too. The child can reach it while the
 *            parent lives, but cannot start its own (CFGSTORE_UNSUPPORTED). During fork(), other threads may
 *            be reading from the mirror, but must not be in any other call of this library. All descriptors
 *            are close-on-exec. Before its first call, the child may close every descriptor that it inherits.
 * Restarts.  A store survives a restart of its server. Meanwhile, reads from the mirror return the last known
 *            configuration. The next request reconnects, and restarts the embedded store if autostart is on.
 *            A request in flight fails with CFGSTORE_UNAVAILABLE, plus 100 for a write that may have
 *            happened. A watch resumes without a gap, or fails with CFGSTORE_COMPACTED if it cannot, for
 *            example because the store was replaced. A lock is lost if the agent or embedded store that
 *            renews it stops. It survives the restart of a remote member within its time to live.
 * Panics.    No Rust panic crosses this interface. An internal error becomes CFGSTORE_INTERNAL.
 * Versions.  Options structs begin with their size, so that programs and libraries of different versions are
 *            compatible. Initialize them with the _INIT macro. Structs that the library allocates may gain
 *            fields at their end. Enum values never change.
 *
 * LINKING
 *
 * Shared: cc program.c -lcfgstore. The library stays loaded after a dlclose().
 * Static: cc program.c libcfgstore.a -lpthread -ldl -lm.
 */
