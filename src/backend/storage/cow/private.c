/*
 * private.c
 *    A store for one process alone, which is its writer and its only reader.
 */
#include "server.h"

/* system */
#include <signal.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "storage/cow/store.h"

/* address space beyond the machine's memory; pages appear as they are used */
#define EXTRA_BYTES ((size_t) 4 * 1024 * 1024 * 1024)

static StorePinWord pin_word;

static StorePinWord *get_pin_word(uint32_t i);

/*
 * Create a store for this process alone, as tools and the import need.  If the
 * address space or the size of files is limited, the reservation is halved
 * until it fits.  A failure is FATAL.
 */
void
store_create_private(void)
{
	size_t bytes =
		(size_t) sysconf(_SC_PHYS_PAGES) * (size_t) getpagesize() + EXTRA_BYTES;

	signal(SIGXFSZ, SIG_IGN);
	store_use_populate_thread(false);
	while (!store_create(bytes))
	{
		bytes /= 2;
		if ((errno != ENOMEM && errno != EFBIG) || bytes == 0)
			elog_fatal("could not reserve memory: %m");
	}
	store_attach_writer();
	store_set_pin_words(get_pin_word, 1);
	store_set_own_pin_word(&pin_word);
}

static StorePinWord *
get_pin_word(uint32_t i)
{
	return &pin_word;
}
