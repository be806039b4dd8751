/* Gives gcov's counters pages of their own, for counters.c.  Needs -fdata-sections. */
SECTIONS
{
	.gcov_counters (NOLOAD) : ALIGN(CONSTANT(MAXPAGESIZE))
	{
		counters_begin = .;
		*(.bss.__gcov0.*)
		. = ALIGN(CONSTANT(MAXPAGESIZE));
		counters_end = .;
	}
}
INSERT BEFORE .bss;
