/*
 * namedcounter.c
 *    Counters whose names are known at run time only: those of modules, for
 *    /metrics.
 */
#include "server.h"

/* this layer and below */
#include "storage/ipc/namedcounter.h"

#define COUNTERS 64

/* set before the first fork, the same in all processes */
static NamedCounter *counters;

size_t
namedcounter_shmem_size(const ControlSizes *sizes)
{
	return COUNTERS * sizeof(NamedCounter);
}

void
namedcounter_shmem_init(void *memory, const ControlSizes *sizes)
{
	counters = memory;
}

const NamedCounter *
namedcounter_get(uint32_t i)
{
	return i < COUNTERS && atomic_load(&counters[i].is_named) != 0 ?
			   &counters[i] :
			   NULL;
}

void
namedcounter_add(const char *module, Bytes name, uint64_t n)
{
	char text[sizeof(counters->name)];

	snprintf(text, sizeof(text), "%.*s", (int) name.len, name.data);
	if (text[0] == '\0' ||
		text[strspn(text, "abcdefghijklmnopqrstuvwxyz0123456789_")] != '\0')
		return;
	for (NamedCounter *c = counters; c < counters + COUNTERS; c++)
	{
		if (atomic_load(&c->is_named) == 0)
		{
			snprintf(c->module, sizeof(c->module), "%s", module);
			strcpy(c->name, text);
			atomic_store(&c->is_named, 1);
		}
		if (strcmp(c->name, text) == 0 &&
			strncmp(c->module, module, sizeof(c->module) - 1) == 0)
		{
			atomic_fetch_add(&c->value, n);
			return;
		}
	}
}
