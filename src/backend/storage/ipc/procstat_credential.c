/*
 * procstat_credential.c
 *    The credentials that the client of each backend uses, for the console.
 *
 * A record contains an encoded identity, so that identity_decode() validates
 * whatever a compromised backend has written.  Freed records are reused first,
 * so a connection touches only as much memory as it has needed at one time.
 */
#include "server.h"

/* libraries */
#include <isa-l/crc.h>

/* this layer and below */
#include "storage/ipc/procstat.h"
#include "storage/ipc/procstat_credential.h"

typedef struct CredentialRecord
{
	char user[SLOT_USER_BYTES];
	uint32_t user_crc;
	uint8_t identity[132]; /* identity_encode(), padded with zeros */
} CredentialRecord;

/* the records below nused are in use, except for those on the stack */
static int nused;
static uint16_t free_stack[PROCSTAT_MAX_CREDENTIALS];
static int nfree;

static uint32_t name_crc(Bytes name);

/* Publish an identity without its texts, which have no fixed size. */
int
procstat_credential_add(const Identity *identity)
{
	CredentialRecord record = {.user_crc = name_crc(identity->user)};
	Identity bare = *identity;
	Buf encoded = {0};
	int handle;

	if (nfree == 0 && nused == PROCSTAT_MAX_CREDENTIALS)
		return -1;
	handle = nfree > 0 ? free_stack[--nfree] : nused++;
	control_copy_user(record.user, identity->user);
	bare.user = bare.roles = bare.policy = BYTES_EMPTY;
	identity_encode(&bare, &encoded);
	Assert(encoded.len <= sizeof(record.identity));
	memcpy(record.identity, encoded.data,
		   size_min(encoded.len, sizeof(record.identity)));
	buf_free(&encoded);
	procstat_put(PROCSTAT_CREDENTIALS, (uint32_t) handle, &record,
				 sizeof(record));
	return handle;
}

/* Free a record for the next credential. */
void
procstat_credential_remove(int handle)
{
	if (handle < 0)
		return;
	Assert(handle < nused && nfree < nused);
	procstat_remove(PROCSTAT_CREDENTIALS, (uint32_t) handle);
	free_stack[nfree++] = (uint16_t) handle;
}

/* Records of a slot's earlier processes lie behind those of the present one. */
bool
procstat_credential_next(int slot, uint32_t *position,
						 ProcStatCredential *entry)
{
	CredentialRecord record;
	Bytes encoded = {record.identity, sizeof(record.identity)};
	Identity *identity = &entry->identity;
	bool is_current;

	*entry = (ProcStatCredential) {.user_crc = 0};
	if (!procstat_next_of_slot(PROCSTAT_CREDENTIALS, slot, position, &record,
							   sizeof(record), &is_current) ||
		!is_current || !identity_decode(&encoded, identity))
		return false;
	identity->user = identity->roles = identity->policy = BYTES_EMPTY;
	memcpy(entry->user, record.user, sizeof(entry->user) - 1);
	entry->user_crc = record.user_crc;
	return true;
}

/* The checksum distinguishes long names that begin alike. */
bool
procstat_credential_has_user(const ProcStatCredential *entry, Bytes name)
{
	return name_crc(name) == entry->user_crc;
}

/* CRC32C of a user's name. */
static uint32_t
name_crc(Bytes name)
{
	return crc32_iscsi((uint8_t *) (uintptr_t) name.data, (int) name.len,
					   UINT32_MAX);
}
