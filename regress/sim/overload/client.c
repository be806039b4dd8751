/*
 * client.c
 *    The simulated clients, each with the backend of its connection.
 *
 *  offline --> queued --> handshake --> checking --> idle <-------+
 *                                                     |           |
 *                                                  claiming --> running
 *
 * A backend asks for memory as session/heaplimit.c does.
 */
#include "server.h"

/* system */
#include <stdio.h>

/* this layer and below */
#include "sim.h"

#define HANDSHAKE_MS 50
/* an honest client gives up after so long without a login, or without memory */
#define DIAL_TIMEOUT_MS 30000
#define MEMORY_TIMEOUT_MS 14000
#define RECONNECT_MS 1000
#define READ_POLL_MS 50

typedef enum ClientState
{
	CLIENT_OFFLINE,
	CLIENT_QUEUED,
	CLIENT_HANDSHAKE,
	CLIENT_CHECKING,
	CLIENT_IDLE,
	CLIENT_CLAIMING,
	CLIENT_RUNNING
} ClientState;

typedef struct SimClient
{
	const ClientGroup *group;
	int address;
	int user;
	ClientState state;
	SimConn *conn;	  /* NULL while offline */
	int64_t next_ms;  /* it does nothing before this time */
	int64_t began_ms; /* when it first tried the present request; -1: none */
	int64_t asked_ms; /* when its backend began to claim memory */
	int step;		  /* of the claim */

	/* for the expectations of a scenario */
	int nserved;
	int nfailed;
	int64_t worst_latency_ms;
} SimClient;

static SimClient clients[MAX_CLIENTS];
static int nclients;
/* by address: when the authenticator last finished a hash for it */
static int64_t hashed_ms[MAX_KEYS];

static void hash_one_password(void);
static void act(SimClient *client);
static void log_in(SimClient *client);
static void claim(SimClient *client);
static void lie(SimClient *client);
static void finish_request(SimClient *client);
static void disconnect(SimClient *client, bool has_failed);
static void enter(SimClient *client, ClientState state, int64_t delay_ms);
static void check_expectations(const ClientGroup *group);

/* Create the clients of the workload. */
void
clients_begin(void)
{
	nclients = 0;
	for (int g = 0; g < MAX_GROUPS; g++)
	{
		const ClientGroup *group = &sim.workload->groups[g];

		for (int i = 0; i < group->nclients; i++, nclients++)
		{
			Assert(nclients < MAX_CLIENTS);
			clients[nclients] = (SimClient) {
				.group = group,
				.address =
					group->address + (group->address == EACH ? nclients : 0),
				.user = group->user + (group->user == EACH ? nclients : 0),
				.next_ms = group->start_ms + sim_random(4 * TICK_MS),
				.began_ms = -1,
			};
		}
	}
	sim.nkeys = EACH + nclients;
	memset(hashed_ms, 0, sizeof(hashed_ms));
}

/* Let each client take one step. */
void
clients_tick(void)
{
	if (sim.now_ms % sim.workload->hash_ms == 0)
		hash_one_password();
	for (int i = 0; i < nclients; i++)
	{
		SimClient *client = &clients[i];

		if (client->state < CLIENT_IDLE)
		{
			if (sim.now_ms >= client->next_ms)
				log_in(client);
		}
		else if (client->conn->is_refused && !client->group->is_root)
			disconnect(client, true);
		else
			act(client);
	}
}

/* Check what a scenario expects for its clients. */
void
clients_end(void)
{
	for (int g = 0; g < MAX_GROUPS; g++)
		check_expectations(&sim.workload->groups[g]);
}

/* The server has closed the connection, or the client has given up. */
void
client_on_close(SimClient *client)
{
	client->conn = NULL;
	client->nfailed++;
	enter(client, CLIENT_OFFLINE,
		  client->group->is_hostile ?
			  0 :
			  RECONNECT_MS + sim_random(RECONNECT_MS / 2));
}

/* The authenticator finishes one hash, for each address in turn. */
static void
hash_one_password(void)
{
	SimConn *next = NULL;

	for (int i = 0; i < sim.nconns; i++)
	{
		SimConn *conn = sim.conns[i];

		if (!conn->is_checking || conn->reason != LEDGER_OPEN ||
			conn->group->login != LOGIN_PASSWORD)
			continue;
		if (next == NULL ||
			hashed_ms[conn->address] < hashed_ms[next->address] ||
			(conn->address == next->address && conn->id < next->id))
			next = conn;
	}
	if (next == NULL)
		return;
	next->is_checking = false;
	hashed_ms[next->address] = sim.now_ms;
}

/* One step of a client that is connected. */
static void
act(SimClient *client)
{
	const ClientGroup *group = client->group;

	if (group->changes_user && sim_random(2000 / TICK_MS) == 0)
		postmaster_set_user(client->conn, (int) sim_random(4));
	else if (sim.now_ms < client->next_ms)
		return;
	else if (group->work == WORK_LYING)
		lie(client);
	else if (client->state == CLIENT_RUNNING)
		finish_request(client);
	else
		claim(client);
}

/* One step on the way to a connection that can send requests. */
static void
log_in(SimClient *client)
{
	const ClientGroup *group = client->group;
	SimConn *conn = client->conn;

	if (client->state == CLIENT_OFFLINE)
	{
		if (client->began_ms < 0)
			client->began_ms = sim.now_ms;
		if ((client->conn = postmaster_accept(group, client->address)) == NULL)
			return;
		client->conn->client = client;
		enter(client, CLIENT_QUEUED, 0);
	}
	else if (!group->is_hostile &&
			 sim.now_ms >= conn->added_ms + DIAL_TIMEOUT_MS)
		disconnect(client, true);
	else if (client->state == CLIENT_QUEUED && conn->has_backend)
		enter(client, CLIENT_HANDSHAKE,
			  group->login == LOGIN_STALLED ? FOREVER_MS : HANDSHAKE_MS);
	else if (client->state == CLIENT_HANDSHAKE)
	{
		conn->is_handshaking = false;
		conn->is_checking = group->login == LOGIN_PASSWORD || client->user != 0;
		enter(client, CLIENT_CHECKING, 0);
	}
	else if (client->state == CLIENT_CHECKING &&
			 (!conn->is_checking || group->login == LOGIN_TOKEN))
	{
		conn->is_checking = false;
		postmaster_set_user(conn, client->user);
		if (!group->only_logs_in)
			postmaster_set_used(conn);
		enter(client, CLIENT_IDLE, group->only_logs_in ? FOREVER_MS : 0);
	}
}

/* Begin a request, or continue to claim its memory. */
static void
claim(SimClient *client)
{
	const ClientGroup *group = client->group;
	const int nsteps = group->nsteps > 0 ? group->nsteps : 1;
	SimConn *conn = client->conn;

	if (client->state == CLIENT_IDLE)
	{
		if (client->began_ms < 0)
			client->began_ms = sim.now_ms;
		client->asked_ms = sim.now_ms;
		client->step = 0;
		client->state = CLIENT_CLAIMING;
	}
	if (conn->work_bytes >= group->bytes)
	{
		if (sim.now_ms - client->began_ms > client->worst_latency_ms)
			client->worst_latency_ms = sim.now_ms - client->began_ms;
		client->began_ms = -1;
		client->nserved++;
		enter(client, CLIENT_RUNNING, group->hold_ms);
	}
	else if (!group->is_hostile &&
			 sim.now_ms >= client->asked_ms + MEMORY_TIMEOUT_MS)
		disconnect(client, true);
	else if (conn->work_bytes >= conn->asked_bytes)
	{
		if (group->work == WORK_POLLING && client->step > 0)
			client->step = nsteps - 1;
		postmaster_ask(conn, conn->work_bytes,
					   group->bytes * ++client->step / nsteps);
		if (client->step < nsteps)
			client->next_ms = sim.now_ms + group->step_ms;
	}
	else if (group->work == WORK_POLLING && client->step == nsteps &&
			 !conn->is_promised)
	{
		postmaster_ask(conn, conn->work_bytes, conn->work_bytes);
		client->next_ms = sim.now_ms + READ_POLL_MS;
	}
}

/* A compromised backend sends any numbers that ledger_ask() accepts. */
static void
lie(SimClient *client)
{
	const int64_t work_bytes = client->conn->work_bytes;
	const int64_t sizes[] = {0,
							 1,
							 work_bytes,
							 work_bytes + 1,
							 work_bytes / 2,
							 work_bytes + client->group->bytes,
							 sim.limits.headroom_bytes,
							 sim_random(sim.limits.bytes),
							 (int64_t) 1 << 48};
	const int64_t kept_bytes = sizes[sim_random(lengthof(sizes))];

	postmaster_ask(client->conn, kept_bytes,
				   sizes[sim_random(lengthof(sizes))]);
	client->next_ms = sim.now_ms + sim_random(sim_random(2) == 0 ? 100 : 5000);
}

/* Give the memory back, or the whole connection. */
static void
finish_request(SimClient *client)
{
	if (client->group->reconnects)
		disconnect(client, false);
	else if (client->group->bytes > 0)
		postmaster_ask(client->conn, 0, 0);
	enter(client, client->conn == NULL ? CLIENT_OFFLINE : CLIENT_IDLE,
		  client->group->pause_ms);
}

/* The client closes its connection, and the backend exits at once. */
static void
disconnect(SimClient *client, bool has_failed)
{
	postmaster_remove(client->conn);
	client->conn = NULL;
	if (has_failed)
		client_on_close(client);
}

/* Change the client's state, in which it first acts after the delay. */
static void
enter(SimClient *client, ClientState state, int64_t delay_ms)
{
	client->state = state;
	client->next_ms = sim.now_ms + delay_ms;
}

/* Compare what the group's clients have seen with what is expected. */
static void
check_expectations(const ClientGroup *group)
{
	int64_t worst_ms = 0;
	int nfailed = 0;
	int nconnected = 0;
	char text[128];

	for (SimClient *client = clients; client < clients + nclients; client++)
	{
		if (client->group != group)
			continue;
		if (client->worst_latency_ms > worst_ms)
			worst_ms = client->worst_latency_ms;
		if (client->began_ms >= 0 && sim.now_ms - client->began_ms > worst_ms)
			worst_ms = sim.now_ms - client->began_ms;
		nfailed += client->nfailed > 0 || client->nserved == 0;
		nconnected += client->conn != NULL && client->conn->has_slot;
	}
	snprintf(text, sizeof(text),
			 "group %d: %d of %d clients failed, %d have a slot, and the worst "
			 "latency is %" PRId64 " ms",
			 (int) (group - sim.workload->groups), nfailed, group->nclients,
			 nconnected, worst_ms);
	if (sim.is_verbose && group->nclients > 0)
		printf("# %s\n", text);
	if (nconnected < group->min_connected ||
		(group->max_latency_ms > 0 &&
		 (nfailed > 0 || worst_ms > group->max_latency_ms)))
		sim_fail(CHECK_SCENARIO, NULL, text);
}
