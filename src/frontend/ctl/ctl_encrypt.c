/*
 * ctl_encrypt.c
 *    clav_ctl init --encrypt, which makes keys, and clav_ctl rotate-key.
 */
#include "server.h"

/* system */
#include <err.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

/* libraries */
#include <openssl/pem.h>
#include <openssl/rsa.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "lib/pathwalk.h"

/* this layer and below */
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/bootstrap/encrypt.h"
#include "storage/encryption/envelope.h"

/* this program */
#include "ctl.h"
#include "ctl_pem.h"

#define MASTER_FILE "master.key"
#define RECOVERY_FILE "recovery.key"
#define RECOVERY_PUBLIC_FILE "recovery.pub"
#define RECOVERY_BITS 3072

static void put_settings(const char *dir, Buf *settings);
static void make_master_key(const char *dir);
static void make_recovery_key(const char *dir);
static void write_pem(const char *dir, const char *name, BIO *pem);
static void write_key(const char *dir, const char *name, Bytes contents);

void
ctl_encrypt_check(const CtlOptions *options)
{
	const char *dir = options->key_dir;

	if (dir == NULL || (datadir_has(dir, MASTER_FILE) &&
						datadir_has(dir, RECOVERY_PUBLIC_FILE)))
		return;
	if (datadir_has(dir, RECOVERY_FILE) &&
		!datadir_has(dir, RECOVERY_PUBLIC_FILE))
		errx(CTL_FAILED,
			 "%s has " RECOVERY_FILE " without " RECOVERY_PUBLIC_FILE
			 "; create the latter with openssl pkey -pubout",
			 dir);
	/* the configuration directory is created first */
	ctl_check_writable(dir, pathwalk_enters(dir, options->config_dir));
}

/*
 * Generate the master and recovery keys that the key directory lacks, and
 * append the settings that name them.  Does nothing without a key directory.
 */
void
ctl_encrypt_init(const CtlOptions *options, Buf *settings)
{
	const char *dir;
	char path[PATH_MAX];

	if (options->key_dir == NULL)
		return;
	dir = ctl_absolute_path(options->key_dir);
	ctl_make_dir(dir);
	if (!datadir_has(dir, MASTER_FILE))
		make_master_key(dir);
	if (!datadir_has(dir, RECOVERY_PUBLIC_FILE))
		make_recovery_key(dir);

	/* the variables are for a server that fills the directory */
	datadir_path(path, dir, MASTER_FILE);
	setenv("CLAVIGER_ENCRYPTION_KEY_FILE", path, 1);
	datadir_path(path, dir, RECOVERY_PUBLIC_FILE);
	setenv("CLAVIGER_ENCRYPTION_RECOVERY_KEY_FILE", path, 1);
	put_settings(dir, settings);
}

/*
 * Copy the master key and the public recovery key into dir, and append settings
 * that name them under target_dir.  The private recovery key is never copied.
 */
void
ctl_encrypt_copy(const CtlOptions *options, const char *dir,
				 const char *target_dir, Buf *settings)
{
	static const char *const names[] = {MASTER_FILE, RECOVERY_PUBLIC_FILE};

	if (options->key_dir == NULL)
		return;
	for (size_t i = 0; i < lengthof(names); i++)
		write_key(dir, names[i],
				  ctl_read_file(ctl_text("%s/%s", options->key_dir, names[i])));
	put_settings(target_dir, settings);
}

/*
 * Is the directory encrypted, or meant to be?  The keyring is checked too,
 * because the command may not have been given the server's settings.
 */
bool
ctl_is_encrypted(const char *dir)
{
	return encrypt_is_configured() || datadir_has(dir, KEYRING_FILE);
}

/*
 * clav_ctl rotate-key.  The request is a file, as for pg_ctl promote.  The
 * server removes the file during the reload only if the rotation has succeeded.
 */
int
ctl_rotate_key(const CtlOptions *options)
{
	bool is_rotated;
	pid_t pid;
	int status = ctl_server_pid(options, &pid);

	if (status != CTL_OK)
		return status;
	if ((errno = datadir_touch(options->data_dir, ROTATE_FILE)) != 0)
		err(CTL_FAILED, "could not create %s/" ROTATE_FILE, options->data_dir);
	status = ctl_reload(options);
	is_rotated = !datadir_has(options->data_dir, ROTATE_FILE);
	(void) datadir_remove(options->data_dir, ROTATE_FILE);
	if (status != CTL_OK)
		return status;
	if (!is_rotated)
		errx(CTL_FAILED, "the keys were not rotated");
	printf("keys rotated\n");
	return CTL_OK;
}

/* Append the settings that name the keys in dir. */
static void
put_settings(const char *dir, Buf *settings)
{
	buf_printf(settings, "encryption_key_file = \"%s/" MASTER_FILE "\";\n",
			   dir);
	buf_printf(settings,
			   "encryption_recovery_key_file = \"%s/" RECOVERY_PUBLIC_FILE
			   "\";\n",
			   dir);
}

static void
make_master_key(const char *dir)
{
	EnvelopeKey key;
	Buf text = {0};

	envelope_make_key(&key);
	/* at once, so that the secret is not copied when text grows */
	(void) buf_reserve(&text, 2 * sizeof(key.secret) + 1);
	buf_put_hex(&text, bytes_make(key.secret, sizeof(key.secret)));
	buf_put_u8(&text, '\n');
	write_key(dir, MASTER_FILE, buf_bytes(&text));
	secret_wipe(&key, sizeof(key));
	secret_wipe(text.data, text.len);
	buf_free(&text);
	printf("created the master key %s/" MASTER_FILE
		   "; keep it out of backups of the data\n",
		   dir);
}

/* Generate an RSA key pair.  The directory must not contain one yet. */
static void
make_recovery_key(const char *dir)
{
	EVP_PKEY *key;
	BIO *private_half = BIO_new(BIO_s_mem());
	BIO *public_half = BIO_new(BIO_s_mem());

	Assert(!datadir_has(dir, RECOVERY_FILE));
	key = EVP_RSA_gen(RECOVERY_BITS);
	if (key == NULL || private_half == NULL || public_half == NULL ||
		PEM_write_bio_PrivateKey(private_half, key, NULL, NULL, 0, NULL,
								 NULL) != 1 ||
		PEM_write_bio_PUBKEY(public_half, key) != 1)
		errx(CTL_FAILED, "could not generate a recovery key");
	write_pem(dir, RECOVERY_FILE, private_half);
	write_pem(dir, RECOVERY_PUBLIC_FILE, public_half);
	EVP_PKEY_free(key);
	printf("created the recovery key %s/" RECOVERY_FILE
		   "; move it to a safe place off this machine\n",
		   dir);
}

/* Write the contents of a memory BIO as a key file, and free the BIO. */
static void
write_pem(const char *dir, const char *name, BIO *pem)
{
	char *data;
	long len = BIO_get_mem_data(pem, &data);

	write_key(dir, name, bytes_make(data, (size_t) len));
	BIO_free(pem);
}

/*
 * Write a key file durably.  The parent directory is synced too, because the
 * key directory may be new, and data will depend on the key immediately.
 */
static void
write_key(const char *dir, const char *name, Bytes contents)
{
	char parent[PATH_MAX];

	datadir_path(parent, dir, "..");
	if ((errno = file_replace(dir, name, contents)) != 0 ||
		((errno = file_sync_dir(parent)) != 0 && errno != EACCES))
		err(CTL_FAILED, "could not write %s/%s", dir, name);
}
