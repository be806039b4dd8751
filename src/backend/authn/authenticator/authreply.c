/*
 * authreply.c
 *	  Sends the authenticator's replies to backends.
 */
#include "server.h"

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "authenticator.h"
#include "authn/sessionauth.h"

void
answer(const Asker *asker, const Verdict *verdict)
{
	/* static, so that all answers share one allocation */
	static Buf	text;

	Assert(verdict->error == ERR_NONE || verdict->error == ERR_PASSWORD_REFUSED ||
		   verdict->text.len == 0);
	if (verdict->error == ERR_NONE && verdict->identity.user.len > 0)
		proof_note_accepted(asker->slot, asker->generation,
							verdict->identity.user);
	text.len = 0;
	verdict_encode(verdict, &text);
	mailbox_answer(asker->lane, asker->slot, asker->id, buf_bytes(&text));
	secret_wipe(text.data, text.len);
}

void
answer_error(const Asker *asker, ErrCode error)
{
	answer(asker, &(Verdict) {.error = error});
}
