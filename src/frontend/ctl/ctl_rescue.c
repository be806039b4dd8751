/*
 * ctl_rescue.c
 *    clav_ctl rescue: gives root a new password when the old one is lost.
 *
 * clav_ctl leaves the hash of the new password in the data directory, and the
 * server carries it out at its next start (authn/authenticator/rescue.c):
 * through the log, like every change of a user.  This takes write access to the
 * directory and, if that is encrypted, the master key.  A person with these has
 * all power over the server anyway.
 */
#include "server.h"

/* system */
#include <err.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "lib/filetrust.h"
#include "utils/clock.h"
#include "utils/guc.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authn/authenticator/rescue.h"
#include "authn/password.h"
#include "authstore/authstore.h"
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/bootstrap/encrypt.h"
#include "storage/encryption/keyring.h"

/* this program */
#include "../common/keyoptions.h"
#include "../common/secretline.h"
#include "ctl.h"

static void open_keyring(const CtlOptions *options);
static char *read_password(void);
static char *ask_twice(const char **why);
static bool put_request(FILE *file, const char *phc);
static bool write_request(const char *data_dir, const char *phc);

/*
 * clav_ctl rescue: leave the hash of a new password of root for the next start.
 */
int
ctl_rescue(const CtlOptions *options)
{
	/* the defaults; the server renews the hash if its settings ask for more */
	const PasswordCost cost = {
		.memory_kib = (uint32_t) guc_argon2_memory,
		.iterations = (uint32_t) guc_argon2_iterations,
		.parallelism = (uint32_t) guc_argon2_parallelism,
	};
	char *password;
	char phc[PASSWORD_PHC_BYTES];
	bool is_hashed;

	/* FATAL for a format that this release cannot start */
	if (datadir_has(options->data_dir, MARKER_FILE))
		datadir_check_format(options->data_dir);
	open_keyring(options);
	if ((password = read_password()) == NULL)
		return CTL_FAILED;
	is_hashed = password_hash(bytes_from_cstr(password), &cost, phc);
	secret_free(password);
	if (!is_hashed)
	{
		fprintf(stderr, "clav_ctl: could not hash the password\n");
		return CTL_FAILED;
	}
	if (!write_request(options->data_dir, phc))
		return CTL_FAILED;
	printf(
		"root will get the new password and the role root the next time the server for %s starts\n",
		options->data_dir);
	if (keyring_current() != NULL)
		printf("the request expires in %d minutes\n", RESCUE_LIFETIME_SEC / 60);
	return CTL_OK;
}

/* Load the data keys if the settings name a master key.  Exits on failure. */
static void
open_keyring(const CtlOptions *options)
{
	char error[PATH_MAX + 256];

	ctl_load_settings(options);
	/* the server's user may be able to choose the command */
	if (guc_encryption_key_command[0] != '\0' &&
		filetrust_is_unsafe_for_root(options->data_dir))
		errx(CTL_FAILED, "%s belongs to another user; run this as that user",
			 options->data_dir);
	if (!encrypt_load_keys(error, sizeof(error)))
		errx(CTL_FAILED, "%s", error);
	keyoptions_check_dir(options->data_dir);
	encrypt_check_data_dir(options->data_dir);
}

/* From the terminal or a pipe, for secret_free().  NULL after a message. */
static char *
read_password(void)
{
	const char *why;
	char *password = isatty(STDIN_FILENO) ? ask_twice(&why) :
											secretline_read(STDIN_FILENO, &why);

	if (password == NULL)
		fprintf(stderr, "clav_ctl: could not read the password: %s\n", why);
	else if (password[0] == '\0' || strlen(password) > AUTH_MAX_PASSWORD_BYTES)
		fprintf(stderr, "clav_ctl: a password must be 1 to %d bytes long\n",
				AUTH_MAX_PASSWORD_BYTES);
	else
		return password;
	secret_free(password);
	return NULL;
}

/* getpass() returns its own buffer, which the second call overwrites. */
static char *
ask_twice(const char **why)
{
	char *typed = getpass("New password for root: ");
	char *password = typed == NULL ? NULL : strdup(typed);
	bool is_same;

	typed = getpass("Again: ");
	is_same = password != NULL && typed != NULL && strcmp(password, typed) == 0;
	if (typed != NULL)
		secret_wipe(typed, strlen(typed));
	if (is_same)
		return password;
	secret_free(password);
	*why = "passwords do not match";
	return NULL;
}

/* Write the request, in an envelope if there is a data key. */
static bool
put_request(FILE *file, const char *phc)
{
	char text[PASSWORD_PHC_BYTES + 64];
	Buf envelope = {0};
	bool is_written;

	if (keyring_current() == NULL)
		return fprintf(file, "%s\nuid %u\n", phc, (unsigned) getuid()) > 0;
	snprintf(text, sizeof(text), "%s\nuid %u\n" RESCUE_CREATED "%" PRId64 "\n",
			 phc, (unsigned) getuid(), clock_realtime_s());
	envelope_encrypt(&keyring_current()->key, RESCUE_CONTEXT,
					 bytes_from_cstr(text), &envelope);
	is_written = fwrite(envelope.data, envelope.len, 1, file) == 1;
	buf_free(&envelope);
	return is_written;
}

/* The file belongs to the owner of the directory, who runs the server. */
static bool
write_request(const char *data_dir, const char *phc)
{
	char path[PATH_MAX];
	struct stat st;
	FILE *file = NULL;
	int fd = -1;
	bool is_written = false;

	snprintf(path, sizeof(path), "%s/claviger.version", data_dir);
	if (access(path, F_OK) == 0 && stat(data_dir, &st) == 0)
	{
		snprintf(path, sizeof(path), "%s/" RESCUE_FILE, data_dir);
		(void) unlink(path);
		fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC,
				  0600);
	}
	if (fd >= 0)
		file = fdopen(fd, "w");
	if (file != NULL)
	{
		is_written = put_request(file, phc) &&
					 (geteuid() != 0 || filetrust_is_own(data_dir, st.st_uid) ||
					  fchown(fd, st.st_uid, st.st_gid) == 0) &&
					 fflush(file) == 0 && fsync(fd) == 0;
		is_written = fclose(file) == 0 && is_written &&
					 (errno = file_sync_dir(data_dir)) == 0;
	}
	if (!is_written)
		fprintf(stderr, "clav_ctl: could not write %s: %s\n", path,
				strerror(errno));
	return is_written;
}
