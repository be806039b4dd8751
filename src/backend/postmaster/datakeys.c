/*
 * datakeys.c
 *    The postmaster's part of encryption at rest.
 *
 *  provider --master key--> child --data keys--> key store --> raft worker
 *                             |                           \--> authenticator
 *                      claviger.keyring
 *
 * Backends inherit the postmaster's memory, so it holds only the descriptor of
 * the key store, which every other child closes.  A raft worker that is started
 * again finds the keys there, even if the provider is down.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* lib and utils */
#include "lib/errtext.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/runchild.h"

/* this layer and below */
#include "datakeys.h"
#include "postmaster/pmchild.h"
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/bootstrap/encrypt.h"
#include "storage/encryption/keyring.h"

static int store_fd = -1;
static bool is_kept; /* by the child that is being forked */

static bool rotate_in_child(const void *unused, char *error, size_t error_size);

void
datakeys_init(void)
{
	if (encrypt_is_configured() && (store_fd = keyring_store_create()) < 0)
		elog_fatal("could not create the key store: %s", strerror(errno));
}

void
datakeys_publish(void)
{
	if (store_fd >= 0 && !keyring_store_write(store_fd))
		elog_fatal("could not write to the key store: %s", strerror(errno));
}

pid_t
datakeys_fork(void)
{
	pid_t pid;

	is_kept = true;
	pid = pmchild_fork();
	is_kept = false;
	return pid;
}

void
datakeys_enter_child(void)
{
	if (is_kept)
		keyring_store_attach(store_fd);
	else if (store_fd >= 0)
		close(store_fd);
}

bool
datakeys_has_request(void)
{
	return datadir_has(guc_data_dir, ROTATE_FILE);
}

bool
datakeys_rotate(char *error, size_t error_size)
{
	char why[768];

	if (store_fd < 0)
		snprintf(
			why, sizeof(why),
			"this member is not encrypted; that needs a start with encrypt_existing_data");
	else if (!encrypt_is_configured())
		snprintf(why, sizeof(why), "the settings name no master key");
	else if (run_in_child(rotate_in_child, NULL, why, sizeof(why)))
	{
		(void) datadir_remove(guc_data_dir, ROTATE_FILE);
		return true;
	}
	return errtext_fail(error, error_size, "could not rotate the keys: %s",
						why);
}

/* The older keys come from the key store, so their master key is not needed. */
static bool
rotate_in_child(const void *unused, char *error, size_t error_size)
{
	keyring_store_attach(store_fd);
	return encrypt_load_keys(error, error_size) &&
		   encrypt_rotate(guc_data_dir, error, error_size) &&
		   (keyring_store_write(store_fd) ||
			errtext_fail(error, error_size,
						 "could not write to the key store: %s",
						 strerror(errno)));
}
