/*
 * help.c
 *    Texts that teach: --help, and \h for the statements.
 */
#include "server.h"

/* system */
#include <strings.h>

/* this program */
#include "clavsql.h"
#include "nearest.h"

typedef struct StatementHelp
{
	const char *name;
	const char *syntax;
	const char *text;
	const char *example;
} StatementHelp;

static const StatementHelp statements[] = {
#define STATEMENT(name, syntax, text, example) {name, syntax, text, example},
#include "statementlist.h"
#undef STATEMENT
};

static void print_statement(FILE *out, const StatementHelp *help);
static size_t trimmed_length(const char *name);

void
help_print_usage(FILE *out)
{
	fputs(
		"clavsql is the console of a running Claviger server.  It takes SQL: queries\n"
		"about keys, users, permissions and sessions, and statements that change them.\n"
		"\n"
		"usage: clavsql [OPTION ...] [CONNECTION]\n"
		"       clavsql [OPTION ...] dump | plan FILE | apply FILE [CONNECTION]\n"
		"\n"
		"Three things to begin with:\n"
		"\n"
		"  Look around.  \\dt lists the tables, \\h the statements, Tab completes.\n"
		"      clavsql -D /var/lib/claviger\n"
		"\n"
		"  Find out who may do what, and change it.\n"
		"      clavsql -U root -c \"EXPLAIN WHO CAN WRITE PREFIX '/app/'\"\n"
		"      clavsql -U root -c \"GRANT READ ON PREFIX '/app/' TO app\"\n"
		"\n"
		"  Use it in scripts.\n"
		"      clavsql --json -c \"SELECT key, version FROM keys LIMIT 5\"\n"
		"      clavsql -At -c \"SELECT count(*) FROM sessions\"\n"
		"\n"
		"Where to connect (default: the server of -D, else localhost:2378):\n"
		"  -D, --data-dir DIR        the server with this data directory, by its Unix\n"
		"                            socket (or CLAVIGER_DATA_DIR)\n"
		"  -h, --host HOST           name or address of the server\n"
		"  -p, --port PORT           port of its console\n"
		"  -U, --user NAME           default: CLAVIGER_USER, else your name on this\n"
		"                            machine\n"
		"  --username NAME           the same, as psql calls it\n"
		"  --password-file FILE      its first line (or CLAVIGER_PASSWORD)\n"
		"  -w, --no-password         never ask for a password\n"
		"  --sslmode MODE            disable, prefer, require, verify-ca, verify-full\n"
		"  --cacert FILE  --cert FILE  --key FILE\n"
		"  CONNECTION                as PostgreSQL has it: \"host=kv user=alice\" or\n"
		"                            postgresql://alice@kv:2378/?sslmode=verify-full\n"
		"\n"
		"What to run (default: what is typed, or stdin):\n"
		"  -c, --command STATEMENT   statements or backslash commands; may be repeated\n"
		"  -f, --file FILE           a script; - is stdin\n"
		"  -k, --keep-going          go on after an error, instead of stopping there\n"
		"\n"
		"Permissions as a file:\n"
		"  dump                      print users, roles and permissions\n"
		"  --roles PATTERN           of dump: only the roles that are LIKE this\n"
		"  plan FILE                 show what the file would change, and who would lose\n"
		"  apply FILE                make these changes in one step\n"
		"  --plan ID                 of apply: this plan, even if it breaks a user\n"
		"\n"
		"How results look:\n"
		"  --json                    as JSON, for programs\n"
		"  --csv                     as comma-separated values\n"
		"  -A, --no-align            values with | between them\n"
		"  -t, --tuples-only         no names of columns, no number of rows\n"
		"  -q, --quiet               only rows and errors: no GRANT after a GRANT\n"
		"  -x, --expanded            a line for each value\n"
		"  -o, --output FILE         write results to this file\n"
		"\n"
		"About this program:\n"
		"  --help   -V, --version\n"
		"\n"
		"Exit status: 0 all done, 1 a statement failed, 2 no connection, 3 wrong usage.\n"
		"Of plan also: 4 there are changes, 5 and they may break a user.\n",
		out);
}

/*
 * \h: explain the statements that match the name, or list all if the name is
 * empty.
 */
void
help_print_statement(FILE *out, const char *name)
{
	size_t len = trimmed_length(name);
	const char *names[lengthof(statements) + 1] = {NULL};
	bool is_found = false;

	if (len == 0)
	{
		fputs("\\h NAME explains one of these statements:\n", out);
		for (size_t i = 0; i < lengthof(statements); i++)
			fprintf(out, "  %-16s %s\n", statements[i].name,
					statements[i].text);
		return;
	}
	/*
	 * "\h create" shows all that begin so, and "\h grant read on" the one meant
	 */
	for (size_t i = 0; i < lengthof(statements); i++)
	{
		size_t n = strlen(statements[i].name);

		names[i] = statements[i].name;
		if (strncasecmp(statements[i].name, name, size_min(len, n)) != 0 ||
			(len < n && statements[i].name[len] != ' '))
			continue;
		print_statement(out, &statements[i]);
		is_found = true;
	}
	if (!is_found)
		fprintf(out, "There is no statement \"%.*s\".  Did you mean \\h %s?\n",
				(int) len, name, nearest_name(name, names));
}

static void
print_statement(FILE *out, const StatementHelp *help)
{
	fprintf(out, "%s\n\n", help->text);
	for (const char *line = help->syntax; *line != '\0';)
	{
		size_t n = strcspn(line, "\n");

		fprintf(out, "    %.*s\n", (int) n, line);
		line += n + (line[n] == '\n');
	}
	fprintf(out, "\nExample:\n    %s\n\n", help->example);
}

/* without blanks and a semicolon at the end */
static size_t
trimmed_length(const char *name)
{
	size_t len = strlen(name);

	while (len > 0 && strchr(" \t;", name[len - 1]) != NULL)
		len--;
	return len;
}
