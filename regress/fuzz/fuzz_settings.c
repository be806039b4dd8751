/*
 * fuzz_settings.c
 *    Any bytes as claviger.conf.
 *
 * A file that is taken must be taken again by a reload; one that is refused
 * must be refused with a reason and change nothing.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/guc.h"

/* this directory */
#include "fuzz.h"

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* a string that is not ended leaves some bytes in libconfig 1.5's scanner */
extern const char *__lsan_default_suppressions(void);

const char *
__lsan_default_suppressions(void)
{
	return "leak:libconfig.so\n";
}

/* Load the text as the settings file, which then stays as it is. */
static bool
load(const void *text, size_t size, char *error, size_t error_size)
{
	static int fd = -1;
	static char path[64];
	static char *argv[] = {(char *) "claviger", (char *) "--config-file", path,
						   NULL};
	GucCommand command;

	if (fd < 0)
	{
		fd = memfd_create("claviger.conf", MFD_CLOEXEC);
		elog_set_fd(open("/dev/null", O_WRONLY | O_CLOEXEC));
	}
	require(ftruncate(fd, 0) == 0);
	require(pwrite(fd, text, size, 0) == (ssize_t) size);
	snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
	guc_init_defaults();
	return guc_load(3, argv, &command, error, error_size);
}

/* A setting that is merged into a valid text must be the one that counts. */
static void
check_merge(const uint8_t *data, size_t size)
{
	char *text = strndup(size > 0 ? (const char *) data : "", size);
	char error[1024];
	Buf merged = {0};

	guc_merge_texts(text, "name = \"merged\"; data_dir = \"data\";\n", &merged);
	/* libconfig lets an open comment or string swallow the rest of a text */
	if (!guc_is_yaml(text) && strpbrk(text, "*\"") == NULL &&
		load(merged.data, merged.len - 1, error, sizeof(error)))
		require(strcmp(guc_name, "merged") == 0);
	buf_free(&merged);
	free(text);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	char error[1024];

	check_merge(data, size);
	if (load(data, size, error, sizeof(error)))
	{
		require(error[0] == '\0' && guc_data_dir[0] != '\0');
		require(guc_election_timeout >= guc_heartbeat_interval * 5);
		require(guc_reload(NULL, error, sizeof(error)));
	}
	else
		require(error[0] != '\0' && guc_data_dir[0] == '\0');
	guc_init_defaults();
	return 0;
}
