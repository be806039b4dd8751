/*
 * datakeys.c
 *    The postmaster's part of encryption at rest.
 *
 *  provider --master key--> child --data keys--> key store --> raft worker
 *                             |                           +--> authenticator
 *                      claviger.keyring                   \--> admin worker
 *
 * Backends inherit the postmaster's memory, so it holds only the descriptor of
 * the key store, which every other child closes.  A raft worker that is started
 * again finds the keys there, even if the provider is down.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <unistd.h>

/* lib and utils */
#include "lib/errtext.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/gucsystem.h"
#include "utils/runchild.h"

/* this layer and below */
#include "datakeys.h"
#include "postmaster/pmchild.h"
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/bootstrap/encrypt.h"
#include "raftworker/bootstrap/filecheck.h"
#include "storage/encryption/keyprovider.h"
#include "storage/encryption/keyring.h"

static int store_fd = -1;
static int master_fd = -1; /* if encryption_key_file names a descriptor */
static bool is_kept;	   /* by the child that is being forked */

static void reopen_for_reading(int fd, const char *path);
static bool check_in_child(const void *unused, char *error, size_t error_size);
static bool rotate_in_child(const void *unused, char *error, size_t error_size);

/*
 * Create the empty key store if encryption is configured, before any child that
 * needs it is forked.  The postmaster never reads from the store.
 */
void
datakeys_init(void)
{
	master_fd = keyprovider_inherited_fd(guc_encryption_key_file);
	if (encrypt_is_configured() && (store_fd = keyring_store_create()) < 0)
		elog_fatal("could not create the key store: %m");
}

/* Copy this child's keyring into the key store.  A failure is FATAL. */
void
datakeys_publish(void)
{
	if (store_fd >= 0 && !keyring_store_write(store_fd))
		elog_fatal("could not write to the key store: %m");
}

/* Fork a child that gets the data keys from datakeys_enter_child(). */
pid_t
datakeys_fork(void)
{
	pid_t pid;

	/* backends would inherit any key that the postmaster had loaded */
	Assert(keyring_count() == 0 && !keywrap_has_keys());
	is_kept = true;
	pid = pmchild_fork();
	is_kept = false;
	return pid;
}

/*
 * Restrict a new child's access to keys.  No child of pmchild_fork() may read
 * the master key or change the key store, and only a child of datakeys_fork()
 * may read the store.
 */
void
datakeys_enter_child(void)
{
	char path[32];

	if (master_fd >= 0)
		reopen_for_reading(master_fd, "/dev/null");
	if (store_fd < 0)
		return;
	if (!is_kept)
	{
		close(store_fd);
		return;
	}
	snprintf(path, sizeof(path), "/proc/self/fd/%d", store_fd);
	reopen_for_reading(store_fd, path);
	keyring_store_attach(store_fd);
}

bool
datakeys_has_request(void)
{
	return datadir_lookup(guc_data_dir, ROTATE_FILE) == 0;
}

/*
 * Add a data key in a short-lived child, so that no key enters the postmaster's
 * memory.  The request file is removed only on success.
 */
bool
datakeys_rotate(char *error, size_t error_size)
{
	char why[768];

	if (store_fd < 0)
		snprintf(
			why, sizeof(why),
			"this member is not encrypted; to encrypt it, restart it with encrypt_existing_data");
	else if (!encrypt_is_configured())
		snprintf(why, sizeof(why), "no master key is configured");
	else if (run_in_child(rotate_in_child, NULL, why, sizeof(why)))
	{
		(void) datadir_remove(guc_data_dir, ROTATE_FILE);
		return true;
	}
	return errtext_fail(error, error_size, "could not rotate the keys: %s",
						why);
}

/*
 * Authenticate claviger.auto.conf during a reload.  This uses the key store,
 * because a reload must not depend on the provider of the master key.
 */
bool
datakeys_check_settings(char *error, size_t error_size)
{
	return store_fd < 0 || guc_system_text().len == 0 ||
		   run_in_child(check_in_child, NULL, error, error_size);
}

/* Let a descriptor refer to this path instead.  FATAL on failure. */
static void
reopen_for_reading(int fd, const char *path)
{
	int opened = open(path, O_RDONLY | O_CLOEXEC);

	if (opened < 0 || dup3(opened, fd, fd == STDIN_FILENO ? 0 : O_CLOEXEC) < 0)
		elog_fatal("could not reopen descriptor %d as \"%s\": %m", fd, path);
	close(opened);
}

/*
 * Check the tag of the settings.  The child has inherited the very bytes that
 * the postmaster parsed.
 */
static bool
check_in_child(const void *unused, char *error, size_t error_size)
{
	Assert(store_fd >= 0);
	keyring_store_attach(store_fd);
	return filecheck_settings(error, error_size);
}

/*
 * Add a data key to the keyring's file, and then to the key store.  The older
 * keys come from the store, so their master key is not needed.
 */
static bool
rotate_in_child(const void *unused, char *error, size_t error_size)
{
	Assert(store_fd >= 0);
	keyring_store_attach(store_fd);
	return encrypt_load_keys(error, error_size) &&
		   encrypt_rotate(guc_data_dir, error, error_size) &&
		   (keyring_store_write(store_fd) ||
			errtext_fail(error, error_size,
						 "could not write to the key store: %s",
						 strerror(errno)));
}
