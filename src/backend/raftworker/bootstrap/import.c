/*
 * import.c
 *    Decides about the files that an etcd has left in the data directory.
 *
 * A directory without our data is filled from them (init.c).  They are left
 * unchanged, so that the operator can return to etcd.  The members are those of
 * etcd's files, because etcd too ignores initial_cluster when it has data.
 *
 * claviger.etcd has a stamp of etcd's files from the moment at which our
 * data was made.  So a later start can tell:
 *
 *  our data   etcd's files           what has happened
 *  exists     have the stamp         nothing
 *  exists     other; etcd has run    two histories: warn
 *  exists     other; just restored   the operator wants that data: refuse
 *  unused     other                  the same
 *  missing    have the stamp         our writes were lost: refuse
 *  missing    other                  import
 */
#include "server.h"

/* lib and utils */
#include "lib/quote.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "backup/etcddir.h"
#include "import.h"
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/bootstrap/encrypt.h"
#include "raftworker/worker.h"
#include "state/membership/urls.h"

#define STAMP_FORMAT \
	"records %" SCNx32 "\nlog index %" SCNu64 "\ntime %" SCNd64 "\n"
#define CHOICE_HINT \
	"To keep Claviger's data, move the subdirectory \"member\" elsewhere.  To import etcd's instead, stop the server, and move " MARKER_FILE \
	", " STAMP_FILE ", tables, log and archive elsewhere, if they exist."

typedef enum StampMatch
{
	STAMP_DIFFERS,
	STAMP_HAS_OTHER_TIME,
	STAMP_IS_EQUAL
} StampMatch;

static void take_members(const char *data_dir, const EtcdCluster *cluster,
						 InitialCluster *first, MemContext *mcx);
static void add_member(const EtcdMember *member, InitialCluster *first,
					   MemContext *mcx);
static StampMatch match_stamp(const char *data_dir, EtcdStamp *now);

/*
 * Open etcd's data for import, and determine the first members.  It is FATAL if
 * the same data was imported before, or if encryption forbids plaintext.
 */
void
import_open(const char *data_dir, MemContext *mcx, Import *import)
{
	EtcdCluster cluster;
	EtcdStamp stamp;

	/* anybody could have put it in the place of encrypted data */
	if (!encrypt_admits_plaintext())
		elog_fatal_hint(
			NULL, "If you put it there, start once with encrypt_existing_data.",
			"the etcd data in \"%s\" is not encrypted", data_dir);
	if (!datadir_has(data_dir, PROGRESS_FILE) &&
		datadir_has(data_dir, STAMP_FILE) &&
		match_stamp(data_dir, &stamp) != STAMP_DIFFERS)
		elog_fatal_hint(
			"A second import would lose all changes made since the first.",
			"Restore a Claviger snapshot.  To import etcd's data again, remove the file " STAMP_FILE
			".",
			"the etcd data in \"%s\" was already imported, but Claviger's data is missing",
			data_dir);
	store_create_private();
	*import = (Import) {.file = etcddir_open(data_dir, guc_wal_dir, &cluster)};
	take_members(data_dir, &cluster, &import->members, mcx);
	/* for several members, the id has to depend on the data */
	if (cluster.nmembers == 1)
		import->cluster_id = cluster.cluster_id;
}

void
import_report(const Import *import)
{
	const SnapFile *file = import->file;
	const StoreVersion *state = &file->state;

	elog_write(
		LOG_LEVEL_INFO,
		"etcd's files are unchanged and will not receive later changes.",
		"Move the subdirectory \"member\" elsewhere once you no longer need it to return to etcd.",
		"imported revision %" PRId64 " as member %" PRIx64 " of %u: %" PRIu64
		" key versions, %" PRIu64 " leases, %" PRIu64 " users, %" PRIu64
		" roles; authentication is %s",
		state->kv_revision, import->members.own->id, import->members.n,
		file->nversions, state->leases.nitems, state->users.nitems,
		state->roles.nitems, state->auth_enabled ? "on" : "off");
	if (state->users.nitems > 0 &&
		strcmp(guc_password_encryption, "bcrypt") != 0)
		elog_write(
			LOG_LEVEL_INFO, NULL,
			"To keep the passwords usable for a return to etcd, set password_encryption to bcrypt.",
			"logins will replace etcd's password hashes with argon2id hashes");
}

/*
 * Run the checks of an import without importing.  They are skipped while etcd
 * runs.
 */
void
import_check(const char *data_dir)
{
	MemContext *mcx;
	Import import;

	if (etcddir_is_in_use(data_dir))
	{
		elog_info("etcd is running in \"%s\", so its data was not checked",
				  data_dir);
		return;
	}
	mcx = mcx_create(NULL, "import");
	import_open(data_dir, mcx, &import);
	snapfile_close(import.file);
	mcx_destroy(mcx);
}

/*
 * For a directory that already has our data: warn or exit if etcd's files have
 * changed since the import, according to the table above.
 */
void
import_check_etcd_files(const char *data_dir)
{
	EtcdStamp stamp;
	StampMatch match;

	if (!etcddir_exists(data_dir))
		return;
	/* nothing authenticates these files, so they are not even parsed */
	if (!encrypt_admits_plaintext())
	{
		elog_write(LOG_LEVEL_WARNING, "Claviger serves its own data.",
				   "Move the subdirectory \"member\" elsewhere.",
				   "etcd's files in \"%s\" are not encrypted, and are ignored",
				   data_dir);
		return;
	}
	match = match_stamp(data_dir, &stamp);
	if (match == STAMP_HAS_OTHER_TIME && stamp.is_unused)
		elog_write(LOG_LEVEL_WARNING, "Claviger serves its own data.",
				   CHOICE_HINT,
				   "etcd's files in \"%s\" were copied, or restored again from "
				   "the same snapshot",
				   data_dir);
	if (match != STAMP_DIFFERS)
		return;
	if (stamp.is_unused || datadir_has(data_dir, UNUSED_FILE))
		elog_fatal_hint(
			NULL, CHOICE_HINT,
			"\"%s\" contains both Claviger's data and other data that was restored for etcd or copied there",
			data_dir);
	elog_write(
		LOG_LEVEL_WARNING,
		"Claviger serves its own data, without the changes that clients "
		"have made in etcd since then.",
		CHOICE_HINT,
		"etcd has run in \"%s\" since Claviger's data was created, or its files there cannot be read",
		data_dir);
}

/*
 * Record the state of etcd's files for later starts.  Returns 0 or an errno
 * value.  Nothing is written if etcd's database is missing or unreadable.
 */
int
import_write_stamp(const char *data_dir)
{
	EtcdStamp stamp;
	char text[128];

	if (!etcddir_stamp(data_dir, guc_wal_dir, &stamp))
		return 0;
	snprintf(text, sizeof(text), STAMP_FORMAT, stamp.records_crc,
			 stamp.log_index, stamp.modified_sec);
	return datadir_write(data_dir, STAMP_FILE, text);
}

/*
 * Remove what an unfinished import has written.  The progress file is removed
 * last, so an interrupted cleanup can be repeated.
 */
void
import_abandon(const char *data_dir)
{
	static const char *const dirs[] = {"tables", "log"};
	char path[PATH_MAX];

	if (!datadir_has(data_dir, PROGRESS_FILE) ||
		datadir_has(data_dir, MARKER_FILE))
		return;
	for (size_t i = 0; i < lengthof(dirs); i++)
	{
		datadir_path(path, data_dir, dirs[i]);
		if (datadir_has(data_dir, dirs[i]) &&
			(datadir_clear(path, NULL) != 0 ||
			 datadir_remove(data_dir, dirs[i]) != 0))
			return;
	}
	(void) datadir_remove(data_dir, IMPORTED_FILE);
	if (!datadir_has(data_dir, STAMP_FILE) ||
		datadir_remove(data_dir, STAMP_FILE) == 0)
		(void) datadir_remove(data_dir, PROGRESS_FILE);
}

/*
 * Take the first members from etcd's cluster, or only this one with
 * force_new_cluster.  FATAL unless all members will begin with this data.
 */
static void
take_members(const char *data_dir, const EtcdCluster *cluster,
			 InitialCluster *first, MemContext *mcx)
{
	if (cluster->has_run && cluster->nmembers > 1 && !guc_force_new_cluster)
		elog_fatal_hint(
			"The other members may have later writes, and Claviger cannot share a cluster with etcd members.",
			"Start etcd again, stop the clients, and run \"etcdctl snapshot "
			"save\".  Then restore each member from that file into an empty "
			"directory, and start Claviger there.",
			"\"%s\" contains the data of one of %u members of an etcd cluster",
			data_dir, cluster->nmembers);
	for (uint32_t i = 0; i < cluster->nmembers; i++)
	{
		const EtcdMember *member = &cluster->members[i];

		if (member->id == cluster->member_id || !guc_force_new_cluster)
			add_member(member, first, mcx);
	}
	initial_cluster_sort(first);
	for (uint32_t i = 0; i < first->n; i++)
	{
		if (first->members[i].id == cluster->member_id)
			first->own = &first->members[i];
	}
	if (first->own == NULL)
		elog_fatal_hint(NULL,
						"Use the directory of a member, or a snapshot of one.",
						"etcd's member %" PRIx64 " in \"%s\" does not belong "
						"to its cluster",
						cluster->member_id, data_dir);
}

/*
 * Add one of etcd's members.  FATAL for invalid URLs, a duplicate id or too
 * many members.
 */
static void
add_member(const EtcdMember *member, InitialCluster *first, MemContext *mcx)
{
	Buf urls = {.mcx = mcx};
	bool is_valid = first->n < ENGINE_MAX_MEMBERS &&
					urls_normalize(bytes_from_cstr(member->peer_urls), &urls);

	for (uint32_t i = 0; i < first->n; i++)
		is_valid = is_valid && first->members[i].id != member->id;
	if (!is_valid)
		elog_fatal_hint(
			"Its id or a URL is not valid here, or "
			"there are too many members.",
			"clav_restore can restore the data without the member list.",
			"etcd's member %" PRIx64 " at %s cannot be imported", member->id,
			quote_text(mcx, bytes_from_cstr(member->peer_urls)));
	first->members[first->n++] = (InitialMember) {
		.id = member->id,
		.name = member->name,
		.peer_urls = mcx_strndup(mcx, urls.data, urls.len),
	};
}

/*
 * Compare etcd's files with claviger.etcd.  The log may be unknown on either
 * side, because wal_dir is not given to every program and at every start.
 */
static StampMatch
match_stamp(const char *data_dir, EtcdStamp *now)
{
	EtcdStamp then;
	char text[128];

	if (!etcddir_stamp(data_dir, guc_wal_dir, now) ||
		datadir_read(data_dir, STAMP_FILE, text, sizeof(text)) != 0 ||
		sscanf(text, STAMP_FORMAT, &then.records_crc, &then.log_index,
			   &then.modified_sec) != 3 ||
		now->records_crc != then.records_crc ||
		(now->log_index != 0 && then.log_index != 0 &&
		 now->log_index != then.log_index))
		return STAMP_DIFFERS;
	return now->modified_sec == then.modified_sec ? STAMP_IS_EQUAL :
													STAMP_HAS_OTHER_TIME;
}
