/*
 * ctl_rescue.c
 *    clav_ctl rescue: gives root a new password when the old one is lost.
 *
 * A person who can write to the data directory has all power over the server
 * anyway.  clav_ctl leaves the hash of the new password there, and the server
 * carries it out at its next start (authn/authenticator/rescue.c): through the
 * log, like every change of a user.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "utils/guc.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authn/authenticator/rescue.h"
#include "authn/password.h"
#include "authstore/authstore.h"

/* this program */
#include "../common/secretline.h"
#include "ctl.h"

static char *read_password(void);
static char *ask_twice(const char **why);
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
	char *password = read_password();
	char phc[PASSWORD_PHC_BYTES];
	bool is_hashed;

	if (password == NULL)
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
		"root gets the new password, and the role root, when the server of %s starts "
		"the next time\n",
		options->data_dir);
	return CTL_OK;
}

/* From the terminal or a pipe, for secret_free().  NULL after a message. */
static char *
read_password(void)
{
	const char *why;
	char *password = isatty(STDIN_FILENO) ? ask_twice(&why) :
											secretline_read(STDIN_FILENO, &why);

	if (password == NULL)
		fprintf(stderr, "clav_ctl: could not take the password: %s\n", why);
	else if (password[0] == '\0' || strlen(password) > AUTH_MAX_PASSWORD_BYTES)
		fprintf(stderr, "clav_ctl: a password has 1 to %d bytes\n",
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
	char *typed = getpass("New password of root: ");
	char *password = typed == NULL ? NULL : strdup(typed);
	bool is_same;

	typed = getpass("Again: ");
	is_same = password != NULL && typed != NULL && strcmp(password, typed) == 0;
	if (typed != NULL)
		secret_wipe(typed, strlen(typed));
	if (is_same)
		return password;
	secret_free(password);
	*why = "the passwords differ";
	return NULL;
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
		is_written =
			fprintf(file, "%s\nuid %u\n", phc, (unsigned) getuid()) > 0 &&
			(geteuid() != 0 || fchown(fd, st.st_uid, st.st_gid) == 0) &&
			fflush(file) == 0 && fsync(fd) == 0;
		is_written = fclose(file) == 0 && is_written;
	}
	if (!is_written)
		fprintf(stderr, "clav_ctl: could not write %s: %s\n", path,
				strerror(errno));
	return is_written;
}
