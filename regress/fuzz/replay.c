/*
 * replay.c
 *    Runs a fuzz target without libFuzzer, in any build.
 *
 * Usage: build-asan/fuzz/fuzz_NAME LAST_INPUT FILE...
 *
 * The target gets each file, and then variants of the files with a few random
 * changes, the same in each run.  Coverage does not guide the changes, so they
 * find shallow faults only; libFuzzer's search finds the others.
 *
 * Each input is written to the file LAST_INPUT before the target gets it.
 * After a failure that file reproduces the fault; otherwise it is removed.
 */
#include "server.h"

/* system */
#include <err.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

/* lib and utils */
#include "utils/mmgr.h"

/* the processor time for the variants */
#define VARIANTS_CLOCKS (CLOCKS_PER_SEC / 2)
#define MAX_CHANGES 4
/* SIGALRM ends a target that hangs */
#define INPUT_TIMEOUT_SEC 60

typedef struct Input
{
	uint8_t *data;
	size_t size;
} Input;

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
/* weak, because few targets have it */
extern int LLVMFuzzerInitialize(int *argc, char ***argv) __attribute__((weak));
extern size_t LLVMFuzzerMutate(uint8_t *data, size_t size, size_t max_size);

static unsigned int seed = 1;
static int last_input_fd;

static Input read_input(const char *path);
static void run_variant(Input input);
static void run_input(Input input);
static size_t random_below(size_t limit);

int
main(int argc, char **argv)
{
	Input *corpus;
	size_t nfiles;
	size_t nvariants = 0;
	clock_t end;

	if (argc < 3)
		errx(2, "usage: %s LAST_INPUT FILE...", argv[0]);
	last_input_fd = open(argv[1], O_WRONLY | O_CREAT, 0644);
	if (last_input_fd < 0)
		err(2, "%s", argv[1]);
	if (LLVMFuzzerInitialize != NULL)
		LLVMFuzzerInitialize(&argc, &argv);

	nfiles = (size_t) argc - 2;
	corpus = xcalloc(nfiles, sizeof(Input));
	for (size_t i = 0; i < nfiles; i++)
	{
		corpus[i] = read_input(argv[i + 2]);
		run_input(corpus[i]);
	}
	for (end = clock() + VARIANTS_CLOCKS; clock() < end; nvariants++)
		run_variant(corpus[random_below(nfiles)]);
	printf("%zu files, %zu variants\n", nfiles, nvariants);

	for (size_t i = 0; i < nfiles; i++)
		free(corpus[i].data);
	free(corpus);
	unlink(argv[1]);
	return 0;
}

/*
 * Make one random change, and return the new size.  The name is libFuzzer's,
 * because a target with a mutator of its own refers to it.
 */
size_t
LLVMFuzzerMutate(uint8_t *data, size_t size, size_t max_size)
{
	static const uint8_t extremes[] = {0, 1, 0x7f, 0x80, 0xff};
	size_t at;
	size_t other;

	if (size == 0)
		return 0;
	at = random_below(size);
	other = random_below(size);
	switch (random_below(5))
	{
		case 0:
			return at;
		case 1:
			data[at] ^= (uint8_t) (1 << random_below(8));
			return size;
		case 2:
			data[at] = extremes[random_below(sizeof(extremes))];
			return size;
		case 3:
			memmove(data + at, data + at + 1, size - at - 1);
			return size - 1;
		default:
			memmove(data + at, data + other,
					1 + random_below(size - size_max(at, other)));
			return size;
	}
}

static Input
read_input(const char *path)
{
	int fd = open(path, O_RDONLY);
	struct stat st;
	Input input;

	if (fd < 0 || fstat(fd, &st) != 0)
		err(2, "%s", path);
	input.size = (size_t) st.st_size;
	input.data = xmalloc(input.size + 1);
	if (read(fd, input.data, input.size) != st.st_size)
		err(2, "%s", path);
	close(fd);
	return input;
}

static void
run_variant(Input input)
{
	Input variant = {xmalloc(input.size + 1), input.size};

	memcpy(variant.data, input.data, input.size);
	for (size_t n = 1 + random_below(MAX_CHANGES); n > 0; n--)
		variant.size = LLVMFuzzerMutate(variant.data, variant.size, input.size);
	run_input(variant);
	free(variant.data);
}

/* The target gets a copy of the exact size, so that ASan sees an overrun. */
static void
run_input(Input input)
{
	uint8_t *copy = malloc(input.size);
	ssize_t written = pwrite(last_input_fd, input.data, input.size, 0);

	if (copy == NULL || written != (ssize_t) input.size ||
		ftruncate(last_input_fd, written) != 0)
		err(2, "could not keep the input");
	memcpy(copy, input.data, input.size);
	alarm(INPUT_TIMEOUT_SEC);
	LLVMFuzzerTestOneInput(copy, input.size);
	free(copy);
}

static size_t
random_below(size_t limit)
{
	return (size_t) rand_r(&seed) % limit;
}
