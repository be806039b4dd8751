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
		"clavsql is the SQL console for a running Claviger server.  Use it to query and\n"
		"modify keys, users, permissions and sessions.\n"
		"\n"
		"usage: clavsql [OPTION ...] [CONNECTION]\n"
		"       clavsql [OPTION ...] dump [CONNECTION]\n"
		"       clavsql [OPTION ...] plan | apply FILE ... [CONNECTION]\n"
		"\n"
		"Getting started:\n"
		"\n"
		"  Explore a server.  \\dt lists tables, \\h lists statements, Tab completes.\n"
		"      clavsql -D /var/lib/claviger\n"
		"\n"
		"  Review and change permissions.\n"
		"      clavsql -U root -c \"EXPLAIN WHO CAN WRITE PREFIX '/app/'\"\n"
		"      clavsql -U root -c \"GRANT READ ON PREFIX '/app/' TO app\"\n"
		"\n"
		"  Run queries from a script.\n"
		"      clavsql --json -c \"SELECT key, version FROM keys LIMIT 5\"\n"
		"      clavsql -At -c \"SELECT count(*) FROM sessions\"\n"
		"\n"
		"Connection options (default: the server given by -D, or localhost:2378):\n"
		"  -D, --data-dir DIR        connect to the Unix socket of the server that uses\n"
		"                            this data directory (or set CLAVIGER_DATA_DIR)\n"
		"  -h, --host HOST           server host name or address\n"
		"  -p, --port PORT           console port of the server\n"
		"  -U, --user NAME           user name (default: CLAVIGER_USER, or your\n"
		"                            operating system user name)\n"
		"  --username NAME           same as --user, for compatibility with psql\n"
		"  --password-file FILE      read the password from the first line of FILE\n"
		"                            (or set CLAVIGER_PASSWORD)\n"
		"  -w, --no-password         never prompt for a password\n"
		"  --sslmode MODE            disable, prefer, require, verify-ca, verify-full\n"
		"  --cacert FILE  --cert FILE  --key FILE\n"
		"  CONNECTION                a PostgreSQL connection string, such as\n"
		"                            \"host=kv user=alice\" or\n"
		"                            postgresql://alice@kv:2378/?sslmode=verify-full\n"
		"\n"
		"Input options (default: read from the terminal or stdin):\n"
		"  -c, --command STATEMENT   run statements or backslash commands; repeatable\n"
		"  -f, --file FILE           run a script; - means stdin\n"
		"  -k, --keep-going          continue after an error\n"
		"\n"
		"Permissions files:\n"
		"  dump                      print users, roles and permissions\n"
		"  --roles PATTERN           with dump, print only roles that match this LIKE\n"
		"                            pattern\n"
		"  plan FILE ...             show what the files would change, and which users\n"
		"                            would lose access\n"
		"  apply FILE ...            apply the files' changes in one step\n"
		"  --plan ID                 with apply, apply this plan even if it revokes\n"
		"                            access that a user relies on, or drops a role\n"
		"                            that a user holds\n"
		"  --name-prefix PREFIX      refuse changes to users and roles whose names do\n"
		"                            not begin with PREFIX; can be repeated\n"
		"  --key-prefix PREFIX       with --name-prefix, the keys on which permissions\n"
		"                            may change; can be repeated\n"
		"  --shared-role ROLE        with --name-prefix, a role that may be granted and\n"
		"                            revoked, but not changed; can be repeated\n"
		"\n"
		"Output options:\n"
		"  --json                    print results as JSON\n"
		"  --csv                     print results as comma-separated values\n"
		"  -A, --no-align            print unaligned values, separated by |\n"
		"  -t, --tuples-only         omit column names and the row count\n"
		"  -q, --quiet               print only rows and errors, without command tags\n"
		"  -x, --expanded            print each value on its own line\n"
		"  -o, --output FILE         write results to FILE\n"
		"\n"
		"General options:\n"
		"  --help   -V, --version\n"
		"\n"
		"Exit status: 0 success, 1 a statement failed, 2 connection failure, 3 usage\n"
		"error.  plan exits with 4 if there are changes, or with 5 if the changes may\n"
		"revoke access that a user relies on, or drop a role that a user holds.\n",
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
		fputs("Type \\h NAME for help on one of these statements:\n", out);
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
		fprintf(out,
				"There is no statement named \"%.*s\".  Did you mean \\h %s?\n",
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
