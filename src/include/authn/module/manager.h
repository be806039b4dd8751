/*
 * manager.h
 *    The processes in which modules run, below the authenticator.
 *
 *  module_send() --> module's queue --> idle process --> ModuleResponseFn
 *
 * A ModuleUse is a module with its settings.  It has one process at least, and
 * starts further ones while requests wait, up to module_processes.  A process
 * that does not respond within module_timeout is killed; the wait in the queue
 * does not count for that.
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
 * Receives the response, which is valid until the function returns.  Its result
 * is CLAV_UNAVAILABLE if the process died or took too long, if too many
 * requests wait, or if the client of a waiting request has gone.
 */
typedef void (*ModuleResponseFn)(void *arg, const ModuleReport *response);

/*
 * Between these two calls, module_use() names all modules that are needed from
 * now on.  The others end when they have finished their requests.
 */
extern void module_begin_choice(void);
extern void module_end_choice(void);
/*
 * settings: see module_setting_add().  The same module and settings give the
 * same use.
 */
extern ModuleUse *module_use(const char *module, Bytes settings);

/* Called when the module wants all tokens to be checked again. */
extern void module_on_recheck(void (*recheck)(const ModuleUse *use));

/* Copies the request.  May call done before it returns. */
extern void module_send(ModuleUse *use, const ModuleRequest *request,
						ModuleResponseFn done, void *arg);

/*
 * As module_send(), for a password or a token that a client has presented.
 * These requests take turns as authn/authenticator/loginqueue.h says.  Copies
 * *client, whose origin and user must stay valid until done is called.
 */
extern void module_send_for(const LoginQueueEntry *client, ModuleUse *use,
							const ModuleRequest *request, ModuleResponseFn done,
							void *arg);

/*
 * In how many ms the module would respond to module_send_for() at the request's
 * latest possible turn.  An estimate, which is 0 if no such request waits.
 */
extern int64_t module_latest_turn_ms(const ModuleUse *use);

/* after so long without a response, the next rule gets a token too */
#define MODULE_SLOW_MS 200

/*
 * The time (CLOCK_MONOTONIC) of the first request after the module's last
 * decision or prompt failure; the current time if there has been none.
 */
extern int64_t module_silent_since_ms(const ModuleUse *use);

/*
 * False if its process has said that the module has no function for this call.
 */
extern bool module_has_function(const ModuleUse *use, ModuleCall call);

/* Has a process of the module said which functions it has? */
extern bool module_has_started(const ModuleUse *use);

/* ModuleReport.read_prefixes, once the module has started.  Borrows from use.
 */
extern Bytes module_read_prefixes(const ModuleUse *use);

/* The latest clav_audit_space() of a module; all zero if there was none. */
typedef struct ModuleSpace
{
	uint64_t free_bytes;
	uint64_t total_bytes;
} ModuleSpace;

extern ModuleSpace module_space(const ModuleUse *use);

/* Does the module have no running process, because its latest start failed? */
extern bool module_cannot_start(const ModuleUse *use);

/*
 * A descriptor that can be read when module_work() has something to do; -1: no
 * module.
 */
extern int module_fd(void);

/* Receive responses, and handle timeouts. */
extern void module_work(void);

/* How long to sleep at most after the last request, in ms; -1: until woken. */
extern int64_t module_sleep_ms(void);

typedef struct ModuleTrial
{
	const char *module;
	Bytes settings;
	bool is_method;	 /* for a rule; else for the setting `modules` */
	Buf options;	 /* result: ModuleReport.options; the caller frees it */
	Buf declaration; /* result: hba_add_declaration(); likewise */
	Buf claims;		 /* result: ModuleReport.claims; likewise */
	char sandbox[MODULE_MAX_SANDBOX_BYTES]; /* result: what is in force */
} ModuleTrial;

/*
 * Postmaster, before the start and at a reload: does the module accept these
 * settings?  Waits for its response, 10 s at most.  Returns its functions, as
 * bits MODULE_HAS(call); 0 with its complaint in error.
 */
extern uint64_t module_try(ModuleTrial *trial, char *error, size_t error_size);

/*
 * Append a text that changes with each setting of the server on which
 * module_try() depends, such as the path of a key.
 */
extern void module_describe_sandbox(Buf *out);

/* Postmaster, at its start: find clav_module beside the running program. */
extern void module_find_program(void);

#endif /* AUTHN_MODULE_MANAGER_H */
