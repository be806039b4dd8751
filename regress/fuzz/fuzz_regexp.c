/*
 * fuzz_regexp.c
 *    A pattern and a subject, separated by a zero byte.
 *
 * Each search must end soon, leak nothing, and return a group that lies inside
 * the subject.
 */
#include "server.h"

/* lib and utils */
#include "lib/regexp.h"

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	size_t len = size == 0 ? 0 : strnlen((const char *) data, size);
	Bytes subject =
		len == size ? BYTES_EMPTY : bytes_make(data + len + 1, size - len - 1);

	for (RegexpUnit unit = REGEXP_BYTES; unit <= REGEXP_UTF8; unit++)
	{
		char problem[REGEXP_PROBLEM_BYTES];
		Regexp *regexp = regexp_compile(bytes_make(data, len), unit, problem);
		Bytes group = BYTES_EMPTY;

		if (regexp == NULL)
			continue;
		(void) regexp_search(regexp, subject, &group, NULL);
		if (group.len > 0 &&
			(group.data < subject.data ||
			 group.data + group.len > subject.data + subject.len))
			abort();
		regexp_free(regexp);
	}
	return 0;
}
