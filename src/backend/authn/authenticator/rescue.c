/*
 * rescue.c
 *    Gives root a new password at the start, if `clav_ctl rescue` has asked for
 *    it.
 *
 * The authenticator does it, one log entry after the other:
 *
 *  root exists?  no: add root; yes: change the password
 *  root has no role root?  grant it
 *  remove the file
 *
 * The log refuses entries until the server is ready, so each step is tried
 * until it succeeds.  If the server ends in between, the next start begins
 * again.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "authenticator.h"
#include "authn/authenticator/rescue.h"
#include "authn/password.h"
#include "authstore/authstore.h"
#include "storage/cow/store.h"
#include "storage/ipc/auxprocess.h"

#define AGAIN_MS 100

typedef enum RescueStep
{
	RESCUE_NOTHING, /* there is no file, or all is done */
	RESCUE_PASSWORD,
	RESCUE_ACCESS /* LOGIN and the role root, if root lacks them */
} RescueStep;

static RescueStep step;
static bool is_proposed; /* the entry of this step is on its way */
static char path[PATH_MAX];
static char phc[PASSWORD_PHC_BYTES];
static char requester[64];

static bool read_line(FILE *file, char *line, size_t size);
static bool find_next(LogOp *op);
static void on_done(void *arg, const Completion *done);
static void finish(void);

void
rescue_begin(void)
{
	FILE *file;
	bool is_valid;

	snprintf(path, sizeof(path), "%s/" RESCUE_FILE, guc_data_dir);
	file = fopen(path, "re");
	if (file == NULL)
	{
		if (errno != ENOENT)
			elog_error("could not open \"%s\": %s", path, strerror(errno));
		return;
	}
	is_valid = read_line(file, phc, sizeof(phc)) &&
			   read_line(file, requester, sizeof(requester)) &&
			   password_phc_is_valid(bytes_from_cstr(phc));
	fclose(file);
	if (is_valid)
		step = RESCUE_PASSWORD;
	else
		elog_write(LOG_LEVEL_ERROR, NULL,
				   "Remove it, and run clav_ctl rescue again.",
				   "\"%s\" was not written by clav_ctl rescue", path);
}

int64_t
rescue_work(void)
{
	LogOp op;

	if (step == RESCUE_NOTHING)
		return -1;
	if (is_proposed)
		return AGAIN_MS;
	if (find_next(&op))
		is_proposed = auxprocess_propose(&op, on_done, NULL);
	else
		finish();
	return step == RESCUE_NOTHING ? -1 : AGAIN_MS;
}

/* Returns false at the end of the file and for an empty line. */
static bool
read_line(FILE *file, char *line, size_t size)
{
	size_t len;

	if (fgets(line, (int) size, file) == NULL)
		return false;
	len = strcspn(line, "\n");
	line[len] = '\0';
	return len > 0;
}

/*
 * Make the operation of the next step.  Returns false if none is needed any
 * more.
 */
static bool
find_next(LogOp *op)
{
	const Bytes name = BYTES_LITERAL(AUTH_ROOT_USER);
	const UserEntry *root = auth_user(store_pin(), name);
	bool exists = root != NULL;
	bool is_admin = exists && root->is_admin;
	bool no_login = exists && root->no_login;

	store_unpin();
	if (step == RESCUE_PASSWORD)
		*op = (LogOp) {
			.kind = exists ? LOGOP_USER_CHANGE_PASSWORD : LOGOP_USER_ADD,
			.user = {.name = name, .phc = bytes_from_cstr(phc)},
		};
	else if (no_login)
		*op = (LogOp) {
			.kind = LOGOP_USER_ALTER,
			.user = {.name = name, .action = USER_LOGIN},
		};
	else
		*op = (LogOp) {
			.kind = LOGOP_USER_GRANT_ROLE,
			.grant = {.user = name, .role = BYTES_LITERAL(AUTH_ROOT_ROLE)},
		};
	return step == RESCUE_PASSWORD || no_login || !is_admin;
}

/* If it failed, the step is tried again. */
static void
on_done(void *arg, const Completion *done)
{
	is_proposed = false;
	if (done->error == ERR_NONE)
		step = RESCUE_ACCESS;
}

/* Remove the rescue file, and log whether root has a password now. */
static void
finish(void)
{
	const UserEntry *root =
		auth_user(store_pin(), BYTES_LITERAL(AUTH_ROOT_USER));
	bool has_password = root != NULL && !root->no_password;

	store_unpin();
	step = RESCUE_NOTHING;
	auditqueue_note_rescue(requester);
	if (unlink(path) != 0)
		elog_error(
			"could not remove \"%s\", so the next start sets the password of root again: %s",
			path, strerror(errno));
	if (has_password)
		elog_warning("root has a new password: clav_ctl rescue, %s", requester);
	else
		elog_write(
			LOG_LEVEL_ERROR, NULL, "Use a certificate with the name root.",
			"clav_ctl rescue, %s: root was added without a password, and has none now",
			requester);
}
