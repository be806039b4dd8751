/*
 * init.c
 *    Fills a data directory: ids, first configuration, empty tables and log.
 *
 * If an initialisation is interrupted, it leaves claviger.init and no marker,
 * and the next one removes what was made and begins again.  So a directory is
 * either complete or counts as empty.  An interrupted restore leaves
 * claviger.restore, and such a directory does not count as empty: a server that
 * began anew there would show an empty store to clients that expect the
 * restored keys.
 *
 * The initial state of a cluster is the same on every member.  Index 1 is the
 * first configuration and is in the tables from the beginning; the log begins
 * at index 2.  initial_cluster.c computes the ids.  With initial_auth the
 * tables also have root, and authentication is on, so no request can come
 * before that.
 *
 * A member that joins gets the same empty log, and fetches a snapshot (join.c).
 * Its raft worker installs that snapshot like any later one
 * (snapshot_install.c).
 *
 * An import is an initialisation whose members and records come from etcd's
 * files (import.c).
 */
#include "server.h"

/* system */
#include <sys/stat.h>

/* lib and utils */
#include "lib/buf.h"
#include "lib/file_utils.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authstore/permbatch.h"
#include "backup/etcddir.h"
#include "common/dataformat.h"
#include "import.h"
#include "initial_cluster.h"
#include "join.h"
#include "raft/engine.h"
#include "raft/log.h"
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/bootstrap/encrypt.h"
#include "raftworker/bootstrap/snapshot_install.h"
#include "raftworker/worker.h"
#include "state/membership/change.h"
#include "state/membership/format.h"
#include "state/membership/member.h"
#include "storage/tables/persist.h"

#define FIRST_TERM 1

#define SINGLE_MESSAGE \
	"initial_cluster names other members, but data directory \"%s\" was created for a single server"
#define SINGLE_DETAIL \
	"Each member would form a separate cluster with its own data."
#define SINGLE_HINT \
	"Restore into an empty directory, with the --name, --initial-cluster and " \
	"--initial-advertise-peer-urls of this member.  For a single server, " \
	"remove the others from initial_cluster."

typedef struct InitialState
{
	int64_t kv_revision;
	int64_t compacted_revision;
	uint32_t format; /* the data format */

	/*
	 * Distinguishes this initial state from all others.  It enters the id of a
	 * cluster of several members, so that members with different data cannot
	 * join.
	 */
	Bytes origin;
	PersistFillFn fill; /* NULL: there are no records */
	void *arg;
} InitialState;

typedef struct NewCluster
{
	const InitialCluster *members;
	InitialState state;
	uint64_t id;
} NewCluster;

/* see bootstrap_set_permissions(); NULL: none */
static const PermBatch *initial_permissions;

static void initialise_from_settings(const char *data_dir, MemContext *mcx);
static void initialise_from_etcd(const char *data_dir, MemContext *mcx);
static NewCluster cluster_from_file(const InitialCluster *members,
									SnapFile *file, MemContext *mcx);
static void write_marker(const char *data_dir, uint32_t format);
static void write_file(const char *dir, const char *name, const char *text);
static void make_empty_dir(const char *data_dir, const char *name);
static void begin_data_dir(const char *data_dir, const char *progress_file);
static void end_data_dir(const char *data_dir, const char *progress_file,
						 uint32_t format);
static void make_initial_state(const char *data_dir, NewCluster *cluster);
static uint64_t cluster_id_of(const NewCluster *cluster);
static void fill_tables(void *arg, Tables *tables);
static void fill_auth(void *arg, Tables *tables);
static void put_member(const InitialMember *member, Tables *tables);
static void put_format(uint32_t format, Tables *tables);
static void make_log(const char *data_dir, uint64_t cluster_id);

void
bootstrap_initialise(const char *data_dir)
{
	MemContext *mcx = mcx_create(NULL, "first members");

	if (etcddir_exists(data_dir))
		initialise_from_etcd(data_dir, mcx);
	else
		initialise_from_settings(data_dir, mcx);
	mcx_destroy(mcx);
}

void
bootstrap_set_permissions(const PermBatch *initial)
{
	initial_permissions = initial;
}

void
bootstrap_restore(const char *data_dir, SnapFile *file)
{
	MemContext *mcx = mcx_create(NULL, "first members");
	NewCluster cluster =
		cluster_from_file(initial_cluster_read(mcx), file, mcx);

	begin_data_dir(data_dir, RESTORE_FILE);
	make_initial_state(data_dir, &cluster);
	end_data_dir(data_dir, RESTORE_FILE, cluster.state.format);
	mcx_destroy(mcx);
}

/*
 * clav_ctl init and clav_restore fill a directory without knowing the flags
 * that its server will get, or the settings that are added afterwards.
 *
 * A single member that etcd's tools have restored may start with a list of
 * several, because scripts rely on that: they add the others afterwards.
 */
void
bootstrap_check_first_start(const PersistMeta *meta)
{
	const StoreVersion *v = store_draft();

	if (meta->applied_index != BOOTSTRAP_FIRST_INDEX)
		return;
	if (guc_initial_auth && !v->auth_enabled)
		elog_fatal_hint(
			"The setting takes effect only when the directory is initialized.",
			"Start with an empty directory; or remove the setting, and run \"etcdctl auth enable\".",
			"initial_auth is set, but data directory \"%s\" was created with authentication off",
			guc_data_dir);
	if (guc_initial_permissions_file[0] != '\0' && v->roles.nitems == 0 &&
		v->users.nitems <= 1)
		elog_write(
			LOG_LEVEL_WARNING,
			"The setting takes effect only when an empty directory is initialized.",
			"Run \"clavsql apply\" with the file.",
			"initial_permissions_file is set, but the cluster is starting without roles");
	if (guc_force_new_cluster || member_count(v, meta->member_id).voters > 0 ||
		!bootstrap_names_other_members())
		return;
	if (!datadir_has(guc_data_dir, IMPORTED_FILE) ||
		!encrypt_admits_plaintext())
		elog_fatal_hint(SINGLE_DETAIL, SINGLE_HINT, SINGLE_MESSAGE,
						guc_data_dir);
	elog_write(LOG_LEVEL_WARNING, SINGLE_DETAIL, SINGLE_HINT, SINGLE_MESSAGE,
			   guc_data_dir);
}

uint32_t
bootstrap_raise_format(const char *data_dir, uint32_t format)
{
	uint32_t marked = (uint32_t) datadir_read_format(data_dir);

	if (marked >= format)
		return marked;
	write_marker(data_dir, format);
	return format;
}

/* ---- making ---- */

/* With the initial state of a new cluster, or by joining an existing one. */
static void
initialise_from_settings(const char *data_dir, MemContext *mcx)
{
	NewCluster cluster = {
		.members = initial_cluster_read(mcx),
		.state = {.kv_revision = 1, .format = dataformat_newest()},
	};
	bool is_new = strcmp(guc_initial_cluster_state, "new") == 0;
	Buf origin = {.mcx = mcx};

	/* a member with other settings or permissions gets another id, and stays
	 * out */
	if (guc_initial_auth)
		buf_printf(&origin, "initial_auth");
	if (initial_permissions != NULL)
		permbatch_encode(initial_permissions, &origin);
	cluster.state.origin = buf_bytes(&origin);
	if (origin.len > 0)
		cluster.state.fill = fill_auth;
	cluster.id = cluster_id_of(&cluster);
	datadir_warn_of_unknown(data_dir);
	if (bootstrap_is_auto())
		is_new = join_detect_new(cluster.members, cluster.id);
	else if (is_new)
		join_check_new(cluster.members, 0, mcx);
	begin_data_dir(data_dir, PROGRESS_FILE);
	if (is_new)
		make_initial_state(data_dir, &cluster);
	else
		make_log(data_dir, join_existing(data_dir, cluster.members, mcx));
	/* the raft worker raises the marker to the format of a fetched snapshot */
	end_data_dir(data_dir, PROGRESS_FILE,
				 is_new ? cluster.state.format : DATA_FORMAT_OLDEST);
}

static void
initialise_from_etcd(const char *data_dir, MemContext *mcx)
{
	Import import;
	NewCluster cluster;

	elog_info("importing the etcd data in \"%s\"", data_dir);
	import_open(data_dir, mcx, &import);
	cluster = cluster_from_file(&import.members, import.file, mcx);
	if (import.cluster_id != 0)
		cluster.id = import.cluster_id;
	/* members of the cluster that this one replaces may still be running */
	join_check_new(cluster.members, cluster.id, mcx);
	begin_data_dir(data_dir, PROGRESS_FILE);
	make_initial_state(data_dir, &cluster);
	write_file(data_dir, IMPORTED_FILE, "this data began as that of etcd\n");
	if ((errno = import_write_stamp(data_dir)) != 0)
		elog_fatal("could not record the import in \"%s\": %m", data_dir);
	end_data_dir(data_dir, PROGRESS_FILE, cluster.state.format);
	import_report(&import);
	snapfile_close(import.file);
}

/* FATAL if the settings ask for authentication, and the file has none. */
static NewCluster
cluster_from_file(const InitialCluster *members, SnapFile *file,
				  MemContext *mcx)
{
	const StoreVersion *v = &file->state;
	NewCluster cluster = {
		.members = members,
		.state = {v->kv_revision, v->compacted_revision, v->format,
				  .fill = snapfile_fill, .arg = file},
	};
	Buf origin = {.mcx = mcx};

	if (guc_initial_auth && !v->auth_enabled)
		elog_fatal_hint(
			NULL, "If this is intended, remove initial_auth from the settings.",
			"initial_auth is set, but authentication is off in the snapshot");
	if (v->live_bytes > (uint64_t) guc_effective_quota() / 4 * 3)
		elog_warning("the data takes about %" PRIu64 " MiB; the server needs "
					 "a larger --quota-backend-bytes than that",
					 v->live_bytes >> 20);
	if (members->n > 1)
		snapfile_digest(file, &origin);
	cluster.state.origin = buf_bytes(&origin);
	cluster.id = cluster_id_of(&cluster);
	return cluster;
}

/* Announce the work with progress_file; make subdirectories and keyring. */
static void
begin_data_dir(const char *data_dir, const char *progress_file)
{
	(void) INJECTION_POINT("init-begin");
	write_file(data_dir, progress_file, "this directory is being made\n");
	(void) INJECTION_POINT("init-announced");
	/* a snapshot that an interrupted join has left goes with the tables */
	snapshot_install_tables(data_dir);
	make_empty_dir(data_dir, "tables");
	make_empty_dir(data_dir, "log");
	encrypt_create_keyring(data_dir);
	(void) INJECTION_POINT("init-dirs-made");
}

/* Write the marker, with which the directory counts as initialised. */
static void
end_data_dir(const char *data_dir, const char *progress_file, uint32_t format)
{
	write_file(data_dir, NEW_MEMBER_FILE,
			   "this member has not served clients yet\n");
	(void) INJECTION_POINT("init-before-marker");
	write_marker(data_dir, format);
	(void) INJECTION_POINT("init-after-marker");
	if ((errno = datadir_remove(data_dir, progress_file)) != 0)
		elog_fatal("could not remove \"%s/%s\": %m", data_dir, progress_file);
}

static void
write_marker(const char *data_dir, uint32_t format)
{
	char text[128];

	snprintf(text, sizeof(text), "format %" PRIu32 "\nmade by claviger %s\n",
			 format, CLAVIGER_VERSION);
	/* renamed when it is whole, because half a marker would count as damage */
	write_file(data_dir, MARKER_NEW_FILE, text);
	(void) INJECTION_POINT("init-before-rename");
	if ((errno = datadir_rename(data_dir, MARKER_NEW_FILE, MARKER_FILE)) != 0)
		elog_fatal("could not create \"%s/%s\": %m", data_dir, MARKER_FILE);
}

static void
write_file(const char *dir, const char *name, const char *text)
{
	int rc = datadir_write(dir, name, text);

	if (rc != 0)
		elog_fatal_errno(rc, "could not write \"%s/%s\": %m", dir, name);
}

static void
make_empty_dir(const char *data_dir, const char *name)
{
	char path[PATH_MAX];

	datadir_path(path, data_dir, name);
	if (mkdir(path, 0700) == 0)
		return;
	if (errno != EEXIST)
		elog_fatal("could not create directory \"%s\": %m", path);
	/* an interrupted initialisation made it */
	if ((errno = datadir_clear(path, NULL)) != 0)
		elog_fatal("could not clear directory \"%s\": %m", path);
}

/* Tables, log and vote of a new cluster. */
static void
make_initial_state(const char *data_dir, NewCluster *cluster)
{
	const InitialCluster *first = cluster->members;
	EngineMember voters[ENGINE_MAX_MEMBERS] = {0};
	PersistMeta meta = {
		.cluster_id = cluster->id,
		.member_id = first->own->id,
		.applied_index = BOOTSTRAP_FIRST_INDEX,
		.applied_term = FIRST_TERM,
		.kv_revision = cluster->state.kv_revision,
		.compacted_revision = cluster->state.compacted_revision,
		.configuration_index = BOOTSTRAP_FIRST_INDEX,
	};
	char path[PATH_MAX];

	for (uint32_t i = 0; i < first->n; i++)
	{
		voters[i].id = first->members[i].id;
		voters[i].role = MEMBER_VOTER;
		snprintf(voters[i].address, sizeof(voters[i].address), "%" PRIx64,
				 voters[i].id);
	}
	buf_init(&meta.configuration, NULL);
	engine_configuration_encode(voters, first->n, &meta.configuration);

	datadir_path(path, data_dir, "tables");
	persist_initialise(path, &meta, fill_tables, cluster);
	buf_free(&meta.configuration);
	(void) INJECTION_POINT("init-tables-made");
	make_log(data_dir, meta.cluster_id);
}

/*
 * Members with different initial states must not form a cluster, so origin and
 * format enter the id.  A single member cannot disagree with others, and keeps
 * etcd's id.
 */
static uint64_t
cluster_id_of(const NewCluster *cluster)
{
	const InitialState *state = &cluster->state;
	Buf origin = {0};
	uint64_t id;

	if (cluster->members->n > 1)
	{
		buf_append(&origin, state->origin.data, state->origin.len);
		format_encode(state->format, &origin);
	}
	id = initial_cluster_cluster_id(cluster->members, buf_bytes(&origin));
	buf_free(&origin);
	return id;
}

/* A PersistFillFn: members and format, then the records of a snapshot. */
static void
fill_tables(void *arg, Tables *tables)
{
	const NewCluster *cluster = arg;

	for (uint32_t i = 0; i < cluster->members->n; i++)
		put_member(&cluster->members->members[i], tables);
	put_format(cluster->state.format, tables);
	if (cluster->state.fill != NULL)
		cluster->state.fill(cluster->state.arg, tables);
}

/*
 * A PersistFillFn: the first users and roles, and whether authentication is on.
 */
static void
fill_auth(void *arg, Tables *tables)
{
	static const uint8_t revision[8] = {[7] = AUTH_INITIAL_REVISION};
	const uint8_t is_on = guc_initial_auth;
	UserDef root = {.name = BYTES_LITERAL(AUTH_ROOT_USER),
					.roles =
						&(Membership) {.role = BYTES_LITERAL(AUTH_ROOT_ROLE)},
					.nroles = 1};
	const PermBatch first = initial_permissions != NULL ?
								*initial_permissions :
								(PermBatch) {.users = &root, .nusers = 1};
	Buf record = {0};

	for (uint32_t i = 0; i < first.nroles; i++, record.len = 0)
	{
		role_encode_def(&first.roles[i], &record);
		(void) tables_fill(tables, TABLE_ROLES, first.roles[i].name,
						   buf_bytes(&record));
	}
	for (uint32_t i = 0; i < first.nusers; i++, record.len = 0)
	{
		user_encode_def(&first.users[i], &record);
		(void) tables_fill(tables, TABLE_USERS, first.users[i].name,
						   buf_bytes(&record));
	}
	(void) tables_fill(tables, TABLE_AUTH, AUTH_KEY_REVISION,
					   bytes_make(revision, sizeof(revision)));
	(void) tables_fill(tables, TABLE_AUTH, AUTH_KEY_ENABLED,
					   bytes_make(&is_on, 1));
	buf_free(&record);
}

/* The member publishes its client URLs itself, when it has started. */
static void
put_member(const InitialMember *member, Tables *tables)
{
	MemberInfo info = {
		.id = member->id,
		.name = bytes_from_cstr(member->name),
		.peer_urls = bytes_from_cstr(member->peer_urls),
	};
	uint8_t key[MEMBER_KEY_BYTES];
	Buf record;

	member_key(member->id, key);
	buf_init(&record, NULL);
	member_encode(&info, &record);
	(void) tables_fill(tables, TABLE_MEMBER, bytes_make(key, sizeof(key)),
					   buf_bytes(&record));
	buf_free(&record);
}

static void
put_format(uint32_t format, Tables *tables)
{
	Buf record = {0};

	format_encode(format, &record);
	(void) tables_fill(tables, TABLE_META, FORMAT_KEY, buf_bytes(&record));
	buf_free(&record);
}

/* An empty log that begins behind the initial state, and the vote file. */
static void
make_log(const char *data_dir, uint64_t cluster_id)
{
	char path[PATH_MAX];
	char error[1024];
	LogOptions options = {
		.dir = path,
		.segment_bytes = (uint64_t) guc_raft_log_segment_bytes,
		.cluster_id = cluster_id,
	};
	int rc;

	datadir_path(path, data_dir, "log");
	if (!log_create(&options, BOOTSTRAP_FIRST_INDEX + 1, error, sizeof(error)))
		elog_fatal_errno(errno, "%s", error);
	(void) INJECTION_POINT("init-log-made");
	rc = vote_create(path, FIRST_TERM, 0);
	if (rc != 0)
		elog_fatal_errno(rc, "could not create the vote file in \"%s\": %m",
						 path);
}
