/*
 * tlsreload.c
 *    Keeps the TLS context of new connections up to date with its files.
 *
 * etcd reads the files in each handshake, so tools that renew certificates only
 * replace the files.  The postmaster therefore checks the files before each TLS
 * connection.  That takes four calls of stat(), which is little beside the
 * fork.  It reads them only if one has changed.  A volume of Kubernetes
 * replaces all files at once with a symbolic link; stat() follows the link and
 * finds other inodes.
 *
 *   files changed --load--> good: new connections use it; the old context goes
 *                    |
 *                    '----> broken, half-written, or a key that does not fit its
 *                           certificate yet: the old context stays.  The log says
 *                           so once, and the next change is another try.
 *
 * The signer uses the key in key_file.  A child process reads the key, checks
 * that it belongs to the certificate, puts it into the key store (keystore.h)
 * and ends.
 *
 * A reload of the settings keeps the context if nothing in it would change.
 * Replacing it writes to pages all over the heap, and every older backend keeps
 * its own copy of those (doc/internals/design/memory.md).
 *
 * A timer also checks the files, for the connections that exist: a client whose
 * certificate is revoked loses its connection even if no new client connects.
 * The same timer warns of certificates that expire soon.
 *
 * XXX: if the file system hangs, the postmaster waits for it and accepts no
 * connections meanwhile.
 */
#include "server.h"

/* system */
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

/* libraries */
#include <openssl/evp.h>

/* lib and utils */
#include "lib/errtext.h"
#include "lib/filemark.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/runchild.h"

/* this layer and below */
#include "net/tls/keystore.h"
#include "postmaster/tlsreload.h"
#include "selfcert.h"
#include "storage/ipc/published.h"

#define CHECK_MS 5000
/* how often to load again if files change during the load */
#define LOAD_TRIES 3

enum
{
	FILE_CERT,
	FILE_KEY,
	FILE_CA,
	FILE_CRL,
	FILE_COUNT
};

static TlsContext *context;
static int keystore_fd = -1;
static uint32_t keystore_slot;	   /* of the last key */
static FileMark marks[FILE_COUNT]; /* when the files were read */
static char complaint[1024];	   /* the last error in the log; empty: none */
static int64_t next_check_ms;

static TlsOptions current_options(void);
static bool store_key(const void *arg, char *error, size_t error_size);
static bool is_unchanged(void);
static bool loads_the_same(const void *arg, char *error, size_t error_size);
static bool reload(void);
static TlsContext *load_settled(char *error, size_t error_size);
static void replace_context(TlsContext *fresh);
static void mark_files(FileMark *now);
static bool marks_differ(const FileMark *now);
static void warn_of_open_key(void);

TlsContext *
tlsreload_load(char *error, size_t error_size)
{
	TlsOptions options = current_options();

	return tls_context_create(&options, error, error_size);
}

bool
tlsreload_check_key(const TlsContext *tls, char *error, size_t error_size)
{
	TlsOptions options = current_options();
	EVP_PKEY *key = tls_load_key(tls, &options, error, error_size);

	EVP_PKEY_free(key);
	return key != NULL;
}

/*
 * Create the key store and load the first context.  Returns false with a line
 * in error.
 */
bool
tlsreload_start(char *error, size_t error_size)
{
	TlsContext *first;

	keystore_fd = keystore_create();
	if (keystore_fd < 0)
		return errtext_fail(error, error_size,
							"could not create memory for keys: %s",
							strerror(errno));
	first = load_settled(error, error_size);
	if (first == NULL)
		return false;
	replace_context(first);
	tls_context_warm(context);
	next_check_ms = clock_monotonic_ms() + CHECK_MS;
	return true;
}

void
tlsreload_stop(void)
{
	tls_context_destroy(context);
	context = NULL;
}

int
tlsreload_keystore_fd(void)
{
	return keystore_fd;
}

void
tlsreload_close_keystore(void)
{
	if (keystore_fd >= 0)
		close(keystore_fd);
	keystore_fd = -1;
}

TlsContext *
tlsreload_context(void)
{
	return context;
}

void
tlsreload_publish(void)
{
	if (context == NULL)
		return;
	expiry_publish(tls_context_validity(context));
	(void) published_set(PUBLISHED_TRUST, tls_context_trust(context));
}

/*
 * Reload if a file has changed.  Broken files are not retried until they change
 * again.
 */
bool
tlsreload_if_changed(void)
{
	FileMark now[FILE_COUNT];

	if (context == NULL)
		return false;
	mark_files(now);
	return marks_differ(now) && reload();
}

bool
tlsreload_reload(char *reason, size_t size)
{
	if (context == NULL || (complaint[0] == '\0' && is_unchanged()))
		return true;
	/* the administrator has requested a reload, so log the error again */
	complaint[0] = '\0';
	if (reload())
		return true;
	snprintf(reason, size, "%s", complaint);
	return false;
}

bool
tlsreload_on_timer(void)
{
	if (tlsreload_next_ms() != 0)
		return false;
	next_check_ms = clock_monotonic_ms() + CHECK_MS;
	expiry_warn(tls_context_validity(context), time(NULL));
	return tlsreload_if_changed();
}

/*
 * Return how long the caller may sleep before tlsreload_on_timer() is due, or
 * -1.
 */
int
tlsreload_next_ms(void)
{
	int64_t left = next_check_ms - clock_monotonic_ms();

	if (context == NULL)
		return -1;
	return left <= 0 ? 0 : (int) left;
}

/* ---- static ---- */

static TlsOptions
current_options(void)
{
	return (TlsOptions) {
		.cert_file = selfcert_cert_file(),
		.key_file = selfcert_key_file(),
		.trusted_ca_file = guc_trusted_ca_file,
		.crl_file = guc_client_crl_file,
		.client_cert_auth = guc_client_cert_auth,
		.allowed_hostnames = guc_client_cert_allowed_hostname,
		.cipher_suites = guc_cipher_suites,
		.min_version = guc_tls_min_version,
		.max_version = guc_tls_max_version,
	};
}

/*
 * Check the private key and put it into the key store.  This runs in a child
 * (utils/runchild.h), so that the key never enters the memory that backends
 * inherit.
 */
static bool
store_key(const void *arg, char *error, size_t error_size)
{
	const TlsContext *fresh = arg;
	TlsOptions options = current_options();
	EVP_PKEY *key = tls_load_key(fresh, &options, error, error_size);
	uint8_t id[SIGNING_ID_BYTES];

	if (key == NULL)
		return false;
	if (tls_key_id(fresh, id) &&
		keystore_put(keystore_fd, keystore_slot, id, key))
		return true;
	return errtext_fail(
		error, error_size,
		"key_file \"%s\": the key could not be kept for the signer: %s",
		options.key_file, strerror(errno));
}

/*
 * Would a load give the context that is in force?  The marks cannot tell: they
 * leave out the settings, and on a network file system, stat() may be out of
 * date for a while.  That must not delay a revocation.
 */
static bool
is_unchanged(void)
{
	char error[sizeof(complaint)];
	FileMark now[FILE_COUNT];

	mark_files(now);
	return !marks_differ(now) &&
		   run_in_child(loads_the_same, NULL, error, sizeof(error));
}

/* A ChildFn, because it reads the private key and writes all over the heap. */
static bool
loads_the_same(const void *arg, char *error, size_t error_size)
{
	TlsContext *fresh = tlsreload_load(error, error_size);
	bool is_same = fresh != NULL && tls_context_equal(fresh, context) &&
				   tlsreload_check_key(fresh, error, error_size);

	tls_context_destroy(fresh);
	return is_same || errtext_fail(error, error_size, "the context differs");
}

/*
 * Replace the context, or return false and keep the old one.  An error is not
 * logged again while it stays the same.
 */
static bool
reload(void)
{
	char error[sizeof(complaint)];
	TlsContext *fresh = load_settled(error, sizeof(error));

	if (fresh == NULL)
	{
		if (strcmp(error, complaint) != 0)
			elog_write(
				LOG_LEVEL_ERROR, NULL,
				"New connections continue to use the previously loaded certificates.",
				"certificates not reloaded: %s", error);
		strcpy(complaint, error);
		return false;
	}
	complaint[0] = '\0';
	replace_context(fresh);
	tlsreload_publish();
	elog_info("certificates reloaded");
	return true;
}

/*
 * Load the files.  If loading fails while files change, try again, because key
 * and certificate may not fit each other yet.  The marks are taken before the
 * files are read, so that no later change is missed.  NULL with a reason in
 * error.
 */
static TlsContext *
load_settled(char *error, size_t error_size)
{
	TlsContext *fresh = NULL;

	for (int i = 0; i < LOAD_TRIES && fresh == NULL; i++)
	{
		FileMark after[FILE_COUNT];

		mark_files(marks);
		fresh = tlsreload_load(error, error_size);
		keystore_slot = (keystore_slot + 1) % KEYSTORE_SLOTS;
		if (fresh != NULL && !run_in_child(store_key, fresh, error, error_size))
		{
			tls_context_destroy(fresh);
			fresh = NULL;
		}
		mark_files(after);
		if (!marks_differ(after))
			break;
	}
	return fresh;
}

/*
 * Put a context into force, and warn about a readable key or expiring
 * certificates.
 */
static void
replace_context(TlsContext *fresh)
{
	tls_context_destroy(context);
	context = fresh;
	warn_of_open_key();
	expiry_warn(tls_context_validity(context), time(NULL));
}

/*
 * Note inode, size and time of each TLS file, by which a change is noticed.  A
 * missing file gets zeros.
 */
static void
mark_files(FileMark *now)
{
	const char *paths[FILE_COUNT] = {
		[FILE_CERT] = selfcert_cert_file(),
		[FILE_KEY] = selfcert_key_file(),
		[FILE_CA] = guc_trusted_ca_file,
		[FILE_CRL] = guc_client_crl_file,
	};

	for (int i = 0; i < FILE_COUNT; i++)
		now[i] = filemark_take(paths[i]);
}

/* Has a file changed since it was read? */
static bool
marks_differ(const FileMark *now)
{
	for (int i = 0; i < FILE_COUNT; i++)
	{
		if (!filemark_equal(&now[i], &marks[i]))
			return true;
	}
	return false;
}

static void
warn_of_open_key(void)
{
	struct stat st;

	if (stat(selfcert_key_file(), &st) == 0 && (st.st_mode & S_IROTH) != 0)
		elog_warning("key_file \"%s\" is readable by all users",
					 selfcert_key_file());
}
