/*
 * ctl_rescue.c
 *	  clav_ctl rescue: gives root a new password when the old one is lost.
 *
 * A person who can write to the data directory has all power over the server
 * anyway.  clav_ctl leaves the hash of the new password there, and the server
 * carries it out at its next start (auxiliary/rescue.c): through the log, like
 * every change of a user.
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
#include "auth/authstate.h"
#include "auth/password.h"
#include "auxiliary/rescue.h"

/* this program */
#include "ctl.h"

static bool read_password(char *password, size_t size);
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
	char		password[AUTH_MAX_PASSWORD_BYTES + 2];
	char		phc[PASSWORD_PHC_BYTES];
	bool		is_hashed;

	if (!read_password(password, sizeof(password)))
		return CTL_FAILED;
	is_hashed = password_hash(bytes_from_cstr(password), &cost, phc);
	secret_wipe(password, sizeof(password));
	if (!is_hashed)
	{
		fprintf(stderr, "clav_ctl: could not hash the password\n");
		return CTL_FAILED;
	}
	if (!write_request(options->data_dir, phc))
		return CTL_FAILED;
	printf("root gets the new password, and the role root, when the server of %s starts "
		   "the next time\n", options->data_dir);
	return CTL_OK;
}

/* From the terminal, typed twice; or a line from a pipe. */
static bool
read_password(char *password, size_t size)
{
	char	   *typed;
	bool		is_same;

	if (!isatty(STDIN_FILENO))
	{
		if (fgets(password, (int) size, stdin) == NULL)
			password[0] = '\0';
		password[strcspn(password, "\n")] = '\0';
	}
	else
	{
		typed = getpass("New password of root: ");
		snprintf(password, size, "%s", typed == NULL ? "" : typed);
		typed = getpass("Again: ");
		is_same = typed != NULL && strcmp(password, typed) == 0;
		if (typed != NULL)
			secret_wipe(typed, strlen(typed));
		if (!is_same)
		{
			fprintf(stderr, "clav_ctl: the passwords differ\n");
			return false;
		}
	}
	if (password[0] != '\0' && strlen(password) <= AUTH_MAX_PASSWORD_BYTES)
		return true;
	fprintf(stderr, "clav_ctl: a password has 1 to %d bytes\n", AUTH_MAX_PASSWORD_BYTES);
	return false;
}

/* The file belongs to the owner of the directory, who runs the server. */
static bool
write_request(const char *data_dir, const char *phc)
{
	char		path[PATH_MAX];
	struct stat st;
	FILE	   *file = NULL;
	int			fd = -1;
	bool		is_written = false;

	snprintf(path, sizeof(path), "%s/claviger.version", data_dir);
	if (access(path, F_OK) == 0 && stat(data_dir, &st) == 0)
	{
		snprintf(path, sizeof(path), "%s/" RESCUE_FILE, data_dir);
		(void) unlink(path);
		fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, 0600);
	}
	if (fd >= 0)
		file = fdopen(fd, "w");
	if (file != NULL)
	{
		is_written = fprintf(file, "%s\nuid %u\n", phc, (unsigned) getuid()) > 0 &&
			(geteuid() != 0 || fchown(fd, st.st_uid, st.st_gid) == 0) &&
			fflush(file) == 0 && fsync(fd) == 0;
		is_written = fclose(file) == 0 && is_written;
	}
	if (!is_written)
		fprintf(stderr, "clav_ctl: could not write %s: %s\n", path, strerror(errno));
	return is_written;
}
