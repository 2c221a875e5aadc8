/*
 * cfgstore.h: the C interface of cfgstore 0.6.0.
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

#ifndef CFGSTORE_H
#define CFGSTORE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/** Version of this header, as text and as major * 10000 + minor * 100 + patch. cfgstore_version() and
 * cfgstore_version_number() return the version of the library. */
#define CFGSTORE_VERSION "0.6.0"
#define CFGSTORE_VERSION_NUMBER 600

/** The two arguments for a string literal: pointer and length. */
#define CFGSTORE_TEXT(literal) ("" literal), (sizeof(literal) - 1)

/** Initializes options with all defaults. */
#define CFGSTORE_OPTIONS_INIT                                                                                 \
  { sizeof(cfgstore_options_t), NULL, 0, NULL, 0, NULL, 0, NULL, 0, NULL, 0, 0, 0, 0, CFGSTORE_AUTOSTART_DEFAULT, 0, \
    NULL, 0, NULL, 0, 0, 0, NULL, 0, NULL, 0, NULL, 0, NULL, 0, NULL, 0, NULL, 0, NULL, 0, NULL, 0, 0, 0 }

/** Initializes the options of a look-up with all defaults. */
#define CFGSTORE_LOOKUP_INIT { sizeof(cfgstore_lookup_t), NULL, 0, NULL, 0, 0, 0 }


/**
 * Capacity of a message, including its terminating NUL.
 */
#define CFGSTORE_MESSAGE_BYTES 992

/**
 * For `if_revision`: no condition.
 */
#define CFGSTORE_ANY_REVISION -2

/**
 * For `if_revision`: only if the key exists.
 */
#define CFGSTORE_PRESENT -1

/**
 * For `if_revision`: only if the key does not exist.
 */
#define CFGSTORE_ABSENT 0

/**
 * Maximum size of a value that the library sends. A server's limit is lower, by default 1.5 MiB for a whole
 * request. A key may have 65536 bytes, including the prefix.
 */
#define CFGSTORE_VALUE_BYTES_MAX 268435456

/**
 * The outcome of a function. Values never change their meaning. Later versions may add values, so treat an
 * unknown one as a failure.
 *
 * A write with an unknown outcome returns the plain status plus 100. Such a write may have happened, or may
 * still happen. Call cfgstore_sync() and read the key before you send the write again.
 */
typedef enum {
  /**
   * The call succeeded.
   */
  CFGSTORE_OK = 0,
  /**
   * The key does not exist.
   */
  CFGSTORE_NOT_FOUND = 1,
  /**
   * A key is not at the revision that was asked for. Read it and decide again.
   */
  CFGSTORE_CONFLICT = 2,
  /**
   * An argument is invalid, and the message explains why. Retrying does not help.
   */
  CFGSTORE_INVALID_ARGUMENT = 3,
  /**
   * A key, value or request is over a limit.
   */
  CFGSTORE_TOO_LARGE = 4,
  /**
   * No server could be reached, or it cannot serve now.
   */
  CFGSTORE_UNAVAILABLE = 5,
  /**
   * The call or the requested wait timed out.
   */
  CFGSTORE_TIMEOUT = 6,
  /**
   * The caller lacks permission.
   */
  CFGSTORE_DENIED = 7,
  /**
   * The requested history is no longer available. Read the current state and continue from there.
   */
  CFGSTORE_COMPACTED = 8,
  /**
   * The lock is no longer held.
   */
  CFGSTORE_LOCK_LOST = 9,
  /**
   * A quota, memory or disk is full.
   */
  CFGSTORE_EXHAUSTED = 10,
  /**
   * Data is damaged; the message says where.
   */
  CFGSTORE_CORRUPT = 11,
  /**
   * The host has no copy of the configuration yet.
   */
  CFGSTORE_NOT_SYNCED = 12,
  /**
   * The server or this kind of address does not support the operation.
   */
  CFGSTORE_UNSUPPORTED = 13,
  /**
   * The call was cancelled before it completed.
   */
  CFGSTORE_CANCELED = 14,
  /**
   * An internal error in cfgstore. Please report it with the message.
   */
  CFGSTORE_INTERNAL = 15,
  /**
   * A value could not be encrypted or decrypted. The message explains why.
   */
  CFGSTORE_SEALED = 16,
  /**
   * A value violates its schema; the message says where and what. Nothing was written.
   */
  CFGSTORE_SCHEMA_VIOLATION = 17,
  /**
   * The store needs a user and the caller named none, or it does not accept the user's password.
   */
  CFGSTORE_UNAUTHENTICATED = 18,
  /**
   * The TLS handshake failed, for example because one side does not trust the other's certificate.
   */
  CFGSTORE_TLS = 19,
  /**
   * The key changes only through a change set, or a change set lacks approvals. Nothing was written.
   */
  CFGSTORE_PROTECTED = 20,
  /**
   * As CFGSTORE_UNAVAILABLE, and the write may have happened.
   */
  CFGSTORE_UNAVAILABLE_MAYBE_COMMITTED = 105,
  /**
   * As CFGSTORE_TIMEOUT, and the write may have happened.
   */
  CFGSTORE_TIMEOUT_MAYBE_COMMITTED = 106,
  /**
   * As CFGSTORE_CORRUPT, and the write may have happened.
   */
  CFGSTORE_CORRUPT_MAYBE_COMMITTED = 111,
  /**
   * As CFGSTORE_CANCELED, and the write may have happened.
   */
  CFGSTORE_CANCELED_MAYBE_COMMITTED = 114,
  /**
   * As CFGSTORE_INTERNAL, and the write may have happened.
   */
  CFGSTORE_INTERNAL_MAYBE_COMMITTED = 115,
} cfgstore_status_t;

/**
 * The kind of an item.
 */
typedef enum {
  /**
   * The key has this value. In a watch, the value was written.
   */
  CFGSTORE_ITEM_PUT = 1,
  /**
   * Only in a watch: the key was deleted. It has no value; mod_revision is that of the deletion.
   */
  CFGSTORE_ITEM_DELETE = 2,
} cfgstore_item_kind_t;

/**
 * The state of an instance or a check.
 */
typedef enum {
  /**
   * It works.
   */
  CFGSTORE_HEALTH_PASSING = 1,
  /**
   * It works, and gets the share of its second weight.
   */
  CFGSTORE_HEALTH_WARNING = 2,
  /**
   * It does not work, and look-ups omit it.
   */
  CFGSTORE_HEALTH_CRITICAL = 3,
} cfgstore_health_t;

/**
 * Whether to start cfgstored if the address is the embedded store or an agent, and it is not running.
 */
typedef enum {
  /**
   * As CFGSTORE_AUTOSTART_ON.
   */
  CFGSTORE_AUTOSTART_DEFAULT = 0,
  /**
   * Start it. Only one instance starts even if processes race, and it keeps running after they exit.
   */
  CFGSTORE_AUTOSTART_ON = 1,
  /**
   * Fail with CFGSTORE_UNAVAILABLE.
   */
  CFGSTORE_AUTOSTART_OFF = 2,
} cfgstore_autostart_t;

/**
 * Whether reads see the new values of running canary releases. See docs/changes/canaries.md.
 */
typedef enum {
  /**
   * Never.
   */
  CFGSTORE_RELEASE_OFF = 0,
  /**
   * Each request is randomly assigned to the canary or baseline, and counted. Other reads see the old values.
   */
  CFGSTORE_RELEASE_REQUEST = 1,
  /**
   * While the step includes this host. The program must read again, because only a watch of a value reports a rollback.
   */
  CFGSTORE_RELEASE_HOST = 2,
  /**
   * Always, as a preview. Nothing is counted.
   */
  CFGSTORE_RELEASE_CANARY = 3,
} cfgstore_release_t;

/**
 * The keys that a watch covers.
 */
typedef enum {
  /**
   * One key.
   */
  CFGSTORE_WATCH_KEY = 1,
  /**
   * All keys that begin with the given prefix, which may be empty.
   */
  CFGSTORE_WATCH_PREFIX = 2,
} cfgstore_watch_scope_t;

/**
 * A party that has entered a barrier. It ends like a lock. Free it with cfgstore_double_barrier_close().
 */
typedef struct cfgstore_double_barrier_t cfgstore_double_barrier_t;

/**
 * Private.
 */
typedef struct cfgstore_info_strings_t cfgstore_info_strings_t;

/**
 * An immutable list of instances. Free it with cfgstore_instances_free().
 */
typedef struct cfgstore_instances_t cfgstore_instances_t;

/**
 * One attempt at a job. It ends like a lock, and unless the job is completed by then, the job returns to the
 * front of its queue. Free it with cfgstore_job_release().
 */
typedef struct cfgstore_job_t cfgstore_job_t;

/**
 * A candidacy in an election. It ends like a lock. Free it with cfgstore_leader_latch_close().
 */
typedef struct cfgstore_leader_latch_t cfgstore_leader_latch_t;

/**
 * An acquired lock, which is renewed automatically. cfgstore_lock_release() releases it and frees this
 * handle. If the process exits, a lock taken over a unix socket is released immediately, and any other lock
 * after its time to live.
 */
typedef struct cfgstore_lock_t cfgstore_lock_t;

/**
 * The immutable items that a read or a watch returned, all from one revision. Free it with
 * cfgstore_result_free().
 */
typedef struct cfgstore_result_t cfgstore_result_t;

/**
 * Reports the instances of a service whenever they change. Free it with cfgstore_service_watch_close().
 */
typedef struct cfgstore_service_watch_t cfgstore_service_watch_t;

/**
 * One worker's place in shared work. It ends like a lock. Free it with cfgstore_share_close().
 */
typedef struct cfgstore_share_t cfgstore_share_t;

/**
 * An open store: one client, with a background thread that keeps its connection and its locks alive.
 * Open one for the life of the program. Free it with cfgstore_close().
 */
typedef struct cfgstore_t cfgstore_t;

/**
 * A transaction is a list of conditions and writes. Either all writes happen in one revision, or no write
 * does. Nothing is sent before cfgstore_txn_commit(). Free it with cfgstore_txn_free().
 */
typedef struct cfgstore_txn_t cfgstore_txn_t;

/**
 * Follows what a read of one name would return. It may skip values in between, but never misses the newest one, and
 * it outlives restarts, outages and restores. Free it with cfgstore_value_watch_close().
 */
typedef struct cfgstore_value_watch_t cfgstore_value_watch_t;

/**
 * A read-only view of one revision. Nothing moves it, not even the program's own writes and locks. It keeps its
 * snapshot in memory. Free it with cfgstore_view_close().
 *
 * Once a permission of this process is withdrawn, its reads fail with CFGSTORE_DENIED.
 */
typedef struct cfgstore_view_t cfgstore_view_t;

/**
 * A watch delivers every change of a key or prefix once and in order. It reconnects automatically, to
 * another member if possible, and resumes without a gap. Changes that have not been fetched wait on the
 * server. Free it with cfgstore_watch_close().
 */
typedef struct cfgstore_watch_t cfgstore_watch_t;

/**
 * The details of a failure. The caller allocates it, usually on the stack, and reads it if a function does
 * not return CFGSTORE_OK. It needs no initialization, is written only on failure, and holds nothing to free.
 * Its size never changes.
 */
typedef struct {
  /**
   * The status that the function returned.
   */
  cfgstore_status_t status;
  /**
   * Length of the message in bytes, without the NUL after it.
   */
  uint32_t message_length;
  /**
   * For CFGSTORE_CONFLICT, the revision of the last change of the first conflicting key, or 0 if that key
   * does not exist. Otherwise 0.
   */
  int64_t current_revision;
  /**
   * For the library. See cfgstore_error_is_busy() and cfgstore_error_lock_holder().
   */
  int64_t reserved[2];
  /**
   * An English description of the failure and its remedy, as NUL-terminated UTF-8. It never contains a
   * stored value. A long message is truncated at a character boundary.
   */
  char message[CFGSTORE_MESSAGE_BYTES];
} cfgstore_error_t;

/**
 * Who holds a lock, in that process's own words, which nobody has verified. The caller allocates it. It holds
 * nothing to free, and its size never changes.
 */
typedef struct {
  /**
   * When the holder asked for the lock, by its own clock. It may have waited since then.
   */
  int64_t since_unix_ms;
  /**
   * Its process id on its host.
   */
  uint32_t pid;
  /**
   * Whether it is the process that was refused. Locks are not reentrant.
   */
  bool is_this_process;
  /**
   * Zero.
   */
  int64_t reserved[4];
  /**
   * The name of its machine or container, as NUL-terminated printable ASCII.
   */
  char host[72];
  /**
   * Its `client_name`, as NUL-terminated printable ASCII. It may be empty.
   */
  char client[136];
} cfgstore_lock_holder_t;

/**
 * A string in a list. Initialize it as {CFGSTORE_TEXT("literal")}.
 */
typedef struct {
  /**
   * The bytes.
   */
  const char *text;
  /**
   * Their number.
   */
  size_t length;
} cfgstore_text_t;

/**
 * Settings for cfgstore_open(), which copies the strings. Initialize the struct with CFGSTORE_OPTIONS_INIT.
 * A field that is zero selects its default.
 */
typedef struct {
  /**
   * sizeof(cfgstore_options_t).
   */
  size_t size;
  /**
   * The address of the store, in UTF-8:
   * - empty (the default): the embedded store of this host. Its socket is in the data directory, and it is
   *   started if it is not running. Without a data directory, /etc/cfgstore/client.conf (or
   *   $CFGSTORE_CONFIG) may name another store;
   * - "unix:///run/cfgstore/cfgstore.sock": the agent or member behind that socket;
   * - "http://a:2379,http://b:2379": members of a cfgstore or etcd cluster. The scheme and port 2379 are
   *   optional. Every read is a request. A failed request is retried on another member if that is safe.
   *   This process renews its own locks, so if it is killed, they stay held until their time to live
   *   expires;
   * - "https://a:2379,https://b:2379": the same, with TLS;
   * - "agent:http://a:2379,http://b:2379": the same members, through one agent for all processes of this
   *   host. The agent is a cfgstored with its own directory inside the data directory, and is started if
   *   it is not running. It publishes the mirror, renews locks, and releases a lock as soon as its process
   *   exits;
   * - "embedded:/dir": a member that runs on its own threads inside this process. The directory must be an
   *   absolute path and is created if necessary. All stores that a process opens on one directory share
   *   the member, which stops when the last store, watch and lock is closed. Other processes can reach it
   *   at "unix:///dir/cfgstore.sock". It aborts the process if it cannot write its log, because the state
   *   on disk is then unknown. To delete such a store, delete the directory and the target of its "mirror"
   *   link.
   */
  const char *address;
  /**
   * Its length in bytes.
   */
  size_t address_length;
  /**
   * A prefix that is added to every key and removed in results, such as "/shop/prod/". Default: empty.
   */
  const char *prefix;
  /**
   * Its length in bytes.
   */
  size_t prefix_length;
  /**
   * Data directory of the embedded store, and of agents that this program starts. Default: $CFGSTORE_DATA_DIR; else
   * /var/lib/cfgstore if it exists or the user is root; else $XDG_DATA_HOME/cfgstore; else $HOME/.local/share/cfgstore.
   */
  const char *data_dir;
  /**
   * Its length in bytes.
   */
  size_t data_dir_length;
  /**
   * The cfgstored binary to start. Default: $CFGSTORE_CFGSTORED; else the one beside this library or this
   * program, or in the directory above it, or in bin there; else the one in $PATH.
   */
  const char *cfgstored;
  /**
   * Its length in bytes.
   */
  size_t cfgstored_length;
  /**
   * The name of this program in the server's logs and history, in UTF-8. The server does not verify it. It
   * is limited to 128 bytes of visible ASCII, and other characters are replaced. Default: empty.
   */
  const char *client_name;
  /**
   * Its length in bytes.
   */
  size_t client_name_length;
  /**
   * Timeout for a whole call, including connecting and retries. Default: 5000.
   */
  int64_t call_timeout_ms;
  /**
   * Timeout for one attempt to connect to one address. Default: 1000.
   */
  int64_t connect_timeout_ms;
  /**
   * Timeout for the start of cfgstored. call_timeout_ms applies too. Default: 10000.
   */
  int64_t start_timeout_ms;
  /**
   * A cfgstore_autostart_t.
   */
  int32_t autostart;
  /**
   * Zero.
   */
  int32_t reserved;
  /**
   * The keyring, which seals values that match its patterns before they leave this process, and opens
   * sealed values. It is a file path, "env:NAME" for an environment variable, or "command:PROGRAM
   * ARGUMENT…" for a program that prints it and is run without a shell. A file must not be accessible to
   * other users. The keyring is read on first use and again after it changes. While it cannot be read,
   * writes fail with CFGSTORE_SEALED, and so do reads until it has been read once. Default: no keyring, so
   * sealed values are returned as they are stored.
   */
  const char *keyring;
  /**
   * Its length in bytes.
   */
  size_t keyring_length;
  /**
   * Path of a seed for an agent that this program starts. The agent serves it until a member responds.
   * Default: $CFGSTORE_SEED, if it is set.
   */
  const char *seed;
  /**
   * Its length in bytes.
   */
  size_t seed_length;
  /**
   * Reads fail with CFGSTORE_UNAVAILABLE once the mirror has not been known to be current for this long. The
   * agent confirms it every second, so use at least 3000. Default: no limit.
   */
  int64_t max_staleness_ms;
  /**
   * 1 sends every read to the server, which makes it linearizable. Default: 0, which reads from the mirror.
   * If `size` ends before this field, every read goes to the server.
   */
  int64_t linearizable;
  /**
   * The user to log in as. Default: $CFGSTORE_USER.
   */
  const char *user;
  /**
   * Its length in bytes.
   */
  size_t user_length;
  /**
   * The user's password. Default: $CFGSTORE_PASSWORD.
   */
  const char *password;
  /**
   * Its length in bytes.
   */
  size_t password_length;
  /**
   * A file whose first line is the password. Each login reads it again. Default: $CFGSTORE_PASSWORD_FILE.
   */
  const char *password_file;
  /**
   * Its length in bytes.
   */
  size_t password_file_length;
  /**
   * A PEM file with the authorities that sign the members' certificates, in place of the system's.
   * Default: $CFGSTORE_CACERT.
   */
  const char *ca_file;
  /**
   * Its length in bytes.
   */
  size_t ca_file_length;
  /**
   * A PEM file with the client certificate. Default: $CFGSTORE_CERT.
   */
  const char *cert_file;
  /**
   * Its length in bytes.
   */
  size_t cert_file_length;
  /**
   * A PEM file with the private key of the client certificate. Default: $CFGSTORE_KEY.
   */
  const char *key_file;
  /**
   * Its length in bytes.
   */
  size_t key_file_length;
  /**
   * The name that the members' certificates must have, in place of their hosts. Default:
   * $CFGSTORE_SERVER_NAME.
   */
  const char *server_name;
  /**
   * Its length in bytes.
   */
  size_t server_name_length;
  /**
   * 1 to 8 prefixes in place of `prefix`, none of which begins with another. A read takes the first that has
   * the key, and a watch covers all. Everything else uses the first. See docs/code/values.md#layers. Default: none.
   */
  const cfgstore_text_t *layers;
  /**
   * Their number.
   */
  size_t layer_count;
  /**
   * 1 applies a document to those of later layers as a JSON merge patch (RFC 7396). Default: 0, which hides
   * them.
   */
  int64_t merge;
  /**
   * A cfgstore_release_t. Every value except the default needs reads from the mirror.
   */
  int64_t release;
} cfgstore_options_t;

/**
 * A key with its value, or a change of a key. It is valid until its result is freed.
 */
typedef struct {
  /**
   * The key, below the store's prefix. Never NULL, not NUL-terminated.
   */
  const char *key;
  /**
   * Its length in bytes.
   */
  size_t key_length;
  /**
   * The value. Never NULL, not NUL-terminated.
   */
  const char *value;
  /**
   * Its length in bytes.
   */
  size_t value_length;
  /**
   * Revision in which the key was created; 0 for a deletion.
   */
  int64_t create_revision;
  /**
   * Revision of the key's last change. In a watch, it is the revision of this change.
   */
  int64_t mod_revision;
  /**
   * Number of changes since it was created, 1 for a new key; 0 for a deletion.
   */
  int64_t version;
  /**
   * The etcd lease that the key is attached to, or 0. The mirror does not record leases, so this is set
   * only by watches and by reads from the server.
   */
  int64_t lease;
  /**
   * Whether the item is a value or a deletion.
   */
  cfgstore_item_kind_t kind;
  /**
   * NULL, or the reason why a secret could not be decrypted (UTF-8, not NUL-terminated). In that case
   * `value` holds the stored bytes. Only cfgstore_range() and cfgstore_watch_next() set this;
   * cfgstore_get() fails instead.
   */
  const char *unopened;
  /**
   * Its length in bytes.
   */
  size_t unopened_length;
} cfgstore_item_t;

/**
 * The state of this host's mirror. The caller allocates it. It holds nothing to free, and its size never changes.
 */
typedef struct {
  /**
   * Whether there is a snapshot that reads use. If not, they go to the server.
   */
  bool synced;
  /**
   * Whether the snapshot is a seed or the last copy from disk that no member has confirmed yet.
   */
  bool restored;
  /**
   * Whether the agent sent a heartbeat in the last three seconds.
   */
  bool agent_alive;
  /**
   * The process id that the agent reports, or 0.
   */
  uint32_t agent_pid;
  /**
   * Revision of the snapshot that reads saw last, or 0.
   */
  int64_t revision;
  /**
   * Generation of that snapshot, or 0.
   */
  uint64_t generation;
  /**
   * Number of keys in that snapshot, under all prefixes.
   */
  uint64_t keys;
  /**
   * Time since the agent's last heartbeat, or -1 if it is unknown.
   */
  int64_t silent_ms;
  /**
   * Time since the mirror was last known to be current, or -1 if it never was.
   */
  int64_t stale_ms;
  /**
   * Zero.
   */
  int64_t reserved[4];
  /**
   * Why the mirror is not current or not used, as NUL-terminated UTF-8. Empty if there is no error.
   */
  char last_error[CFGSTORE_MESSAGE_BYTES];
} cfgstore_mirror_status_t;

/**
 * An instance of a service. Its strings are UTF-8, NUL-terminated and never NULL. It is valid until its list is
 * freed. Later versions may add fields at the end.
 */
typedef struct {
  /**
   * Unique on its host.
   */
  const char *id;
  /**
   * The name of its host.
   */
  const char *host;
  /**
   * An IP address or a host name.
   */
  const char *address;
  /**
   * Empty unless the agent answered the look-up.
   */
  const char *datacenter;
  /**
   * The whole instance as a JSON object, with its tags, metadata and checks.
   */
  const char *json;
  /**
   * The worst state of its checks.
   */
  cfgstore_health_t health;
  /**
   * 0 if it has none.
   */
  uint16_t port;
  /**
   * The weight of its present state.
   */
  uint16_t weight;
} cfgstore_instance_t;

/**
 * The options of a look-up. Initialize it with CFGSTORE_LOOKUP_INIT, or pass NULL for the defaults.
 */
typedef struct {
  /**
   * The size of this struct, which lets later versions add fields.
   */
  size_t size;
  /**
   * An instance must have all of these tags.
   */
  const cfgstore_text_t *tags;
  /**
   * Their number, at most 64.
   */
  size_t tag_count;
  /**
   * The data centre. Empty for that of this host.
   */
  const char *datacenter;
  /**
   * Its length in bytes.
   */
  size_t datacenter_length;
  /**
   * If not 0, the other data centres are tried in their order when the first has no such instance.
   */
  int32_t fallback;
  /**
   * If not 0, critical instances are included.
   */
  int32_t all;
} cfgstore_lookup_t;

/**
 * The status that a server reports. Its strings are never NULL and not NUL-terminated. They are valid until
 * the struct is freed with cfgstore_info_free().
 */
typedef struct {
  /**
   * The address at which the server was reached.
   */
  const char *endpoint;
  /**
   * Its length in bytes.
   */
  size_t endpoint_length;
  /**
   * The version of etcd's interface that it reports.
   */
  const char *version;
  /**
   * Its length in bytes.
   */
  size_t version_length;
  /**
   * Its member id.
   */
  uint64_t member_id;
  /**
   * The leader's member id, or 0 if no leader is known.
   */
  uint64_t leader_id;
  /**
   * Revision of its store.
   */
  int64_t revision;
  /**
   * Raft term.
   */
  uint64_t term;
  /**
   * Size of its stored data.
   */
  int64_t db_size_bytes;
  /**
   * Whether the server is the agent of this host. If not, the following fields are empty or 0.
   */
  bool is_agent;
  /**
   * The agent's process id.
   */
  uint32_t agent_pid;
  /**
   * Version of cfgstore.
   */
  const char *agent_version;
  /**
   * Its length in bytes.
   */
  size_t agent_version_length;
  /**
   * The agent's data directory.
   */
  const char *data_dir;
  /**
   * Its length in bytes.
   */
  size_t data_dir_length;
  /**
   * Directory of the shared-memory mirror.
   */
  const char *mirror_dir;
  /**
   * Its length in bytes.
   */
  size_t mirror_dir_length;
  /**
   * Revision of the mirror, or 0 if nothing has been published.
   */
  int64_t mirror_revision;
  /**
   * Private. It owns the strings.
   */
  cfgstore_info_strings_t *owned;
} cfgstore_info_t;

#ifdef __cplusplus
extern "C" {
#endif // __cplusplus

/**
 * Returns the version of the library, such as "0.1.0". The string is static and NUL-terminated.
 */
const char *cfgstore_version(void);

/**
 * Returns the version as one number: major * 10000 + minor * 100 + patch.
 */
int32_t cfgstore_version_number(void);

/**
 * Returns the name of a status, such as "CFGSTORE_TIMEOUT", or "CFGSTORE_UNKNOWN" for an invalid value. The
 * string is static and NUL-terminated.
 */
const char *cfgstore_status_name(int32_t status);

/**
 * Returns the status without _MAYBE_COMMITTED, for use in a switch. Returns CFGSTORE_INTERNAL for an invalid
 * value.
 */
cfgstore_status_t cfgstore_status_kind(int32_t status);

/**
 * Whether the same call may succeed later with nothing changed. False for every status for which
 * cfgstore_status_maybe_committed() is true, since sending such a write again could apply it twice.
 */
bool cfgstore_status_retryable(int32_t status);

/**
 * Whether the call was a write that may have happened, or may still happen, though it failed.
 */
bool cfgstore_status_maybe_committed(int32_t status);

/**
 * Returns whether a failure with CFGSTORE_TIMEOUT means that another client holds the lock or all permits, and
 * not that the store did not respond. Returns false for any other failure, and for NULL.
 */
bool cfgstore_error_is_busy(const cfgstore_error_t *error);

/**
 * Returns whether a busy lock's holder is known, and then stores it in `holder`, which may be NULL. Of several
 * readers or permits, it is this process, or else the oldest. Returns false for any other failure, and for NULL.
 *
 * The holder is unknown if it is a client of etcd, or took the lock with an older library, agent or member.
 * `error` may be a copy of the whole struct.
 */
bool cfgstore_error_lock_holder(const cfgstore_error_t *error,
                                cfgstore_lock_holder_t *holder);

/**
 * Opens a store. `options` may be NULL: the embedded store of this host, with every default.
 *
 * This does not connect, so it does not wait or fail if the server is down. The exception is an "embedded:"
 * address, for which it waits until the member is ready. That usually takes a fraction of a second, but
 * longer after a large store has crashed.
 *
 * Fails with CFGSTORE_INVALID_ARGUMENT for invalid options, and with CFGSTORE_UNSUPPORTED for options that
 * this version does not support. With an "embedded:" address it also fails if the member cannot start, for
 * example with CFGSTORE_UNAVAILABLE if another process uses the directory.
 */
cfgstore_status_t cfgstore_open(const cfgstore_options_t *options,
                                cfgstore_t **store,
                                cfgstore_error_t *error);

/**
 * Closes and frees a store. NULL is allowed. If it was the last user of an in-process member, this waits
 * until that member has saved its state and stopped.
 */
void cfgstore_close(cfgstore_t *store);

/**
 * Reads a key and returns a result with one item. See "Reads" above for the revision that it sees. With
 * layers, the item has the revisions of the first layer that has the key. A dot has no special meaning here;
 * see cfgstore_get_path().
 *
 * A value from the mirror is not copied. Its bytes stay valid and unchanged until cfgstore_result_free(), in
 * any thread, even if the key changes or the store is closed. The result keeps its whole snapshot in memory,
 * so copy a value that you need for a long time.
 *
 * Fails with CFGSTORE_NOT_FOUND if the key does not exist. That is faster if `error` is NULL. A read from
 * the server is retried, on another member if possible, until call_timeout_ms has passed.
 */
cfgstore_status_t cfgstore_get(const cfgstore_t *store,
                               const char *key,
                               size_t key_length,
                               cfgstore_result_t **result,
                               cfgstore_error_t *error);

/**
 * Like cfgstore_get(), but reads only the first layer. Its revision is the one that `if_revision` compares.
 */
cfgstore_status_t cfgstore_entry(const cfgstore_t *store,
                                 const char *key,
                                 size_t key_length,
                                 cfgstore_result_t **result,
                                 cfgstore_error_t *error);

/**
 * Reads all keys that begin with `prefix`, at one revision and in ascending order. An empty prefix matches
 * all keys. If no key matches, the result has no items. Each value is the one that cfgstore_get() returns.
 *
 * `limit` is the maximum number of items, or 0 for no limit. If `revision` is 0, this sees the same revision
 * as cfgstore_get(). Any other revision is read from the server.
 *
 * Fails with CFGSTORE_COMPACTED if that revision has been compacted, and with CFGSTORE_INVALID_ARGUMENT if
 * it is in the future.
 */
cfgstore_status_t cfgstore_range(const cfgstore_t *store,
                                 const char *prefix,
                                 size_t prefix_length,
                                 uint32_t limit,
                                 int64_t revision,
                                 cfgstore_result_t **result,
                                 cfgstore_error_t *error);

/**
 * Writes a value. When it returns CFGSTORE_OK, the value is durable.
 *
 * `if_revision`: write only if the key's last change was in this revision; or CFGSTORE_ANY_REVISION,
 * CFGSTORE_PRESENT, CFGSTORE_ABSENT. `revision`, which may be NULL, receives the revision of the write.
 *
 * Fails with CFGSTORE_CONFLICT if the key is at another revision (see error->current_revision), and with
 * CFGSTORE_TOO_LARGE above the server's limit. If the connection broke before the response arrived,
 * cfgstore_status_maybe_committed() is true for the status. `revision` is written only on success.
 */
cfgstore_status_t cfgstore_put(const cfgstore_t *store,
                               const char *key,
                               size_t key_length,
                               const void *value,
                               size_t value_length,
                               int64_t if_revision,
                               int64_t *revision,
                               cfgstore_error_t *error);

/**
 * Deletes a key. It is not an error if the key does not exist.
 *
 * `if_revision` is as in cfgstore_put(). `revision` receives the revision of the store afterwards, `deleted`
 * whether the key existed; both may be NULL, and are written only on success. Fails as cfgstore_put() does.
 */
cfgstore_status_t cfgstore_delete(const cfgstore_t *store,
                                  const char *key,
                                  size_t key_length,
                                  int64_t if_revision,
                                  int64_t *revision,
                                  bool *deleted,
                                  cfgstore_error_t *error);

/**
 * Returns the number of items, or 0 for NULL.
 */
size_t cfgstore_result_count(const cfgstore_result_t *result);

/**
 * Returns the item at a zero-based index, or NULL if the index is out of range. Items are in ascending key
 * order, or for a watch in the order of the changes. The item is valid until the result is freed.
 */
const cfgstore_item_t *cfgstore_result_item(const cfgstore_result_t *result, size_t index);

/**
 * Returns the revision of a result, or 0 for NULL. For cfgstore_range() it is the revision of the store at
 * the time of the read, so a watch from the next revision misses nothing. For cfgstore_get() it is the
 * revision of the key's last change. For a watch it is the revision of the changes.
 */
int64_t cfgstore_result_revision(const cfgstore_result_t *result);

/**
 * Returns whether the limit of cfgstore_range() left out further keys.
 */
bool cfgstore_result_more(const cfgstore_result_t *result);

/**
 * Frees a result with its items. NULL is allowed.
 */
void cfgstore_result_free(cfgstore_result_t *result);

/**
 * Reads the string at a key or a path, such as "database.host", into `buffer`, and ends it with a NUL. The name is
 * resolved as in cfgstore_get_path(). A value that is not JSON counts as a string.
 *
 * `capacity` is the size of the buffer. `length` may be NULL, and receives the length without the NUL, even if the
 * call fails with CFGSTORE_TOO_LARGE because the buffer is too small. A string that contains a NUL needs `length`.
 *
 * Fails with CFGSTORE_NOT_FOUND if there is no such name, and with CFGSTORE_INVALID_ARGUMENT if the value has another
 * type. A failure leaves the buffer as it was, so it can hold a default.
 */
cfgstore_status_t cfgstore_get_string(const cfgstore_t *store,
                                      const char *name,
                                      size_t name_length,
                                      char *buffer,
                                      size_t capacity,
                                      size_t *length,
                                      cfgstore_error_t *error);

/**
 * Like cfgstore_get_string(), for an integer. Neither 1.0 nor "1" is one.
 */
cfgstore_status_t cfgstore_get_int(const cfgstore_t *store,
                                   const char *name,
                                   size_t name_length,
                                   int64_t *value,
                                   cfgstore_error_t *error);

/**
 * Like cfgstore_get_string(), for a number. An integer is converted.
 */
cfgstore_status_t cfgstore_get_float(const cfgstore_t *store,
                                     const char *name,
                                     size_t name_length,
                                     double *value,
                                     cfgstore_error_t *error);

/**
 * Like cfgstore_get_string(), for true or false.
 */
cfgstore_status_t cfgstore_get_bool(const cfgstore_t *store,
                                    const char *name,
                                    size_t name_length,
                                    bool *value,
                                    cfgstore_error_t *error);

/**
 * Like cfgstore_get(), but a dotted name that is not a key is a path: "database.replicas.0" is item 0 of the list
 * "replicas" in the key "database". The name is split at each of its last 16 dots, and the longest existing
 * key is used. In a path, `\.` is a literal dot and `\\` a backslash.
 *
 * The item has the key and the revisions of the document. Its value is the JSON text at the path, so a string
 * keeps its quotes. Fails with CFGSTORE_NOT_FOUND if there is no such key or path.
 *
 * The document is scanned at each read, whereas a view does so once for each path. A read from the server costs one
 * request for each key that it tries and each layer, all at one revision. A key that one layer has and another may not
 * read fails with CFGSTORE_DENIED. A store keeps up to 4,096 merged documents, within 8 MiB.
 */
cfgstore_status_t cfgstore_get_path(const cfgstore_t *store,
                                    const char *name,
                                    size_t name_length,
                                    cfgstore_result_t **result,
                                    cfgstore_error_t *error);

/**
 * Returns one item, whose value is a JSON object of all keys that begin with `prefix`. The rest of each key
 * is split at its slashes, so for "mail/", the key "mail/smtp/host" becomes {"smtp":{"host":…}}. Empty parts
 * are skipped, and a key replaces what a shorter key has at its place. The item's revisions are 0, and the
 * result's is that of the read.
 *
 * Fails with CFGSTORE_TOO_LARGE if a key has more than 64 parts, and with CFGSTORE_SEALED if a value cannot be
 * decrypted.
 */
cfgstore_status_t cfgstore_tree(const cfgstore_t *store,
                                const char *prefix,
                                size_t prefix_length,
                                cfgstore_result_t **result,
                                cfgstore_error_t *error);

/**
 * Writes JSON text at a path, and leaves every other byte of the document alone. The write is atomic beside
 * other writers, and a key that expires keeps its time.
 *
 * The name is resolved as in cfgstore_get_path(), in the first layer. Missing objects on the way are created,
 * and the index after a list's last item appends. A name that is a key, or that has no dot, is written whole.
 * `if_revision` refers to the document.
 *
 * Fails with CFGSTORE_NOT_FOUND if no key matches the start of the path, and with CFGSTORE_INVALID_ARGUMENT if
 * `json` or the document is not JSON, or if the path leads through a scalar or beyond a list. Otherwise like
 * cfgstore_put().
 */
cfgstore_status_t cfgstore_set(const cfgstore_t *store,
                               const char *name,
                               size_t name_length,
                               const void *json,
                               size_t json_length,
                               int64_t if_revision,
                               int64_t *revision,
                               cfgstore_error_t *error);

/**
 * Removes the member or list item at a path. A name that is a key deletes it. Fails with CFGSTORE_NOT_FOUND if
 * there is nothing at the path. Otherwise like cfgstore_set().
 */
cfgstore_status_t cfgstore_remove(const cfgstore_t *store,
                                  const char *name,
                                  size_t name_length,
                                  int64_t if_revision,
                                  int64_t *revision,
                                  cfgstore_error_t *error);

/**
 * Returns the value of the boolean flag in the key "flags/NAME" of the first layer that has it. Returns `fallback` if
 * the flag is missing, off, invalid or of another type, and on every failure; cfgstore_flag_details() tells which.
 *
 * `context` is JSON of at most 64 KiB: an object of attributes, such as {"targetingKey":"u1","country":"DE"}, or only
 * the user's id, as a JSON string or number. Its length may be 0.
 */
bool cfgstore_flag(const cfgstore_t *store,
                   const char *name,
                   size_t name_length,
                   bool fallback,
                   const char *context,
                   size_t context_length);

/**
 * Like cfgstore_flag(), for a flag of any type. `fallback` is JSON, whose type the flag must have unless it is null.
 *
 * Returns one item, whose value is an object such as {"value":"blue","variant":"b","reason":"TARGETING_MATCH",
 * "error":null,"message":null}. Its revisions are 0. Fails only if an argument is invalid.
 */
cfgstore_status_t cfgstore_flag_details(const cfgstore_t *store,
                                        const char *name,
                                        size_t name_length,
                                        const char *fallback,
                                        size_t fallback_length,
                                        const char *context,
                                        size_t context_length,
                                        cfgstore_result_t **result,
                                        cfgstore_error_t *error);

/**
 * Like cfgstore_put(), but the store deletes the key after `ttl_ms`, even if this process has ended. The time
 * must be positive and at most ten years. After a cfgstore_put(), the key no longer expires.
 * docs/code/values.md#expiring-keys-ttl has the details.
 */
cfgstore_status_t cfgstore_put_expiring(const cfgstore_t *store,
                                        const char *key,
                                        size_t key_length,
                                        const void *value,
                                        size_t value_length,
                                        int64_t ttl_ms,
                                        int64_t if_revision,
                                        int64_t *revision,
                                        cfgstore_error_t *error);

/**
 * Lets a key expire `ttl_ms` from now, and keeps its value. This is a write, so it changes the key's revision.
 * Fails with CFGSTORE_NOT_FOUND if the key does not exist and `if_revision` is CFGSTORE_ANY_REVISION. Otherwise
 * like cfgstore_put_expiring().
 */
cfgstore_status_t cfgstore_expire(const cfgstore_t *store,
                                  const char *key,
                                  size_t key_length,
                                  int64_t ttl_ms,
                                  int64_t if_revision,
                                  int64_t *revision,
                                  cfgstore_error_t *error);

/**
 * Asks the server when a key expires. `ttl_ms` receives the remaining time, or -1 if the key does not expire.
 * Fails with CFGSTORE_NOT_FOUND if the key does not exist.
 */
cfgstore_status_t cfgstore_ttl(const cfgstore_t *store,
                               const char *key,
                               size_t key_length,
                               int64_t *ttl_ms,
                               cfgstore_error_t *error);

/**
 * Creates a view of the revision that reads of `store` see now. This is cheap enough to do for each request
 * that a program serves.
 */
cfgstore_status_t cfgstore_view_open(const cfgstore_t *store,
                                     cfgstore_view_t **view,
                                     cfgstore_error_t *error);

/**
 * Reads a key or a path like cfgstore_get_path(), but returns only the value. This is the fastest read.
 *
 * `value` receives bytes that are not NUL-terminated, and that stay valid until the view is closed. On
 * failure, it receives NULL and `value_length` 0. Neither may be NULL.
 *
 * A key in the mirror needs no allocation. The view remembers where it has found a path, and keeps one copy of
 * each value that is sealed, merged, released or from the server. No other thread may read such a copy during fork().
 */
cfgstore_status_t cfgstore_view_get(const cfgstore_view_t *view,
                                    const char *name,
                                    size_t name_length,
                                    const char **value,
                                    size_t *value_length,
                                    cfgstore_error_t *error);

/**
 * Like cfgstore_range(), at the revision of the view.
 */
cfgstore_status_t cfgstore_view_range(const cfgstore_view_t *view,
                                      const char *prefix,
                                      size_t prefix_length,
                                      uint32_t limit,
                                      cfgstore_result_t **result,
                                      cfgstore_error_t *error);

/**
 * Like cfgstore_tree(), at the revision of the view.
 */
cfgstore_status_t cfgstore_view_tree(const cfgstore_view_t *view,
                                     const char *prefix,
                                     size_t prefix_length,
                                     cfgstore_result_t **result,
                                     cfgstore_error_t *error);

/**
 * Returns the revision of a view, or 0 for NULL.
 */
int64_t cfgstore_view_revision(const cfgstore_view_t *view);

/**
 * Frees a view, which ends the life of the values from cfgstore_view_get(). NULL is allowed.
 */
void cfgstore_view_close(cfgstore_view_t *view);

/**
 * Stores the revision that reads see in `revision`, which may be NULL.
 */
cfgstore_status_t cfgstore_revision(const cfgstore_t *store, int64_t *revision, cfgstore_error_t *error);

/**
 * Moves reads, even pinned ones, to the newest revision on this host. `revision` receives it and may be NULL.
 */
cfgstore_status_t cfgstore_refresh(const cfgstore_t *store, int64_t *revision, cfgstore_error_t *error);

/**
 * Like cfgstore_refresh(), but later reads include every write that completed on any host before this call.
 * It costs one request, and fails if the cluster is unavailable.
 */
cfgstore_status_t cfgstore_sync(const cfgstore_t *store, int64_t *revision, cfgstore_error_t *error);

/**
 * Keeps the reads of this store at the revision that they see now, until cfgstore_unpin(). `revision` receives
 * it and may be NULL. The pin applies to all threads; see cfgstore_pinned() for a private one.
 *
 * A write, a conflict or a lock through this store moves the pin forward, as do cfgstore_refresh() and
 * cfgstore_sync().
 */
cfgstore_status_t cfgstore_pin(const cfgstore_t *store,
                               int64_t *revision,
                               cfgstore_error_t *error);

/**
 * Lets reads see the newest revision again. NULL is allowed.
 */
void cfgstore_unpin(const cfgstore_t *store);

/**
 * Creates a store that shares the connection of `store` and has its own pin, at the newest revision. This is
 * cheap enough to do for each request that a program serves. Free it with cfgstore_close().
 */
cfgstore_status_t cfgstore_pinned(const cfgstore_t *store, cfgstore_t **pinned, cfgstore_error_t *error);

/**
 * Begins a request or job, and ends the previous one. Reads of this store stay at the revision of
 * the first read, as with cfgstore_pin(). The call reads nothing, and works without a server. NULL is allowed.
 *
 * The request applies to all threads. Give each thread with its own requests a store from cfgstore_pinned().
 */
void cfgstore_begin_request(const cfgstore_t *store);

/**
 * Identifies the user of the current request, in at most 4096 bytes. A release with steps such as users:10% then gives
 * all their requests the same values. Call it before the first read. Outside a request, it does nothing.
 */
cfgstore_status_t cfgstore_set_subject(const cfgstore_t *store,
                                       const char *subject,
                                       size_t subject_length,
                                       cfgstore_error_t *error);

/**
 * Ends the current request, if there is one. It unpins the store, and releases the locks, jobs, candidacies and
 * barriers that were acquired through it during the request. Their handles must still be freed. NULL is allowed.
 */
void cfgstore_end_request(const cfgstore_t *store);

/**
 * Like cfgstore_end_request(), for a request that has failed. If it has read a key of a canary release,
 * that release counts the failure. A request that is never ended counts as failed too.
 */
void cfgstore_fail_request(const cfgstore_t *store);

/**
 * Reports the state of this host's mirror. This starts nothing and contacts only the host's agent, for at most
 * half a second. It fails only if `store` or `status` is NULL.
 */
cfgstore_status_t cfgstore_mirror_status(const cfgstore_t *store,
                                         cfgstore_mirror_status_t *status,
                                         cfgstore_error_t *error);

/**
 * Creates an empty transaction. Does not wait.
 */
cfgstore_status_t cfgstore_txn_new(const cfgstore_t *store, cfgstore_txn_t **txn, cfgstore_error_t *error);

/**
 * Adds the condition that the key's last change was in `revision`. CFGSTORE_PRESENT and CFGSTORE_ABSENT are
 * allowed too, and CFGSTORE_ANY_REVISION adds no condition. Does not wait.
 */
cfgstore_status_t cfgstore_txn_if_revision(const cfgstore_txn_t *txn,
                                           const char *key,
                                           size_t key_length,
                                           int64_t revision,
                                           cfgstore_error_t *error);

/**
 * Adds the condition that `lock` is still held. Otherwise the commit fails with CFGSTORE_LOCK_LOST. The
 * transaction does not keep the pointer. Does not wait.
 */
cfgstore_status_t cfgstore_txn_if_held(const cfgstore_txn_t *txn,
                                       const cfgstore_lock_t *lock,
                                       cfgstore_error_t *error);

/**
 * Adds a write of a value. Does not wait. A key may be written once in a transaction.
 */
cfgstore_status_t cfgstore_txn_put(const cfgstore_txn_t *txn,
                                   const char *key,
                                   size_t key_length,
                                   const void *value,
                                   size_t value_length,
                                   cfgstore_error_t *error);

/**
 * Like cfgstore_txn_put(), for a key that expires `ttl_ms` after the commit. See cfgstore_put_expiring().
 */
cfgstore_status_t cfgstore_txn_put_expiring(const cfgstore_txn_t *txn,
                                            const char *key,
                                            size_t key_length,
                                            const void *value,
                                            size_t value_length,
                                            int64_t ttl_ms,
                                            cfgstore_error_t *error);

/**
 * Adds the deletion of a key, which need not exist. Does not wait.
 */
cfgstore_status_t cfgstore_txn_delete(const cfgstore_txn_t *txn,
                                      const char *key,
                                      size_t key_length,
                                      cfgstore_error_t *error);

/**
 * Commits a transaction. The handle is unchanged: it can be committed again, and must still be freed.
 *
 * `revision` receives the revision of the writes and may be NULL. Fails with CFGSTORE_CONFLICT, and writes
 * nothing, if a condition is false. Fails with CFGSTORE_TOO_LARGE above the server's limit, which by default
 * is 128 conditions or writes. Other failures are those of cfgstore_put().
 */
cfgstore_status_t cfgstore_txn_commit(const cfgstore_txn_t *txn, int64_t *revision, cfgstore_error_t *error);

/**
 * Frees a transaction without committing it. NULL is allowed.
 */
void cfgstore_txn_free(cfgstore_txn_t *txn);

/**
 * Watches a key or a path, as cfgstore_get_path() reads it. A name that ends in a slash is a prefix, as in
 * cfgstore_tree(). This does not block. The watch ignores cfgstore_pin() and the candidates of single requests.
 */
cfgstore_status_t cfgstore_value_watch_open(const cfgstore_t *store,
                                            const char *name,
                                            size_t name_length,
                                            cfgstore_value_watch_t **watch,
                                            cfgstore_error_t *error);

/**
 * Reports the present value at the first call, and waits for another one at each later call. Unpinned reads are then
 * at least as new, so `result` may be NULL, and the caller can go on with cfgstore_get_string() and its like.
 *
 * Otherwise the result has one item, with the name and its JSON. The item's revisions are 0, and the result's is that
 * of the read. `timeout_ms` is the maximum wait: 0 does not wait, and a negative value waits forever.
 *
 * Fails with CFGSTORE_TIMEOUT if nothing changes in time, and with CFGSTORE_CANCELED after
 * cfgstore_value_watch_stop(). If the name cannot be read, it fails once as a read would, for example with
 * CFGSTORE_NOT_FOUND, and the next call waits for a change. Only a watch without a first value reports an outage.
 */
cfgstore_status_t cfgstore_value_watch_next(const cfgstore_value_watch_t *watch,
                                            int64_t timeout_ms,
                                            cfgstore_result_t **result,
                                            cfgstore_error_t *error);

/**
 * Returns a descriptor for poll(), select() or an event loop. When it is readable, call cfgstore_value_watch_next()
 * with timeout 0. It is readable for the first value, about once a second without a change, and for good once the
 * watch is stopped. The watch owns it, so do not read, write or close it. A forked child must call this function again.
 */
cfgstore_status_t cfgstore_value_watch_fd(const cfgstore_value_watch_t *watch,
                                          int *fd,
                                          cfgstore_error_t *error);

/**
 * Ends the present and all later waits of a watch. Another thread may call it, and so may a signal handler. NULL is
 * allowed.
 */
void cfgstore_value_watch_stop(const cfgstore_value_watch_t *watch);

/**
 * Ends a watch and frees it. No call may be using it, so stop it first and wait for its thread. NULL is allowed.
 */
void cfgstore_value_watch_close(cfgstore_value_watch_t *watch);

/**
 * Starts a watch of events. To follow a setting, use cfgstore_value_watch_open() instead: this function knows no
 * paths, and misses what has changed since your last read.
 *
 * With layers, it reports the changes of all of them, each with its key below its layer.
 *
 * `scope` is a cfgstore_watch_scope_t. The watch starts with the changes of `from_revision`, which may be in
 * the past. To miss nothing after cfgstore_range(), pass cfgstore_result_revision() + 1. If `from_revision`
 * is 0, the watch starts with the first change after this call. The call then requests the server's
 * revision, and fails if no server responds.
 *
 * Otherwise nothing is sent before the first cfgstore_watch_next() or cfgstore_watch_fd().
 */
cfgstore_status_t cfgstore_watch_open(const cfgstore_t *store,
                                      int32_t scope,
                                      const char *key,
                                      size_t key_length,
                                      int64_t from_revision,
                                      cfgstore_watch_t **watch,
                                      cfgstore_error_t *error);

/**
 * Fetches the next changes: those of one revision, in the order in which they were made, at least one.
 *
 * `timeout_ms` is the maximum wait. 0 does not wait, and a negative value waits forever. For a wait that can
 * be cancelled, use poll() on cfgstore_watch_fd() and a descriptor of your own.
 *
 * Fails with CFGSTORE_TIMEOUT if no change arrives in time, and with CFGSTORE_UNAVAILABLE if no server has
 * been reached yet. The watch remains usable in both cases. Any other failure is final, and later calls
 * repeat it. CFGSTORE_COMPACTED means that changes were missed, because the history was compacted or the
 * store was replaced. Then call cfgstore_sync(), read the state with cfgstore_range(), and open a new watch
 * from there.
 */
cfgstore_status_t cfgstore_watch_next(const cfgstore_watch_t *watch,
                                      int64_t timeout_ms,
                                      cfgstore_result_t **result,
                                      cfgstore_error_t *error);

/**
 * Returns a descriptor for poll(), select() or an event loop. When it is readable, call
 * cfgstore_watch_next() with timeout 0 until that returns CFGSTORE_TIMEOUT. It may be readable without a
 * change. The watch owns it, so do not read, write or close it. A forked child must call this function
 * again.
 */
cfgstore_status_t cfgstore_watch_fd(const cfgstore_watch_t *watch, int *fd, cfgstore_error_t *error);

/**
 * Ends a watch and frees it. NULL is allowed. Does not wait.
 */
void cfgstore_watch_close(cfgstore_watch_t *watch);

/**
 * Acquires the lock `name`. Lock names use the store's prefix but are separate from keys. Later reads
 * include everything that earlier holders wrote.
 *
 * `ttl_ms` is how long the lock outlives a holder that crashes, and must be positive. Servers round it up to
 * whole seconds and to their own minimum. `wait_ms` is how long to wait for another holder, and may be 0.
 *
 * Fails with CFGSTORE_TIMEOUT if another client still holds the lock after the wait, and
 * cfgstore_error_is_busy() is then true. After any failure, the caller does not hold the lock.
 */
cfgstore_status_t cfgstore_lock_acquire(const cfgstore_t *store,
                                        const char *name,
                                        size_t name_length,
                                        int64_t ttl_ms,
                                        int64_t wait_ms,
                                        cfgstore_lock_t **lock,
                                        cfgstore_error_t *error);

/**
 * Returns the fencing token, or 0 for NULL. It is greater than the token of every earlier holder. Pass it to
 * the protected resource, which should reject smaller tokens.
 */
int64_t cfgstore_lock_token(const cfgstore_lock_t *lock);

/**
 * Returns CFGSTORE_OK if the lock is still held. Before its lease can have expired, it returns
 * CFGSTORE_LOCK_LOST with the reason, and the caller must stop the protected work. Does not wait, except
 * for at most a second after this process was paused for about the lock's time to live.
 *
 * While another thread upgrades or downgrades the lock, this makes one request. If that fails, its status is
 * returned, and it is unknown whether the lock is held.
 */
cfgstore_status_t cfgstore_lock_is_held(const cfgstore_lock_t *lock, cfgstore_error_t *error);

/**
 * Turns a read lock into a write lock, once the other readers have left. It goes ahead of waiting writers, and
 * keeps its token. A write lock stays as it is.
 *
 * Fails with CFGSTORE_TIMEOUT and cfgstore_error_is_busy() if other readers remain after `wait_ms`, or if one
 * of them waits for this holder. The read lock is then still held. Fails with CFGSTORE_INVALID_ARGUMENT if this
 * is not a reader-writer lock, or if another thread is changing it. The end of the lock's request cancels
 * the wait with CFGSTORE_LOCK_LOST.
 */
cfgstore_status_t cfgstore_lock_upgrade(const cfgstore_lock_t *lock,
                                        int64_t wait_ms,
                                        cfgstore_error_t *error);

/**
 * Turns a write lock into a read lock, without letting another writer in between. See cfgstore_lock_upgrade().
 */
cfgstore_status_t cfgstore_lock_downgrade(const cfgstore_lock_t *lock,
                                          cfgstore_error_t *error);

/**
 * Releases the lock and waits until it is free. The handle is freed even on failure. NULL is allowed.
 *
 * Fails with CFGSTORE_LOCK_LOST if the lock was already lost, so that another client may have held it. Any
 * other failure means that the server could not be reached, and the lock expires after its time to live.
 */
cfgstore_status_t cfgstore_lock_release(cfgstore_lock_t *lock, cfgstore_error_t *error);

/**
 * Like cfgstore_lock_acquire(), for a reader-writer lock. Readers share it, after the writers that arrived
 * earlier. docs/code/locks.md describes this recipe and the following ones.
 */
cfgstore_status_t cfgstore_read_lock_acquire(const cfgstore_t *store,
                                             const char *name,
                                             size_t name_length,
                                             int64_t ttl_ms,
                                             int64_t wait_ms,
                                             cfgstore_lock_t **lock,
                                             cfgstore_error_t *error);

/**
 * Like cfgstore_read_lock_acquire(), but waits for all earlier readers and writers, and excludes later ones.
 */
cfgstore_status_t cfgstore_write_lock_acquire(const cfgstore_t *store,
                                              const char *name,
                                              size_t name_length,
                                              int64_t ttl_ms,
                                              int64_t wait_ms,
                                              cfgstore_lock_t **lock,
                                              cfgstore_error_t *error);

/**
 * Like cfgstore_lock_acquire(), for one of the `permits` of a semaphore. All callers should pass the same
 * number.
 */
cfgstore_status_t cfgstore_semaphore_acquire(const cfgstore_t *store,
                                             const char *name,
                                             size_t name_length,
                                             int64_t permits,
                                             int64_t ttl_ms,
                                             int64_t wait_ms,
                                             cfgstore_lock_t **lock,
                                             cfgstore_error_t *error);

/**
 * Becomes a candidate in the election `name`, without waiting for other candidates. While it leads,
 * cfgstore_leader() returns `id`. For `ttl_ms`, see cfgstore_lock_acquire().
 */
cfgstore_status_t cfgstore_leader_latch_start(const cfgstore_t *store,
                                              const char *name,
                                              size_t name_length,
                                              const char *id,
                                              size_t id_length,
                                              int64_t ttl_ms,
                                              cfgstore_leader_latch_t **latch,
                                              cfgstore_error_t *error);

/**
 * Waits until the candidate leads, and sets `leadership` to the leader's lock. That lock belongs to the
 * latch, so do not release it.
 *
 * After `wait_ms`, it returns CFGSTORE_OK with NULL, and the candidate keeps its position. Fails with
 * CFGSTORE_LOCK_LOST if the candidacy has ended.
 */
cfgstore_status_t cfgstore_leader_latch_await(const cfgstore_leader_latch_t *latch,
                                              int64_t wait_ms,
                                              const cfgstore_lock_t **leadership,
                                              cfgstore_error_t *error);

/**
 * Ends the candidacy, and with it the leadership, and frees the handle. Otherwise like
 * cfgstore_lock_release().
 */
cfgstore_status_t cfgstore_leader_latch_close(cfgstore_leader_latch_t *latch, cfgstore_error_t *error);

/**
 * Returns one item, whose value is the id of the leader of the election `name`. Its revisions are 0. Fails
 * with CFGSTORE_NOT_FOUND if the election has no candidate.
 */
cfgstore_status_t cfgstore_leader(const cfgstore_t *store,
                                  const char *name,
                                  size_t name_length,
                                  cfgstore_result_t **result,
                                  cfgstore_error_t *error);

/**
 * Enters the barrier `name` once `parties` callers wait for it, or at once while another party is at work.
 * Otherwise like cfgstore_lock_acquire().
 */
cfgstore_status_t cfgstore_double_barrier_enter(const cfgstore_t *store,
                                                const char *name,
                                                size_t name_length,
                                                int64_t parties,
                                                int64_t ttl_ms,
                                                int64_t wait_ms,
                                                cfgstore_double_barrier_t **barrier,
                                                cfgstore_error_t *error);

/**
 * Returns the party's lock. It belongs to the handle, so do not release it. Returns NULL for NULL.
 */
const cfgstore_lock_t *cfgstore_double_barrier_lock(const cfgstore_double_barrier_t *barrier);

/**
 * Waits until all parties have finished. Later reads include their writes. Fails with CFGSTORE_TIMEOUT after
 * `wait_ms`, and can then be called again. The handle must still be closed.
 */
cfgstore_status_t cfgstore_double_barrier_leave(const cfgstore_double_barrier_t *barrier,
                                                int64_t wait_ms,
                                                cfgstore_error_t *error);

/**
 * Frees the handle. The others no longer wait for this party. Otherwise like cfgstore_lock_release().
 */
cfgstore_status_t cfgstore_double_barrier_close(cfgstore_double_barrier_t *barrier, cfgstore_error_t *error);

/**
 * Appends a job to the queue `name`. Failures are those of cfgstore_put().
 */
cfgstore_status_t cfgstore_queue_put(const cfgstore_t *store,
                                     const char *name,
                                     size_t name_length,
                                     const void *value,
                                     size_t value_length,
                                     cfgstore_error_t *error);

/**
 * Sets `count` to the number of jobs that are not completed, including those that workers hold.
 */
cfgstore_status_t cfgstore_queue_count(const cfgstore_t *store,
                                       const char *name,
                                       size_t name_length,
                                       int64_t *count,
                                       cfgstore_error_t *error);

/**
 * Takes the oldest available job of the queue `name`. After `wait_ms`, it returns CFGSTORE_OK and sets `job`
 * to NULL. Otherwise like cfgstore_lock_acquire().
 */
cfgstore_status_t cfgstore_queue_take(const cfgstore_t *store,
                                      const char *name,
                                      size_t name_length,
                                      int64_t ttl_ms,
                                      int64_t wait_ms,
                                      cfgstore_job_t **job,
                                      cfgstore_error_t *error);

/**
 * Returns the job's id, which is the same in each attempt, or NULL for NULL. The string is NUL-terminated
 * and valid until the handle is freed.
 */
const char *cfgstore_job_id(const cfgstore_job_t *job);

/**
 * Returns how often the job has been taken, including this time, or 0 for NULL.
 */
int64_t cfgstore_job_attempts(const cfgstore_job_t *job);

/**
 * Returns the payload, which is not NUL-terminated and is valid until the handle is freed. Fails with
 * CFGSTORE_SEALED if it cannot be decrypted. Does not wait.
 */
cfgstore_status_t cfgstore_job_value(const cfgstore_job_t *job,
                                     const char **value,
                                     size_t *value_length,
                                     cfgstore_error_t *error);

/**
 * Returns the lock on this job. It belongs to the handle, so do not release it. Returns NULL for NULL.
 */
const cfgstore_lock_t *cfgstore_job_lock(const cfgstore_job_t *job);

/**
 * Removes the job from its queue. The handle must still be released.
 *
 * Fails with CFGSTORE_LOCK_LOST if this worker no longer holds the job. After any other failure, it can be
 * called again.
 */
cfgstore_status_t cfgstore_job_complete(const cfgstore_job_t *job, cfgstore_error_t *error);

/**
 * Frees the handle, and returns the job to its queue unless it is completed. Otherwise like
 * cfgstore_lock_release().
 */
cfgstore_status_t cfgstore_job_release(cfgstore_job_t *job, cfgstore_error_t *error);

/**
 * Becomes a worker of the shared work `name`, without waiting for other workers. It has 1 to 1,024 `parts`, each
 * with one owner and up to `standbys` standbys (0 to 4). For `ttl_ms`, see cfgstore_lock_acquire().
 * docs/code/locks.md#sharding-work-across-workers describes the recipe.
 *
 * Fails with CFGSTORE_INVALID_ARGUMENT if the present workers use other numbers, and with CFGSTORE_EXHAUSTED if
 * there are 256 workers.
 */
cfgstore_status_t cfgstore_share_join(const cfgstore_t *store,
                                      const char *name,
                                      size_t name_length,
                                      int64_t parts,
                                      int64_t standbys,
                                      int64_t ttl_ms,
                                      cfgstore_share_t **share,
                                      cfgstore_error_t *error);

/**
 * Takes and hands over parts. It returns as soon as the worker's parts or standby parts have changed, and
 * otherwise with CFGSTORE_OK after `wait_ms`. Later reads include everything that earlier owners wrote.
 *
 * A part that must move is first left out of the result, and stays held until the next call. Fails with
 * CFGSTORE_LOCK_LOST once the worker has ended, and with CFGSTORE_INVALID_ARGUMENT while another thread is in this
 * call. After any other failure, the previous result still holds.
 */
cfgstore_status_t cfgstore_share_rebalance(const cfgstore_share_t *share,
                                           int64_t wait_ms,
                                           cfgstore_error_t *error);

/**
 * Returns the lock of `part`, which counts from 0, if the latest successful cfgstore_share_rebalance() gave that
 * part to this worker. Otherwise, and for NULL, returns NULL.
 *
 * The lock belongs to the handle, so do not release it. The pointer stays valid until two more calls of
 * cfgstore_share_rebalance() have succeeded, so it can guard a last write for a part that has left the result.
 */
const cfgstore_lock_t *cfgstore_share_lock(const cfgstore_share_t *share,
                                           int64_t part);

/**
 * Returns whether the latest successful cfgstore_share_rebalance() made this worker a standby of `part`. Returns
 * false for NULL.
 */
bool cfgstore_share_is_standby(const cfgstore_share_t *share,
                               int64_t part);

/**
 * Gives up all parts at once, and frees the handle. Otherwise like cfgstore_lock_release().
 */
cfgstore_status_t cfgstore_share_close(cfgstore_share_t *share, cfgstore_error_t *error);

/**
 * Returns the number of instances, or 0 for NULL.
 */
size_t cfgstore_instances_count(const cfgstore_instances_t *instances);

/**
 * Returns the instance at a zero-based index, or NULL if the index is out of range.
 */
const cfgstore_instance_t *cfgstore_instances_item(const cfgstore_instances_t *instances, size_t index);

/**
 * Frees a list with its instances. NULL is allowed.
 */
void cfgstore_instances_free(cfgstore_instances_t *instances);

/**
 * Adds an instance of a service to this host, or replaces the one with the same id. It outlives this process, so
 * give it a check. `json` is an object such as {"name":"payment","port":8080,"check":{"ttl":10}}, whose "id"
 * defaults to the name. docs/code/discovery.md has all fields.
 *
 * Later reads include the change, unless the call sets `is_pending`, which may be NULL, to true. The agent then
 * keeps the change, and writes it to the store as soon as it can. Fails with CFGSTORE_INVALID_ARGUMENT if the
 * store's address names members, because only a host's own socket takes registrations.
 */
cfgstore_status_t cfgstore_service_register(const cfgstore_t *store,
                                            const void *json,
                                            size_t json_length,
                                            bool *is_pending,
                                            cfgstore_error_t *error);

/**
 * Removes an instance of this host. Fails with CFGSTORE_NOT_FOUND if there is none. Otherwise like
 * cfgstore_service_register().
 */
cfgstore_status_t cfgstore_service_deregister(const cfgstore_t *store,
                                              const char *id,
                                              size_t id_length,
                                              bool *is_pending,
                                              cfgstore_error_t *error);

/**
 * Sets the state of an instance's TTL check, or of all of them if `check_id` is empty, and restarts their time.
 * `health` is a cfgstore_health_t. The note stays on this host. Otherwise like cfgstore_service_deregister().
 */
cfgstore_status_t cfgstore_service_heartbeat(const cfgstore_t *store,
                                             const char *id,
                                             size_t id_length,
                                             const char *check_id,
                                             size_t check_id_length,
                                             int32_t health,
                                             const char *note,
                                             size_t note_length,
                                             bool *is_pending,
                                             cfgstore_error_t *error);

/**
 * Takes an instance out of service for a reason, or puts it back if `reason` is NULL. Otherwise like
 * cfgstore_service_deregister().
 */
cfgstore_status_t cfgstore_service_maintain(const cfgstore_t *store,
                                            const char *id,
                                            size_t id_length,
                                            const char *reason,
                                            size_t reason_length,
                                            bool *is_pending,
                                            cfgstore_error_t *error);

/**
 * Asks the agent for the instances of this host. Their JSON also has the last output of each check.
 */
cfgstore_status_t cfgstore_service_local(const cfgstore_t *store,
                                         cfgstore_instances_t **instances,
                                         cfgstore_error_t *error);

/**
 * Returns the healthy instances of a service, which may be none. Like cfgstore_get(), it reads the mirror, and works
 * while no server responds. The store's prefix, layers and keyring do not apply.
 *
 * A named data centre needs the agent, and so does a fallback once it happens. Fails with CFGSTORE_NOT_FOUND for an
 * unknown data centre.
 */
cfgstore_status_t cfgstore_service_find(const cfgstore_t *store,
                                        const char *name,
                                        size_t name_length,
                                        const cfgstore_lookup_t *options,
                                        cfgstore_instances_t **instances,
                                        cfgstore_error_t *error);

/**
 * Like cfgstore_service_find(), but the list has one instance, chosen at random by weight. It is empty if no instance
 * is healthy. The option `all` has no effect.
 */
cfgstore_status_t cfgstore_service_pick(const cfgstore_t *store,
                                        const char *name,
                                        size_t name_length,
                                        const cfgstore_lookup_t *options,
                                        cfgstore_instances_t **instances,
                                        cfgstore_error_t *error);

/**
 * Starts a watch of the result of cfgstore_service_find(). Fails with CFGSTORE_INVALID_ARGUMENT if the options have
 * a data centre or a fallback.
 */
cfgstore_status_t cfgstore_service_watch_open(const cfgstore_t *store,
                                              const char *name,
                                              size_t name_length,
                                              const cfgstore_lookup_t *options,
                                              cfgstore_service_watch_t **watch,
                                              cfgstore_error_t *error);

/**
 * Returns the present instances at the first call, and later the new list after each change of it. For `timeout_ms`
 * and the failures, see cfgstore_watch_next().
 */
cfgstore_status_t cfgstore_service_watch_next(const cfgstore_service_watch_t *watch,
                                              int64_t timeout_ms,
                                              cfgstore_instances_t **instances,
                                              cfgstore_error_t *error);

/**
 * Like cfgstore_watch_fd(). The descriptor does not announce the first list, so fetch that before you wait.
 */
cfgstore_status_t cfgstore_service_watch_fd(const cfgstore_service_watch_t *watch,
                                            int *fd,
                                            cfgstore_error_t *error);

/**
 * Ends a watch and frees it. NULL is allowed. Does not wait.
 */
void cfgstore_service_watch_close(cfgstore_service_watch_t *watch);

/**
 * Calls a method of the server's JSON gateway. `method` is its path below /v3/, in upper or lower case, such as
 * "history/listretention". `json` is the request, an object; a length of 0 stands for {}.
 *
 * Returns one item, whose value is the response: an object, or for a stream the list of its messages, of at most
 * 64 MiB. Its revisions are 0. Neither the prefix nor the keyring applies, and reads may include a write only after
 * cfgstore_sync().
 *
 * Fails with CFGSTORE_UNSUPPORTED if the server or agent has no such method, and with CFGSTORE_INVALID_ARGUMENT
 * for a stream that never ends. Otherwise like cfgstore_put().
 */
cfgstore_status_t cfgstore_call(const cfgstore_t *store,
                                const char *method,
                                size_t method_length,
                                const void *json,
                                size_t json_length,
                                cfgstore_result_t **result,
                                cfgstore_error_t *error);

/**
 * Makes the later requests of this thread, on any store, part of a distributed trace. The arguments are the
 * values of the W3C headers with the same names, and are copied. `tracestate` may be empty. An empty
 * `traceparent` removes the context. Reads from shared memory send no request and are never traced.
 *
 * Fails with CFGSTORE_INVALID_ARGUMENT if `traceparent` is malformed. After any failure, the thread has no
 * context.
 */
cfgstore_status_t cfgstore_set_trace_context(const char *traceparent,
                                             size_t traceparent_length,
                                             const char *tracestate,
                                             size_t tracestate_length,
                                             cfgstore_error_t *error);

/**
 * Requests the server's status.
 */
cfgstore_status_t cfgstore_server_info(const cfgstore_t *store,
                                       cfgstore_info_t **info,
                                       cfgstore_error_t *error);

/**
 * Frees the result of cfgstore_server_info(). NULL is allowed.
 */
void cfgstore_info_free(cfgstore_info_t *info);

#ifdef __cplusplus
}  // extern "C"
#endif  // __cplusplus

#endif  /* CFGSTORE_H */
