/*
 * manager.h
 *	  The processes in which modules run, below the authenticator.
 *
 *	modules_ask() --> queue of the module --> process that is free --> ModuleAnswerFn
 *
 * A ModuleUse is a module with its settings.  It has one process at least, and
 * starts further ones while questions wait, up to module_processes.  A process
 * that does not answer in module_timeout is killed; the wait in the queue does
 * not count for that.
 *
 * Thread: the main thread of the authenticator.
 */
#ifndef AUTHN_MODULE_MANAGER_H
#define AUTHN_MODULE_MANAGER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "authn/authenticator/loginqueue.h"
#include "common/modulewire.h"

typedef struct ModuleUse ModuleUse;

/*
 * Receives the answer, which is valid until the function returns.  Its result
 * is CLAV_UNAVAILABLE if the process died, took too long, too many questions
 * wait, or the client of a waiting question has gone.
 */
typedef void (*ModuleAnswerFn) (void *arg, const ModuleReport *answer);

/*
 * Between these two calls, modules_use() names all that are needed from now on.
 * The others end when their questions are answered.
 */
extern void modules_begin_choice(void);
extern void modules_end_choice(void);
/*
 * settings: see module_setting_add().  The same module and settings give the
 * same use.
 */
extern ModuleUse *modules_use(const char *module, Bytes settings);

extern bool modules_is_needed(const ModuleUse *use);

/* Called when the module wants all tokens to be checked again. */
extern void modules_on_recheck(void (*recheck) (ModuleUse *use));

/* Copies the question.  May call done before it returns. */
extern void modules_ask(ModuleUse *use, const ModuleQuestion *question,
						ModuleAnswerFn done, void *arg);

/*
 * As modules_ask(), for a password or a token that a client has shown.  These
 * questions take turns as authn/authenticator/loginqueue.h says.  Copies the ticket, whose
 * origin and user must stay valid until done is called.
 */
extern void modules_ask_for(const LoginTicket *client, ModuleUse *use,
							const ModuleQuestion *question, ModuleAnswerFn done, void *arg);

/*
 * In how many ms the module would answer modules_ask_for() at the question's
 * latest possible turn.  An estimate, which is 0 if no such question waits.
 */
extern int64_t modules_latest_turn_ms(const ModuleUse *use);

/* False if its process has said that the module has no function for this call. */
extern bool modules_have(const ModuleUse *use, ModuleCall call);

/*
 * A descriptor that can be read when modules_work() has something to do; -1: no
 * module.
 */
extern int	modules_fd(void);

/* Take answers and look at the time. */
extern void modules_work(void);

/* How long to sleep at most after the last question, in ms; -1: until woken. */
extern int64_t modules_sleep_ms(void);

/*
 * Postmaster, before the start and at a reload: does the module accept these
 * settings?  Waits for its answer, 10 s at most.  is_method: for a rule; else
 * for the setting `modules`.  Returns its functions, as bits MODULE_HAS(call);
 * 0 with its complaint in error.
 */
extern uint64_t modules_try(const char *module, Bytes settings, bool is_method, char *error,
							size_t error_size);

/* Postmaster, at its start: find clav_module beside the running program. */
extern void modules_find_program(void);

#endif							/* AUTHN_MODULE_MANAGER_H */
