/*
 * revokedcert.c
 *    Revoked client certificates, in the store and in the table "auth".
 *
 *  key      "certificate/", fingerprint
 *  record   version u8, the CertificateOp as in the log, the user who sent it
 *
 * A revocation is never removed automatically, because the statement does not
 * say when the certificate expires.
 */
#include "server.h"

/* lib and utils */
#include "lib/codec.h"

/* this layer and below */
#include "authstore/revokedcert.h"
#include "entry.h"

#define KEY_PREFIX "certificate/"
#define PREFIX_BYTES (sizeof(KEY_PREFIX) - 1)
#define KEY_BYTES (PREFIX_BYTES + CREDENTIAL_FINGERPRINT_BYTES)

static void link_row(StoreVersion *draft, Bytes key, Bytes record);
static bool decode_record(Bytes record, RevokedCert *entry);
static Bytes make_key(const uint8_t *fingerprint, uint8_t room[KEY_BYTES]);

/* Look up a revocation. */
const RevokedCert *
revokedcert_find(const StoreVersion *v, const uint8_t *fingerprint)
{
	uint8_t room[KEY_BYTES];
	const CowItem *item =
		cowtree_get(&v->revoked_certificates, make_key(fingerprint, room));

	return item == NULL ? NULL : container_of(item, RevokedCert, item);
}

/* Look up each certificate.  Another process may have written chain->n. */
bool
revokedcert_in_chain(const StoreVersion *v, const CertChain *chain)
{
	for (uint32_t i = 0; i < chain->n && i < CERT_MAX_CHAIN; i++)
	{
		if (revokedcert_find(v, chain->fingerprints[i]) != NULL)
			return true;
	}
	return false;
}

/* Add or remove a revocation.  A repeated revocation keeps the first record. */
bool
revokedcert_apply(StoreVersion *draft, const LogOp *op, const AuthSink *sink)
{
	CertificateOp certificate = op->certificate;
	const RevokedCert *old = revokedcert_find(draft, certificate.fingerprint);
	const bool revokes = op->kind == LOGOP_CERTIFICATE_REVOKE;
	uint8_t room[KEY_BYTES];
	const Bytes key = make_key(certificate.fingerprint, room);
	Buf record = {0};

	Assert(revokes || op->kind == LOGOP_CERTIFICATE_REINSTATE);
	if (revokes == (old != NULL))
		return false;
	if (revokes)
	{
		buf_put_u8(&record, AUTH_RECORD_VERSION);
		(void) logop_code_certificate(&(Codec) {.out = &record}, &certificate);
		buf_put_bytes(&record, op->identity.user);
		link_row(draft, key, buf_bytes(&record));
	}
	else
	{
		cowtree_delete(&draft->revoked_certificates, key);
		store_retire_stamped(old, sizeof(*old) + KEY_BYTES + old->record.len);
	}
	if (sink != NULL && sink->on_row != NULL)
		sink->on_row(sink->arg, key, buf_bytes(&record));
	buf_free(&record);
	return true;
}

/* Append the record of a revocation. */
void
revokedcert_save(const StoreVersion *v, const CowItem *item, Buf *out)
{
	const Bytes record = container_of(item, RevokedCert, item)->record;

	buf_append(out, record.data, record.len);
}

/* Validate a row from the tables or a snapshot, and add it to the draft. */
const char *
revokedcert_load(StoreVersion *draft, Bytes key, Bytes record)
{
	uint8_t room[KEY_BYTES];
	RevokedCert entry;

	if (!decode_record(record, &entry) ||
		!bytes_equal(key, make_key(entry.certificate.fingerprint, room)))
		return "the record is not a revoked certificate";
	if (draft == NULL)
		return NULL;
	if (revokedcert_find(draft, entry.certificate.fingerprint) != NULL)
		return "a certificate is revoked twice";
	link_row(draft, key, record);
	return NULL;
}

/* Copy a valid row into store memory, and put it into the tree. */
static void
link_row(StoreVersion *draft, Bytes key, Bytes record)
{
	RevokedCert *entry =
		store_alloc_stamped(sizeof(*entry) + KEY_BYTES + record.len);

	Assert(key.len == KEY_BYTES);
	*entry = (RevokedCert) {
		.item.key_len = KEY_BYTES,
		.item.key_offset = offsetof(RevokedCert, bytes),
		.record = bytes_make(entry->bytes + KEY_BYTES, record.len),
	};
	memcpy(entry->bytes, key.data, KEY_BYTES);
	memcpy(entry->bytes + KEY_BYTES, record.data, record.len);
	(void) decode_record(entry->record, entry);
	cowtree_put(&draft->revoked_certificates, &entry->item);
}

/* Set the fields that borrow from the record.  False if it is malformed. */
static bool
decode_record(Bytes record, RevokedCert *entry)
{
	Codec c = codec_decoder(record, NULL);
	uint8_t version;

	return cursor_get_u8(&c.cur, &version) && version == AUTH_RECORD_VERSION &&
		   logop_code_certificate(&c, &entry->certificate) &&
		   codec_bytes(&c, &entry->revoked_by) && cursor_left(&c.cur) == 0;
}

/* Build the key of a row in room. */
static Bytes
make_key(const uint8_t *fingerprint, uint8_t room[KEY_BYTES])
{
	memcpy(room, KEY_PREFIX, PREFIX_BYTES);
	memcpy(room + PREFIX_BYTES, fingerprint, CREDENTIAL_FINGERPRINT_BYTES);
	return bytes_make(room, KEY_BYTES);
}
