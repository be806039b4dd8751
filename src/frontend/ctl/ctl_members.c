/*
 * ctl_members.c
 *    The list of members for which clav_ctl prepares a cluster.
 *
 *  member := NAME=HOST[:CLIENT_PORT[:PEER_PORT]]
 *
 * An IPv6 address stands in brackets.  Members without ports get 2379 and 2380;
 * further ones on the same host get 2389 and 2390, and so on.
 */
#include "server.h"

/* lib and utils */
#include "lib/file_utils.h"

/* this program */
#include "ctl.h"

#define FIRST_PORT 2379
#define PORT_STEP 10
#define SEPARATORS ", \n"
/*
 * Names become paths and settings, so they have no character that needs
 * quoting.
 */
#define NAME_CHARS "a-zA-Z0-9_.-"

static const char *add_member(CtlMembers *members, const char *text);
static bool parse_member(const char *text, CtlMember *member);
static bool take_port(const char **text, int *port);
static bool shares_a_port(const CtlMembers *members, const CtlMember *member);

bool
ctl_members_add(CtlMembers *members, const char *list)
{
	list += strspn(list, SEPARATORS);
	do
	{
		int len = (int) strcspn(list, SEPARATORS);
		char text[512];
		const char *problem;

		snprintf(text, sizeof(text), "%.*s", len, list);
		problem = add_member(members, text);
		if (problem != NULL)
		{
			fprintf(stderr, "clav_ctl: member \"%s\" %s\n", text, problem);
			return false;
		}
		list += len + strspn(list + len, SEPARATORS);
	} while (*list != '\0');
	return true;
}

bool
ctl_members_read(CtlMembers *members, const char *path)
{
	Buf text = {0};
	int rc = file_read(path, sizeof(*members), &text);
	bool is_valid;

	if (rc != 0)
		fprintf(stderr,
				"clav_ctl: could not read %s: %s; use the directory created "
				"by \"init --cluster\"\n",
				path, file_read_strerror(rc));
	buf_put_u8(&text, '\0');
	is_valid = rc == 0 && ctl_members_add(members, (const char *) text.data);
	buf_free(&text);
	return is_valid;
}

/* The others keep their order.  A list is never empty. */
bool
ctl_members_remove(CtlMembers *members, const char *name)
{
	int i = 0;

	while (i < members->n && strcmp(members->all[i].name, name) != 0)
		i++;
	if (i == members->n || members->n == 1)
	{
		fprintf(stderr, "clav_ctl: member \"%s\" is %s\n", name,
				i == members->n ? "not in the list" : "the only member");
		return false;
	}
	for (members->n--; i < members->n; i++)
		members->all[i] = members->all[i + 1];
	return true;
}

/* All loopback addresses count as one host. */
bool
ctl_members_share_host(const CtlMember *a, const CtlMember *b)
{
	return strcmp(a->host, b->host) == 0 || (a->is_loopback && b->is_loopback);
}

void
ctl_members_format(const CtlMembers *members, Buf *out)
{
	for (const CtlMember *m = members->all; m < members->all + members->n; m++)
		buf_printf(out, "%s=%s:%d:%d\n", m->name, m->url_host, m->client_port,
				   m->peer_port);
}

/* Returns what is wrong with the member, or NULL. */
static const char *
add_member(CtlMembers *members, const char *text)
{
	CtlMember member = {0};

	if (!parse_member(text, &member))
		return "is not NAME=HOST[:CLIENT_PORT[:PEER_PORT]]";
	if (members->n == CTL_MAX_MEMBERS)
		return "exceeds the maximum number of members";
	if (member.name[0] == '.' || strcmp(member.name, CTL_ADMIN_DIR) == 0)
		return "has a reserved name";
	for (int i = 0; i < members->n; i++)
	{
		if (strcmp(members->all[i].name, member.name) == 0)
			return "has the same name as another member";
	}
	for (int port = FIRST_PORT; member.client_port == 0; port += PORT_STEP)
	{
		member.client_port = port;
		member.peer_port = port + 1;
		if (shares_a_port(members, &member))
			member.client_port = 0;
	}
	if (member.client_port == member.peer_port ||
		shares_a_port(members, &member))
		return "uses a port that is already taken";
	members->all[members->n++] = member;
	return NULL;
}

static bool
parse_member(const char *text, CtlMember *m)
{
	int used = 0;
	bool is_ipv6 = strstr(text, "=[") != NULL;

	if (sscanf(text,
			   is_ipv6 ? "%63[" NAME_CHARS "]=[%199[0-9a-fA-F:.]]%n" :
						 "%63[" NAME_CHARS "]=%199[" NAME_CHARS "]%n",
			   m->name, m->host, &used) != 2 ||
		used == 0)
		return false;
	snprintf(m->url_host, sizeof(m->url_host), is_ipv6 ? "[%s]" : "%s",
			 m->host);
	m->is_loopback = strcmp(m->host, "localhost") == 0 ||
					 strcmp(m->host, "::1") == 0 ||
					 strncmp(m->host, "127.", 4) == 0;
	text += used;
	if (take_port(&text, &m->client_port) && !take_port(&text, &m->peer_port))
		m->peer_port = m->client_port + 1;
	return *text == '\0' && m->peer_port <= UINT16_MAX;
}

/* Read ":PORT".  Changes nothing if the text goes on in another way. */
static bool
take_port(const char **text, int *port)
{
	char *end = NULL;
	long number = **text == ':' ? strtol(*text + 1, &end, 10) : 0;

	if (number < 1 || number > UINT16_MAX)
		return false;
	*port = (int) number;
	*text = end;
	return true;
}

static bool
shares_a_port(const CtlMembers *members, const CtlMember *member)
{
	for (const CtlMember *m = members->all; m < members->all + members->n; m++)
	{
		if (ctl_members_share_host(m, member) &&
			(m->client_port == member->client_port ||
			 m->client_port == member->peer_port ||
			 m->peer_port == member->client_port ||
			 m->peer_port == member->peer_port))
			return true;
	}
	return false;
}
