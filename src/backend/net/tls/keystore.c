/*
 * keystore.c
 *    Private keys on their way from key_file to the signer.
 *
 *  slot 0 | slot 1 | ...       each: id (32) | key in PEM | 0
 *
 * A slot may be overwritten while the signer reads it.  So a writer first
 * clears the id and writes it again last, and a reader checks the id before and
 * after it reads the key.
 */
#include "server.h"

/* system */
#include <sys/mman.h>
#include <unistd.h>

/* libraries */
#include <openssl/err.h>
#include <openssl/pem.h>

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "net/tls/keystore.h"

/* RSA with 16384 bits needs 13 kB */
#define SLOT_BYTES 16384
#define TEXT_BYTES (SLOT_BYTES - SIGNING_ID_BYTES)

static bool write_text(int fd, off_t at, BIO *text);
static bool has_id(int fd, off_t at, const uint8_t id[SIGNING_ID_BYTES]);

int
keystore_create(void)
{
	int fd = memfd_create("claviger keys", MFD_CLOEXEC);

	if (fd >= 0 && ftruncate(fd, KEYSTORE_SLOTS * SLOT_BYTES) != 0)
	{
		int saved_errno = errno;

		close(fd);
		errno = saved_errno;
		return -1;
	}
	return fd;
}

/*
 * The id is cleared first and written last, so that a reader never takes half a
 * key.
 */
bool
keystore_put(int fd, uint32_t slot, const uint8_t id[SIGNING_ID_BYTES],
			 EVP_PKEY *key)
{
	static const uint8_t none[SIGNING_ID_BYTES];
	off_t at = (off_t) slot * SLOT_BYTES;
	BIO *text = BIO_new(BIO_s_mem());
	bool is_good;

	Assert(slot < KEYSTORE_SLOTS);
	errno = ENOMEM;
	is_good =
		text != NULL &&
		PEM_write_bio_PrivateKey(text, key, NULL, NULL, 0, NULL, NULL) == 1 &&
		pwrite(fd, none, sizeof(none), at) == sizeof(none) &&
		write_text(fd, at + SIGNING_ID_BYTES, text) &&
		pwrite(fd, id, SIGNING_ID_BYTES, at) == SIGNING_ID_BYTES;
	BIO_free(text);
	return is_good;
}

/*
 * The id is checked before and after the read, because the key may be replaced
 * meanwhile.
 */
EVP_PKEY *
keystore_get(int fd, const uint8_t id[SIGNING_ID_BYTES])
{
	char text[TEXT_BYTES];
	EVP_PKEY *key = NULL;

	for (int i = 0; i < KEYSTORE_SLOTS && key == NULL; i++)
	{
		off_t at = (off_t) i * SLOT_BYTES;
		BIO *bio;

		if (!has_id(fd, at, id) ||
			pread(fd, text, sizeof(text), at + SIGNING_ID_BYTES) !=
				sizeof(text) ||
			!has_id(fd, at, id))
			continue;
		text[sizeof(text) - 1] = '\0';
		bio = BIO_new_mem_buf(text, -1);
		if (bio != NULL)
			key = PEM_read_bio_PrivateKey(bio, NULL, NULL, NULL);
		BIO_free(bio);
	}
	secret_wipe(text, sizeof(text));
	ERR_clear_error();
	return key;
}

/* ---- static ---- */

/* With a zero behind it: an older text may have been longer. */
static bool
write_text(int fd, off_t at, BIO *text)
{
	char *data;
	long len;

	if (BIO_write(text, "", 1) != 1)
		return false;
	len = BIO_get_mem_data(text, &data);
	if (len > TEXT_BYTES)
	{
		errno = EFBIG;
		return false;
	}
	return pwrite(fd, data, (size_t) len, at) == len;
}

static bool
has_id(int fd, off_t at, const uint8_t id[SIGNING_ID_BYTES])
{
	uint8_t found[SIGNING_ID_BYTES];

	return pread(fd, found, sizeof(found), at) == sizeof(found) &&
		   memcmp(found, id, sizeof(found)) == 0;
}
