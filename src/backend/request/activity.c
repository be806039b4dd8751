/*
 * activity.c
 *    Shows what a backend does, in its process slot and in its title.
 *
 *  claviger: alice 10.0.0.7:41322 Range
 *
 * The console's table "sessions" reads the slot, and ps reads the title.  A
 * request changes only the last word of the title, by a copy from a table.
 */
#include "server.h"

/* lib and utils */
#include "lib/proctitle.h"
#include "utils/guc.h"

/* this layer and below */
#include "request/activity.h"
#include "storage/ipc/control.h"

static const ProcActivity rpc_activities[RPC_COUNT] = {
	[RPC_NONE] = {"idle"},
#define RPC(symbol, service, method, kind, flags, request, response, handler) \
	[symbol] = {method},
#include "request/rpclist.h"
#undef RPC
};

static Bytes connection_user;
static ProcActivity statement;
static const ProcActivity *current = &rpc_activities[RPC_NONE];

static void show(const ProcActivity *activity);
static char *put_word(char *to, const char *word, size_t len);

void
activity_write_title(void)
{
	const ProcSlot *self = control_self();
	char name[SLOT_USER_BYTES + SLOT_PEER_BYTES + 1];
	char *end;

	if (!guc_update_process_title)
	{
		proctitle_set("backend");
		return;
	}
	end = put_word(name, self->user, strnlen(self->user, SLOT_USER_BYTES - 1));
	end = put_word(end, self->peer, strnlen(self->peer, SLOT_PEER_BYTES - 1));
	*end = '\0';
	proctitle_set(name);
	proctitle_set_activity(current);
}

/* Writes only if the name has changed. */
void
activity_show_user(Bytes user)
{
	static char shown[SLOT_USER_BYTES];

	if (user.len == 0)
		user = connection_user;
	user.len = size_min(user.len, sizeof(shown) - 1);
	if (likely(bytes_equal_cstr(user, shown)) || control_self() == NULL)
		return;
	control_copy_user(shown, user);
	control_set_user(shown);
	activity_write_title();
}

void
activity_show_connection_user(Bytes user)
{
	connection_user = user;
	activity_show_user(user);
}

void
activity_show_rpc(RpcId id)
{
	ProcSlot *self = control_self();

	Assert(id < RPC_COUNT);
	if (self != NULL)
		atomic_store_explicit(&self->current_rpc, (uint16_t) id,
							  memory_order_relaxed);
	if (!activity_is_in_statement())
		show(&rpc_activities[id]);
}

/* The tag is a constant of the grammar, not text of the client. */
void
activity_begin_statement(const char *tag)
{
	statement = (ProcActivity) {""};
	memcpy(statement.text, tag, strnlen(tag, sizeof(statement.text)));
	show(&statement);
}

void
activity_end_statement(void)
{
	show(&rpc_activities[RPC_NONE]);
}

bool
activity_is_in_statement(void)
{
	return current == &statement;
}

static void
show(const ProcActivity *activity)
{
	current = activity;
	if (guc_update_process_title)
		proctitle_set_activity(activity);
}

/*
 * Write a word and a blank, and return their end.  Only visible ASCII passes,
 * so that a name can neither control a terminal nor imitate the next word.
 */
static char *
put_word(char *to, const char *word, size_t len)
{
	if (len == 0)
		*to++ = '-';
	for (size_t i = 0; i < len; i++)
		*to++ = word[i] > ' ' && word[i] <= '~' ? word[i] : '?';
	*to++ = ' ';
	return to;
}
