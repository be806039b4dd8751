/*
 * runchild.c
 *    Work of the postmaster that leaves nothing in its memory.
 *
 * Backends inherit what the postmaster has in memory, freed pieces included.
 * So a private key is read and made in a child that ends with the work.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

/* lib and utils */
#include "lib/errtext.h"
#include "lib/proctitle.h"
#include "utils/runchild.h"

typedef struct OutputJob
{
	ChildOutputFn work;
	const void *arg;
	int fd;
} OutputJob;

static bool write_output(const void *arg, char *error, size_t error_size);

/* The child sends its error through a pipe, and its result as exit status. */
bool
run_in_child(ChildFn work, const void *arg, char *error, size_t error_size)
{
	int errors[2];
	int status = -1;
	ssize_t n;
	pid_t pid;

	Assert(error_size > 0);
	if (pipe2(errors, O_CLOEXEC | O_NONBLOCK) != 0)
		return errtext_fail(error, error_size, "could not create a pipe: %s",
							strerror(errno));
	pid = fork();
	if (pid == 0)
	{
		proctitle_set("helper");
		if (work(arg, error, error_size))
			_exit(0);
		/* the pipe has room for it: nobody reads before this process ends */
		n = write(errors[1], error, strlen(error));
		_exit(n < 0 ? 2 : 1);
	}
	if (pid < 0)
		snprintf(error, error_size, "could not fork: %s", strerror(errno));
	while (pid > 0 && waitpid(pid, &status, 0) < 0 && errno == EINTR)
		continue;
	if (pid > 0 && status != 0)
	{
		n = read(errors[0], error, error_size - 1);
		if (n > 0)
			error[n] = '\0';
		else
			snprintf(error, error_size,
					 "a child of the postmaster exited with status %d", status);
	}
	close(errors[0]);
	close(errors[1]);
	return pid > 0 && status == 0;
}

/* The result goes through a memory file, which no size can fill as a pipe. */
bool
run_in_child_with_output(ChildOutputFn work, const void *arg, Buf *output,
						 char *error, size_t error_size)
{
	OutputJob job = {work, arg, memfd_create("output", MFD_CLOEXEC)};
	Buf result = {0};
	bool is_good;

	if (job.fd < 0)
		return errtext_fail(error, error_size,
							"could not create a memory file: %s",
							strerror(errno));
	is_good = run_in_child(write_output, &job, error, error_size);
	if (is_good)
	{
		/* the child has moved the offset of the shared descriptor */
		off_t len = lseek(job.fd, 0, SEEK_CUR);

		if (len < 0 || pread(job.fd, buf_reserve(&result, (size_t) len + 1),
							 (size_t) len, 0) != len)
			is_good = errtext_fail(error, error_size,
								   "could not read a memory file: %s",
								   strerror(errno));
		else
		{
			output->len = 0;
			buf_append(output, result.data, (size_t) len);
		}
	}
	buf_free(&result);
	close(job.fd);
	return is_good;
}

/* In the child. */
static bool
write_output(const void *arg, char *error, size_t error_size)
{
	const OutputJob *job = arg;
	Buf output = {0};

	if (!job->work(job->arg, &output, error, error_size))
		return false;
	return output.len == 0 ||
		   write(job->fd, output.data, output.len) == (ssize_t) output.len ||
		   errtext_fail(error, error_size,
						"could not write to a memory file: %s",
						strerror(errno));
}
