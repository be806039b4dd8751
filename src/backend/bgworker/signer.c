/*
 * signer.c
 *    The signer: holds the private key of the TLS certificate, and signs for
 *    the handshakes of the backends.
 *
 * No other long-lived process has the key.  The signer talks to no client; its
 * only input is the requests in the mailboxes, and a backend that an attacker
 * has taken over may have written one.  So the signer signs only if
 *  - the request is for the signature of a handshake (signing_decode()), and
 *  - the connection has not had one yet.  A handshake needs one.
 *
 * The signer loads each key from the key store (keystore.h) at the first
 * request for it.  An earlier key is kept for handshakes that began before a
 * reload.
 */
#include "server.h"

/* system */
#include <pthread.h>
#include <semaphore.h>
#include <sys/prctl.h>

/* libraries */
#include <openssl/evp.h>

/* lib and utils */
#include "lib/thread.h"
#include "utils/elog.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "net/tls/keystore.h"
#include "storage/ipc/auxprocess.h"
#include "storage/ipc/control.h"
#include "storage/ipc/mailbox.h"

/*
 * Threads besides the main one.  A signature takes 0.03 ms on P-256, but 0.2 ms
 * with RSA and 2048 bits, and 1.5 ms with 4096.
 */
#define HELPERS 3

typedef struct SignerKey
{
	uint8_t id[SIGNING_ID_BYTES];
	EVP_PKEY *key; /* NULL: the entry is free */
} SignerKey;

/* a request, copied out of the mailbox */
typedef struct Task
{
	int slot;
	uint64_t id;
	size_t text_bytes;
	uint8_t text[SIGNING_MAX_REQUEST_BYTES];
} Task;

static int keystore_fd;

/* protects the service side of the mailboxes, and keys */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static SignerKey keys[KEYSTORE_SLOTS];

/* posted when a request is taken and others wait behind it */
static sem_t more;

/*
 * For each slot, the generation of the owner that got a signature or a refusal.
 * No lock is needed, because a slot has one request at a time.
 */
static uint64_t *served;
static uint64_t *refused;

static void start_helpers(void);
static void *help(void *unused);
static bool serve_next(void);
static bool take(Task *task);
static size_t sign_task(const Task *task, uint8_t *signature, size_t size);
static size_t refuse_signature(int slot, const char *reason);
static bool is_first(int slot);
static EVP_PKEY *find_key(const uint8_t id[SIGNING_ID_BYTES]);

/* Sign the TLS handshakes of backends until the server stops. */
void
SignerMain(const AuxiliaryStart *start)
{
	/* no core file, and no debugger of the same user */
	if (prctl(PR_SET_DUMPABLE, 0) != 0)
		elog_fatal("could not protect the memory of the signer: %m");
	auxprocess_begin(start, "signer");
	keystore_fd = start->keystore_fd;
	served = xcalloc(control_sizes()->nslots, sizeof(*served));
	refused = xcalloc(control_sizes()->nslots, sizeof(*refused));
	start_helpers();
	mailbox_serve(MAILBOX_SIGNATURES);
	do
	{
		while (serve_next())
			continue;
	} while (auxprocess_wait(-1));
	auxprocess_end();
}

/* ---- threads ---- */

static void
start_helpers(void)
{
	if (sem_init(&more, 0, 0) != 0)
		elog_fatal("could not create a semaphore: %m");
	for (int i = 0; i < HELPERS; i++)
		(void) thread_start(help, "a thread");
}

/*
 * Backends wake only the main thread, which wakes helpers if it finds several
 * requests.  So a single request costs one thread switch.
 */
static void *
help(void *unused)
{
	for (;;)
	{
		while (sem_wait(&more) != 0)
			continue;
		while (serve_next())
			continue;
	}
	return NULL;
}

/* Any thread.  False if there is no request. */
static bool
serve_next(void)
{
	Task task;
	uint8_t signature[SIGNING_MAX_BYTES];
	size_t len;

	if (!take(&task))
		return false;
	if (mailbox_has_more(MAILBOX_SIGNATURES))
		sem_post(&more);
	(void) INJECTION_POINT("signer-request-taken");
	len = sign_task(&task, signature, sizeof(signature));
	pthread_mutex_lock(&lock);
	mailbox_reply(MAILBOX_SIGNATURES, task.slot, task.id,
				  bytes_make(signature, len));
	pthread_mutex_unlock(&lock);
	return true;
}

/* A request that is too long becomes an empty one, which is refused. */
static bool
take(Task *task)
{
	MailboxRequest request;
	bool is_there;

	pthread_mutex_lock(&lock);
	is_there = mailbox_next(MAILBOX_SIGNATURES, &request);
	if (is_there)
	{
		*task = (Task) {.slot = request.slot, .id = request.id};
		if (request.text.len <= sizeof(task->text))
		{
			memcpy(task->text, request.text.data, request.text.len);
			task->text_bytes = request.text.len;
		}
	}
	pthread_mutex_unlock(&lock);
	return is_there;
}

/* ---- replies ---- */

/* Returns the length of the signature, or 0: refused. */
static size_t
sign_task(const Task *task, uint8_t *signature, size_t size)
{
	SigningRequest request;
	EVP_PKEY *key;
	size_t len;

	if (!signing_decode(bytes_make(task->text, task->text_bytes), &request))
		return refuse_signature(task->slot, "it is not for a TLS handshake");
	if (!is_first(task->slot))
		return refuse_signature(
			task->slot, "the connection has already received its signature");
	pthread_mutex_lock(&lock);
	key = find_key(request.key_id);
	pthread_mutex_unlock(&lock);
	if (key == NULL)
		return refuse_signature(task->slot, "the key is not in use");
	len = signing_sign(key, &request, signature, size);
	EVP_PKEY_free(key);
	return len;
}

/*
 * Returns 0.  Logs one line for each connection, however many requests it
 * sends.
 */
static size_t
refuse_signature(int slot, const char *reason)
{
	uint64_t generation = control_generation(slot);

	Assert(slot >= 0 && (uint32_t) slot < control_sizes()->nslots);
	if (refused[slot] != generation)
		elog_warning("refused a signature to process %d: %s",
					 (int) control_pid(slot), reason);
	refused[slot] = generation;
	return 0;
}

/* The postmaster counts the generation, so a backend gets one signature. */
static bool
is_first(int slot)
{
	uint64_t generation = control_generation(slot);

	Assert(slot >= 0 && (uint32_t) slot < control_sizes()->nslots);
	if (served[slot] == generation)
		return false;
	served[slot] = generation;
	return true;
}

/*
 * The caller holds the lock, also while a key is read from the key store, which
 * is in memory.  The caller frees the key.  Returns NULL if the key store does
 * not have it.
 */
static EVP_PKEY *
find_key(const uint8_t id[SIGNING_ID_BYTES])
{
	static uint32_t next;
	EVP_PKEY *key;

	for (size_t i = 0; i < lengthof(keys); i++)
	{
		key = keys[i].key;
		if (key != NULL && memcmp(keys[i].id, id, SIGNING_ID_BYTES) == 0)
			return EVP_PKEY_up_ref(key) == 1 ? key : NULL;
	}
	key = keystore_get(keystore_fd, id);
	if (key == NULL || EVP_PKEY_up_ref(key) != 1)
		return NULL;
	next = (next + 1) % lengthof(keys);
	EVP_PKEY_free(keys[next].key);
	keys[next].key = key;
	memcpy(keys[next].id, id, SIGNING_ID_BYTES);
	return key;
}
