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
 * again.  With encryption it does not: a request is valid for one start, which
 * retires the request's data key (raftworker/bootstrap/encrypt.c).  A copy of
 * the whole member would still have that key, so the request also expires.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "authenticator.h"
#include "authn/authenticator/rescue.h"
#include "authn/password.h"
#include "authstore/authstore.h"
#include "storage/cow/store.h"
#include "storage/encryption/keyring.h"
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
static int64_t created_s; /* since 1970; only with encryption */

static bool take_request(Bytes file);
static void discard(void);
static bool find_next(LogOp *op);
static void on_done(void *arg, const Completion *done);
static void finish(void);

void
rescue_begin(void)
{
	uint8_t room[ENVELOPE_BYTES + sizeof(phc) + sizeof(requester)];
	const DataKey *key = keyring_current();
	Bytes contents;
	FILE *file;

	snprintf(path, sizeof(path), "%s/" RESCUE_FILE, guc_data_dir);
	file = fopen(path, "re");
	if (file == NULL)
	{
		if (errno != ENOENT)
			elog_error("could not open \"%s\": %m", path);
		return;
	}
	contents = bytes_make(room, fread(room, 1, sizeof(room), file));
	fclose(file);
	/* it was made while the server runs, and could be replayed if used now */
	if (key != NULL && envelope_key_id(contents) == key->key.id)
		return;
	if (take_request(contents))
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
	if (step == RESCUE_PASSWORD && keyring_current() != NULL &&
		llabs(clock_system_ms() / 1000 - created_s) > RESCUE_LIFETIME_SEC)
		discard();
	else if (find_next(&op))
		is_proposed = auxprocess_propose(&op, on_done, NULL);
	else
		finish();
	return step == RESCUE_NOTHING ? -1 : AGAIN_MS;
}

/* Parse the request.  False if the file is malformed or not authentic. */
static bool
take_request(Bytes file)
{
	Buf text = {0};
	char *rest;

	if (keyring_current() == NULL)
		buf_append(&text, file.data, file.len);
	else
		(void) keyring_decrypt(RESCUE_CONTEXT, file, &text);
	buf_put_u8(&text, '\0');
	rest = (char *) text.data;
	snprintf(phc, sizeof(phc), "%s", strsep(&rest, "\n"));
	snprintf(requester, sizeof(requester), "%s",
			 rest != NULL ? strsep(&rest, "\n") : "");
	if (rest != NULL)
		(void) sscanf(rest, RESCUE_CREATED "%18" SCNd64, &created_s);
	buf_free(&text);
	return requester[0] != '\0' && password_phc_is_valid(bytes_from_cstr(phc));
}

/* Give up an expired request.  If the file stays, the next start removes it. */
static void
discard(void)
{
	step = RESCUE_NOTHING;
	elog_write(LOG_LEVEL_WARNING, NULL,
			   "If root still needs a new password, run clav_ctl rescue again.",
			   "\"%s\" has expired and was discarded", path);
	(void) unlink(path);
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
	bool no_login = exists && root->attrs.no_login;

	store_unpin();
	if (step == RESCUE_PASSWORD)
		*op = (LogOp) {
			.kind = exists ? LOGOP_USER_CHANGE_PASSWORD : LOGOP_USER_ADD,
			.user = {.name = name, .phc = bytes_from_cstr(phc)},
		};
	else if (no_login)
		*op = (LogOp) {
			.kind = LOGOP_USER_ALTER,
			.user = {.name = name,
					 .action = USER_SET_ATTRIBUTE,
					 .attribute = {AUTHATTR_NO_LOGIN, false}},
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
	bool has_password = root != NULL && !root->attrs.no_password;

	store_unpin();
	step = RESCUE_NOTHING;
	auditqueue_note_rescue(requester);
	if (unlink(path) != 0)
		elog_error(
			"could not remove \"%s\", so root's password will be set again at the next start: %m",
			path);
	if (has_password)
		elog_warning("root has a new password: clav_ctl rescue, %s", requester);
	else
		elog_write(
			LOG_LEVEL_ERROR, NULL, "Use a certificate with the name root.",
			"clav_ctl rescue, %s: root was created without a password and still has none",
			requester);
}
