#!/bin/bash
# clav_backup: saves a snapshot in a directory, verifies it, and removes old ones.
#
# A snapshot gets its final name only when it is verified and synced, and old ones
# are removed only after that.  So a failure or a kill at any moment costs no
# regular snapshot.  etcdctl makes the connection: operators know its variables,
# which keep passwords out of the command line.
#
# Any writer can fill the volume through the archive.  That may cost the archive its
# past, but neither a regular snapshot nor the next backup.  An archive file or an extra
# snapshot is dropped for lack of space only if both of these conditions hold:
#
# - A running server continues its timeline (is_current()).  Any other timeline may be
#   the only record of data that a server has lost.
# - Dropping helps.  Either it makes a snapshot of a measured size fit (make_room()), or
#   the archive has nearly filled its volume (is_short()).  In the latter case,
#   --if-short may replace the archive by an extra snapshot, outside of --keep.
#
# Dropping needs neither free space nor saved state.  The files of a timeline go strictly
# in order, so that a recovery finds either all that follows its snapshot, or a gap.
#
# DIR/.uploaded contains an empty file for each snapshot and archive file that the
# upload command has accepted.  Each run uploads the files that have none.
set -euo pipefail
shopt -s nullglob
export LC_ALL=C ETCDCTL_API=3
# etcdctl's own 2 s include the login, which takes longer on a busy server.
export ETCDCTL_DIAL_TIMEOUT=${ETCDCTL_DIAL_TIMEOUT:-30s}
# A backup must not depend on the server's settings and master key.
unset CLAVIGER_CONFIG_FILE
umask 077

bindir=$(dirname "$(realpath "$0")")
# The tarball has its own etcdctl.
PATH+=:$bindir
SNAPSHOT_NAME='/[0-9]{8}T[0-9]{6}Z-r([0-9]+)(\.extra)?\.snap$'
ARCHIVE_NAME='^[0-9a-f]{16}-[0-9]{14,}-[0-9]{14,}-[0-9a-f]{8}\.archive$'
# Each attempt asks for twice the spare room of the one before.
MAX_ATTEMPTS=30
MAX_REPEATS=3
LOCK_WAIT_SEC=3600
keep=7
reserve_mib=512
archive=
upload_command=
upload_wait_sec=300
if_short=
metrics_file=
# What list_archive() and read_snapshot() have learned.
declare -A files_of=() member_of=() is_ahead=() newest_timeline=() newest_ns=() positions=()

print_help() {
	cat <<END
clav_backup saves a verified snapshot of a running server and removes old ones.

Usage: clav_backup [OPTION ...] DIR

Options:
  -k, --keep N         number of snapshots to keep in DIR (default 7)
  -r, --reserve MIB    fail rather than leave less than this much free disk
                       space (default 512)
  -a, --archive DIR    also remove the files in this archive that precede the
                       oldest snapshot
  -u, --upload-command COMMAND
                       run this shell command for each snapshot and archive
                       file that has not been uploaded, with its path in "\$1"
      --upload-wait SECONDS
                       when space is short, spend at most this long uploading
                       archive files before removing them (default 300)
      --if-short       do nothing unless the archive has nearly filled its
                       volume; then remove its oldest part, and replace the
                       rest with an extra snapshot if necessary
      --metrics-file FILE
                       write the time of the last successful backup to FILE,
                       for node_exporter's textfile collector
  -h, --help           show this help
  -V, --version        show the version

The oldest archive files are removed if that makes room for the snapshot.
For this purpose and for --if-short, the archive defaults to DIR/archive.

Specify the server and the user as for etcdctl, with ETCDCTL_ENDPOINTS,
ETCDCTL_USER, ETCDCTL_PASSWORD, ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY.
If there are several endpoints, the snapshot is taken from the most up-to-date
one that responds.  The user must have the role clav_snapshot.
ETCDCTL_DIAL_TIMEOUT defaults to 30s.

Exit status: 0 success, 1 failure, 2 usage error.
END
}

fail() {
	echo "clav_backup: $1" >&2
	exit "${2:-1}"
}

read_options() {
	local words
	words=$(getopt -n clav_backup -o k:r:a:u:hV -l keep:,reserve:,archive:,upload-command:,upload-wait:,if-short,metrics-file:,help,version -- "$@") || exit 2
	eval set -- "$words"
	while [ "$1" != -- ]; do
		case $1 in
			-k | --keep) keep=$2 ;;
			-r | --reserve) reserve_mib=$2 ;;
			-a | --archive) archive=$2 ;;
			-u | --upload-command) upload_command=$2 ;;
			--upload-wait) upload_wait_sec=$2 ;;
			--if-short) if_short=yes; shift; continue ;;
			--metrics-file) metrics_file=$2 ;;
			-h | --help) print_help; exit ;;
			-V | --version) echo "clav_backup @VERSION@"; exit ;;
		esac
		shift 2
	done
	[[ $keep =~ ^[1-9][0-9]{0,8}$ ]] || fail "--keep must be a number, 1 or more" 2
	[[ $reserve_mib =~ ^(0|[1-9][0-9]{0,11})$ ]] || fail "--reserve must be a number of MiB" 2
	[[ $upload_wait_sec =~ ^(0|[1-9][0-9]{0,8})$ ]] || fail "--upload-wait must be a number of seconds" 2
	[[ $# -eq 2 && -n $2 ]] || fail "specify one directory; see --help" 2
	dir=$(realpath -m -- "$2")
	if ((EUID == 0)); then
		require_root_owns "$(realpath -ms -- "$2")"
		require_root_owns "$dir"
		if [[ -n $upload_command && -n $archive ]]; then
			require_root_owns "$(realpath -ms -- "$archive")"
			require_root_owns "$(realpath -m -- "$archive")"
		fi
	fi
	[ -z "$archive" ] || archive=$(realpath -ms -- "$archive")
	# The units let the server archive here, even if nobody has told this program.
	archive_dir=${archive:-$dir/archive}
	reserve_kib=$((reserve_mib * 1024))
}

# Fail if a part of the absolute path $1 belongs to another user.  That user could
# put a symbolic link there, and have any file of the system overwritten or uploaded.
require_root_owns() {
	local path=$1
	while [ -n "$path" ]; do
		if [[ -e $path || -L $path ]] && [ "$(stat -c %u "$path")" != 0 ]; then
			fail "$path belongs to another user; run clav_backup as that user, not as root"
		fi
		path=${path%/*}
	done
}

# Print the error in etcdctl's output $1.  Another thread of etcdctl may log after it.
error_in() {
	if [[ $'\n'$1 =~ $'\n'(Error:[^$'\n']*) ]]; then
		echo "${BASH_REMATCH[1]}"
	else
		echo "${1##*$'\n'}"
	fi
}

# Print the value of the field $1 in the status $2.
field() {
	[[ $2 =~ \"$1\"\ :\ ([0-9]+) ]] && echo "${BASH_REMATCH[1]}"
}

# Set "live" to the endpoints that respond, the most up-to-date one first: a member that
# is cut off would give a snapshot of its old state.  This also keeps dead servers from
# "snapshot save", which would wait for them forever.  Set "cluster" and the keys of
# "members" to their IDs, in decimal, and "server_revision" and "server_index" to the
# highest revision and applied index.
find_servers() {
	local endpoints endpoint status index n found=()
	declare -gA members=()
	live=() cluster='' server_revision=0 server_index=0
	IFS=', ' read -r -a endpoints <<<"${ETCDCTL_ENDPOINTS:-127.0.0.1:2379}"
	for endpoint in "${endpoints[@]}"; do
		if ! status=$(ETCDCTL_ENDPOINTS=$endpoint ETCDCTL_COMMAND_TIMEOUT=${ETCDCTL_COMMAND_TIMEOUT:-30s} \
			ETCDCTL_WRITE_OUT=fields etcdctl endpoint status 2>&1) || ! index=$(field RaftAppliedIndex "$status"); then
			echo "clav_backup: could not query the server $endpoint: ${status##*$'\n'}" >&2
			continue
		fi
		if [ "${cluster:=$(field ClusterID "$status")}" != "$(field ClusterID "$status")" ]; then
			echo "clav_backup: $endpoint and ${found[0]#* } belong to different clusters" >&2
			return
		fi
		[ "$(field Leader "$status")" != 0 ] ||
			echo "clav_backup: $endpoint has no leader, so its state may be stale" >&2
		found+=("$index $endpoint")
		members[$(field MemberID "$status")]=yes
		n=$(field Revision "$status") && server_revision=$(max "$server_revision" "$n")
		server_index=$(max "$server_index" "$index")
	done
	((${#found[@]} == 0)) || mapfile -t live < <(printf '%s\n' "${found[@]}" | sort -s -k1,1nr | cut -d ' ' -f 2)
}

# Print the greater of the numbers $1 and $2.
max() {
	echo $(($1 > $2 ? $1 : $2))
}

# Print the column $1 of "df" for the directory $2, in KiB.
volume_kib() {
	echo $(($(df -k --output="$1" "$2" | tail -n 1)))
}

# Print the KiB that are free beyond the reserve in DIR; may be negative.
room() {
	echo $(($(volume_kib avail "$dir") - reserve_kib))
}

# Print the size of the newest snapshot in KiB, or 0.
newest_snapshot_kib() {
	local file newest=/dev/null
	for file in "$dir"/*.snap; do
		[[ ! $file =~ $SNAPSHOT_NAME ]] || newest=$file
	done
	echo $(($(stat -c %s "$newest") / 1024))
}

# Do the archive and the snapshots compete for the same space?
shares_volume() {
	[[ -d $archive_dir && $(stat -L -c %d "$archive_dir") = "$(stat -c %d "$dir")" ]]
}

# Print "TIMELINE INDEX MEMBER" for the snapshot $1.  The timeline is "none" if its server
# did not archive.  Returns 1 if the snapshot is damaged.
position_of() {
	local summary timeline=none
	summary=$("$bindir/clav_dump" --summary --allow-unauthenticated "$1") || return 1
	[[ ! $summary =~ \"timeline\":\"([0-9a-f]+) ]] || timeline=${BASH_REMATCH[1]}
	[[ $summary =~ \"member_id\":\"([0-9a-f]+).*\"applied_index\":([0-9]+) ]] &&
		printf '%s %s %u\n' "$timeline" "${BASH_REMATCH[2]}" "0x${BASH_REMATCH[1]}"
}

# Does the snapshot $1 have a data format that this release no longer reads?
is_too_old() {
	[[ $(position_of "$1" 2>&1) = *"is older than this release supports"* ]]
}

# Record that the file $1 belongs to the timeline $2, reaches the index $3, comes from the
# member $4, and contains the revision $5.  The file must be older than the servers' status.
note_timeline() {
	local ns
	ns=$(stat -c %.9Y "$1") || return 0
	ns=${ns/./} member_of[$2]=$4
	((10#$3 <= server_index && 10#$5 <= server_revision)) || is_ahead[$2]=yes
	((10#$ns < 10#${newest_ns[$4]-0})) || newest_ns[$4]=$ns newest_timeline[$4]=$2
}

# Does a responding member continue the timeline $1?  The status does not tell, and a member
# keeps its ID when it is wiped or restored.  But it then begins a new timeline, at a low
# index.  So the timeline must contain the member's newest file, and nothing beyond its state.
is_current() {
	local member=${member_of[${1:-unknown}]-0}
	[[ -n ${members[$member]-} && ${newest_timeline[$member]} = "$1" && -z ${is_ahead[$1]-} ]]
}

# Record the timeline of the snapshot $1, and its entry in "positions", unless the snapshot
# is damaged.  This reads the whole file, but only once.
read_snapshot() {
	local position revision
	[[ -z ${positions[$1]-} && $1 =~ $SNAPSHOT_NAME ]] || return 0
	revision=${BASH_REMATCH[1]}
	position=$(position_of "$1") || return 0
	positions[$1]=$position
	# shellcheck disable=SC2086
	note_timeline "$1" $position "$revision"
}

# Has read_snapshot() found the snapshot $1 to be of a current timeline?
is_current_snapshot() {
	local position=${positions[$1]-}
	is_current "${position%% *}"
}

# Set "files_of" to the complete files of each timeline, in order, as "KIB/NAME" words, and
# record the timelines.  Exits if no server responds.  archive/format.c describes the
# header of a file, which is never encrypted.
list_archive() {
	local kib name timeline index cluster_id member
	files_of=()
	while read -r kib name; do
		[[ $name =~ $ARCHIVE_NAME && -f $archive_dir/$name && ! -L $archive_dir/$name ]] || continue
		files_of[${name::16}]+=" $kib/$name"
	done < <(unset LS_BLOCK_SIZE BLOCK_SIZE; [ ! -d "$archive_dir" ] || ls -1skNq "$archive_dir/")
	find_servers
	((${#live[@]} > 0)) || fail "the archive was not trimmed"
	for timeline in "${!files_of[@]}"; do
		name=${files_of[$timeline]##*/} index=${name%-*}
		read -r cluster_id member < <(od -A n -t u8 --endian=little -j 28 -N 16 "$archive_dir/$name") || continue
		[ "$cluster_id" != "$cluster" ] || note_timeline "$archive_dir/$name" "$timeline" "${index##*-}" "$member" 0
	done
}

# Set "droppable" to the files of the current timelines, as "KIB/NAME", and "archive_kib"
# to their size.
find_droppable() {
	local timeline item
	droppable=() archive_kib=0
	for timeline in "${!files_of[@]}"; do
		is_current "$timeline" || continue
		for item in ${files_of[$timeline]}; do
			droppable+=("$item") archive_kib=$((archive_kib + ${item%/*}))
		done
	done
}

# Tell the operator which timelines take up space that this program will not free.
report_spared() {
	local timeline item kib
	for timeline in "${!files_of[@]}"; do
		! is_current "$timeline" || continue
		kib=0
		for item in ${files_of[$timeline]}; do
			kib=$((kib + ${item%/*}))
		done
		echo "clav_backup: keeping timeline $timeline ($kib KiB), which no responding server continues;" \
			"move or remove $archive_dir/$timeline-* if you no longer need it" >&2
	done
}

# Upload the file $1, which is about to be dropped, if it is meant to be uploaded.  Returns
# 1 after any such upload has failed, or once they have used up --upload-wait.
upload_before_drop() {
	local began=$SECONDS
	[[ -n $upload_command && (-n $archive || $1 = *.snap) && ! -e $uploaded/${1##*/} ]] || return 0
	if ((upload_wait_sec > 0)) && upload "$1" timeout -k 5 "$upload_wait_sec"; then
		upload_wait_sec=$((upload_wait_sec - (SECONDS - began)))
		return 0
	fi
	((upload_wait_sec <= 0)) || echo "clav_backup: the upload command failed or took too long for $1" >&2
	upload_wait_sec=0
	return 1
}

# Remove the file $1 to free space.
drop() {
	upload_before_drop "$1" || echo "clav_backup: $1 is dropped without being uploaded" >&2
	rm -f "$1" || fail "could not free space"
	echo "dropped '$1' for lack of space"
}

# Increase the room in DIR from $3 KiB to $1 KiB, and by up to $2 KiB more at the expense of
# the archive alone.  Returns 1, and drops nothing, if $1 KiB cannot be reached.
make_room() {
	local room_kib=$3 item file extras=() extras_kib=0
	list_archive
	shares_volume || files_of=()
	for file in "$dir"/*.snap; do
		read_snapshot "$file"
	done
	find_droppable
	for file in "$dir"/*.extra.snap; do
		((room_kib + archive_kib + extras_kib < $1)) && is_current_snapshot "$file" || continue
		extras+=("$file") extras_kib=$((extras_kib + $(stat -c %s "$file") / 1024))
	done
	((room_kib + archive_kib + extras_kib >= $1)) || return 1
	for file in "${extras[@]}"; do
		drop "$file"
	done
	for item in "${droppable[@]}"; do
		((room_kib + extras_kib < $1 + $2)) || break
		drop "$archive_dir/${item#*/}"
		room_kib=$((room_kib + ${item%/*}))
	done
}

# Print the size in KiB of a snapshot of the endpoint $1, or etcdctl's message and return 1.
# The status gives no reliable size, so etcdctl writes into a pipe.  It always fails to sync
# the pipe, but only a complete snapshot ends with a SHA-256 after a multiple of 512 bytes.
measure() {
	local temporary bytes
	temporary=$(mktemp -d 2>/dev/null || mktemp -d -p /dev/shm) || return 1
	ln -s /dev/fd/3 "$temporary/pipe.part" &&
		{ bytes=$(ETCDCTL_ENDPOINTS=$1 etcdctl snapshot save "$temporary/pipe" 3>&1 >&4 2>&4 </dev/null | wc -c); } 4>&1
	rm -r "$temporary"
	((${bytes-0} % 512 == 32)) && echo $((bytes / 1024 + 1))
}

# Write a snapshot of at most $2 KiB to the file $1.  If it does not fit, set "no_space" to
# etcdctl's message, make sure that "needed_kib" is its size, and return 1.  Exits if no
# server provides a snapshot.
#
# A nearly full server terminates a download that holds up a compaction.  The next one
# begins after that compaction, so it is worth asking such a server again.
try_fetch() {
	local endpoints=("${live[@]}") endpoint output i
	for ((i = 0; i < ${#endpoints[@]} && i < ${#live[@]} + MAX_REPEATS; i++)); do
		endpoint=${endpoints[i]}
		output=$(ulimit -f "$2" && ETCDCTL_ENDPOINTS=$endpoint etcdctl snapshot save "$1" 2>&1 </dev/null) && return
		output=$(error_in "$output")
		if [[ ${output,,} =~ file\ too\ large|no\ space\ left|disk\ quota\ exceeded ]]; then
			no_space="could not save a snapshot of $endpoint (with space for $2 KiB): $output"
			rm -f "$1.part"
			((needed_kib <= $2)) || return 1
			output=$(measure "$endpoint" 2>&1) && needed_kib=${output##*$'\n'} && return 1
		fi
		echo "clav_backup: could not save a snapshot of $endpoint (with space for $2 KiB): $(error_in "$output")" >&2
		[[ ! $output =~ memory\ that\ the\ server\ needs|held\ up\ a\ compaction ]] || endpoints+=("$endpoint")
	done
	fail "no server provided a snapshot"
}

# Write a snapshot to the file $1.  The server may use the same disk, and stops when that
# is full; so the size of the file is limited.  Meanwhile the store grows and the server
# keeps archiving, so each attempt asks for more spare room.
fetch() {
	local attempt room_kib no_space needed_kib=0
	for ((attempt = 0; attempt < MAX_ATTEMPTS; attempt++)); do
		try_fetch "$1" "$(max 1 "$(room)")" && return
		room_kib=$(room)
		# "df" does not show a disk quota, so count on nothing but the dropped files then.
		[[ $no_space = *"too large"* ]] || ((room_kib < needed_kib)) || room_kib=0
		make_room "$needed_kib" $(((needed_kib / 8 + 64) << attempt)) "$room_kib" || break
	done
	echo "clav_backup: $no_space" >&2
	report_spared
	fail "no space in $dir for $needed_kib KiB beyond the reserve of $reserve_kib KiB (see --reserve)"
}

# Verify the snapshot $1, and print its revision.  It need not be encrypted, even
# if the environment names a key: the server may have encrypt_snapshots off.
verify() {
	local summary
	summary=$("$bindir/clav_dump" --summary --allow-unauthenticated "$1") &&
		[[ $summary =~ \"revision\":([0-9]+) ]] &&
		echo "${BASH_REMATCH[1]}"
}

# Remove the oldest snapshots.  The new one, $1 with the revision $2, stays even if
# the clock went back.  Later revisions stay too: a server that has lost its data
# must not replace the good snapshots with empty ones.  A failed upload does not
# preserve a snapshot, because a full disk would then prevent all new ones.
#
# An extra snapshot does not count, so that a flood cannot push out the days before it.
# It expires when it is older than all regular snapshots that are kept.
prune() {
	local file snapshots=("$dir"/*.snap) i nkept=1
	for ((i = ${#snapshots[@]} - 1; i >= 0; i--)); do
		file=${snapshots[i]}
		[[ $file != "$1" && $file =~ $SNAPSHOT_NAME ]] || continue
		if ((10#${BASH_REMATCH[1]} > $2)); then
			echo "clav_backup: keeping $file: its revision is later than the server's" >&2
			continue
		elif ((nkept < keep)); then
			[[ $file = *.extra.snap ]] || nkept=$((nkept + 1))
			continue
		fi
		[[ -z $upload_command || $file = *.extra.snap || -e $uploaded/${file##*/} ]] ||
			echo "clav_backup: $file has expired without being uploaded" >&2
		rm -v "$file"
	done
}

# Add a verified snapshot with the ending $1 to the directory, and set "snapshot" to its
# path and "revision" to its revision.
save() {
	fetch "$partial"
	sync "$partial"
	revision=$(verify "$partial") || fail "the new snapshot is damaged"
	snapshot=$dir/$(date -u +%Y%m%dT%H%M%SZ)-r$revision$1
	rm -f "$uploaded/${snapshot##*/}"
	mv -T "$partial" "$snapshot"
	sync "$dir"
	echo "saved '$snapshot'"
}

# Has the archive, which takes archive_kib, nearly filled its volume?  The next snapshot,
# of snapshot_kib, must leave less than margin_kib of free_kib.  A volume that is short for
# another reason must not cost the archive every minute, so the archive must also be larger
# than the margin, and than a snapshot that would replace it.
is_short() {
	((free_kib - snapshot_kib < margin_kib && archive_kib > margin_kib && archive_kib > snapshot_kib))
}

# Drop the files in "droppable" that precede the snapshot $1; an index means the same for all
# members.  Files that await their upload go only while space is short.
drop_before() {
	local i file last index
	is_current_snapshot "$1" || return 0
	read -r _ index _ <<<"${positions[$1]}"
	for i in "${!droppable[@]}"; do
		file=$archive_dir/${droppable[i]#*/} last=${file%-*}
		((10#${last##*-} < index)) || continue
		upload_before_drop "$file" || is_short || return 0
		drop "$file"
		free_kib=$((free_kib + ${droppable[i]%/*})) archive_kib=$((archive_kib - ${droppable[i]%/*}))
		unset "droppable[i]"
	done
}

# The work of --if-short.  Drop the archive from one snapshot to the next, because the rest
# of such an interval is of no use to a recovery.  The last one needs an extra snapshot.
#
# This runs every minute, so archive_kib begins as a cheap upper bound, and each more
# expensive step is taken only while is_short() still holds.
trim_archive() {
	local snapshots=("$dir"/*.snap) snapshot_kib=0 free_kib margin_kib file i
	free_kib=$(volume_kib avail "$archive_dir") archive_kib=$(volume_kib size "$archive_dir")
	margin_kib=$((archive_kib / 10 < 2 * reserve_kib ? archive_kib / 10 : 2 * reserve_kib))
	# The extra snapshot must fit into the margin, so that it is saved before the archive goes.
	! shares_volume || snapshot_kib=$(newest_snapshot_kib) reserve_kib=$((margin_kib / 2))
	is_short || return 0
	archive_kib=$(du -sk "$archive_dir/" 2>/dev/null | cut -f 1) || true
	is_short || return 0
	list_archive
	find_droppable
	for ((i = ${#snapshots[@]} - 1; i >= 0; i--)); do
		is_short || break
		read_snapshot "${snapshots[i]}"
		find_droppable
	done
	if ! is_short; then
		echo "clav_backup: $archive_dir is short of space because of files that this job does not remove" >&2
		report_spared
		return
	fi
	for file in "${snapshots[@]}"; do
		drop_before "$file"
		is_short || return 0
	done
	save .extra.snap
	list_archive
	read_snapshot "$snapshot"
	for file in "$dir"/*.extra.snap; do
		[ "$file" = "$snapshot" ] || ! is_current_snapshot "$file" || rm -v "$file"
	done
	find_droppable
	free_kib=$(volume_kib avail "$archive_dir")
	drop_before "$snapshot"
}

# Run the upload command for the file $1, unless it has already succeeded, and return its
# status.  Any further arguments are a program that runs the command.  The command
# inherits neither the lock nor the variables for the server, so that it does not log
# them by accident.  It runs as this user, so it could still read them.
upload() {
	local record=$uploaded/${1##*/} status=0
	[[ ! -e $record && -e $1 ]] || return 0
	(
		unset "${!ETCDCTL_@}" "${!CLAVIGER_@}"
		exec "${@:2}" "$BASH" -e -o pipefail -c "$upload_command" upload-command "$1" </dev/null {lock}<&-
	) || status=$?
	if ((status != 0)); then
		# Another run may have dropped the file.
		[ -e "$1" ] || return 0
		return "$status"
	fi
	echo "uploaded '$1'"
	# On a full volume the record is lost, which only repeats the upload.
	{ mkdir -p "$uploaded" && : >"$record"; } || true
}

# Upload the file $1, or exit.
must_upload() {
	upload "$1" || fail "the upload command failed with status $? for $1; the next run will try again"
}

# Upload the snapshots, newest first, and then the archive, oldest first.  The
# first failure ends the program, so the archive is cleaned only after its upload.
upload_all() {
	local file snapshots=("$dir"/*.snap) i
	for file in "$uploaded"/*; do
		[[ -e $dir/${file##*/} || -n $archive && -e $archive/${file##*/} ]] || rm -f "$file"
	done
	for ((i = ${#snapshots[@]} - 1; i >= 0; i--)); do
		[[ ! ${snapshots[i]} =~ $SNAPSHOT_NAME ]] || must_upload "${snapshots[i]}"
	done
	[ -n "$archive" ] || return 0
	[[ -d $archive && -r $archive ]] || fail "could not read the archive $archive"
	for file in "$archive"/*.archive; do
		must_upload "$file"
	done
}

# Remove the files of the archive that no snapshot in the directory needs.  The
# index tells which snapshot of a timeline is the oldest, because names may not.  A
# snapshot of a format that is too old needs nothing from the timelines of this release.
clean_archive() {
	local file position lines=()
	for file in "$dir"/*.snap; do
		if ! position=$(position_of "$file"); then
			is_too_old "$file" || fail "the archive was not cleaned"
			echo "clav_backup: the timeline of $file is not cleaned" >&2
			continue
		fi
		[[ $position = none* ]] || lines+=("$position $file")
	done
	((${#lines[@]} > 0)) || fail "--archive was specified, but the server is not archiving"
	printf '%s\n' "${lines[@]}" | sort -k1,1 -k2,2n | uniq -w 16 | while read -r _ _ _ file; do
		"$bindir/clav_archivecleanup" -- "$archive" "$file"
	done
}

# Replace the metrics file with one that reports the Unix time $1 for each member in the
# further arguments.  A failure, as on a full disk, keeps the old file and is only a warning.
#
# Another user may be able to plant links in the directory.  So dd creates the temporary
# file exclusively, and nothing opens it a second time.
write_metrics() {
	local name=claviger_backup_last_success_time_seconds temporary label member id
	[ -n "$metrics_file" ] || return 0
	label=${dir//[\\\"$'\n']/_}
	temporary=$(mktemp -u -- "$metrics_file.XXXXXXXXXX") && {
		echo "# HELP $name When clav_backup last succeeded; 0 if it never has."
		echo "# TYPE $name gauge"
		for member in "${@:2}"; do
			id=${member:+$(printf %x "$member")}
			echo "$name{directory=\"$label\",server_id=\"$id\"} $1"
		done
	} | (umask 022 && dd of="$temporary" conv=excl,fsync status=none) && mv -T "$temporary" "$metrics_file" && return
	rm -f "$temporary" || true
	echo "clav_backup: could not update $metrics_file" >&2
}

# Lock DIR, or exit.  If there is an archive, the holder may be a run with --if-short, for
# which a backup must wait.  The lock is on the directory itself, so it needs no space.
lock_dir() {
	local wait_sec=0
	[[ -n $if_short || ! -d $archive_dir ]] || wait_sec=$LOCK_WAIT_SEC
	exec {lock}<"$dir"
	if ! flock -w "$wait_sec" "$lock"; then
		[ -z "$if_short" ] || exit 0
		fail "another clav_backup is running in $dir"
	fi
	# etcdctl writes to a file with the ending .part first.
	rm -f "$partial" "$partial.part"
	trap 'rm -f "$partial" "$partial.part"' EXIT
}

# Release the lock.  The partial file may then be that of another run.
unlock_dir() {
	rm -f "$partial" "$partial.part"
	trap - EXIT
	flock -u "$lock"
}

read_options "$@"
partial=$dir/.incomplete
uploaded=$dir/.uploaded

if [ -n "$if_short" ]; then
	[[ -d $dir && -d $archive_dir ]] || exit 0
	lock_dir
	trim_archive
	exit
fi

[ -e "$metrics_file" ] || write_metrics 0 ''
mkdir -p "$dir"
lock_dir
find_servers

# Earlier files are uploaded even if the server is down.  "save || ..." would turn
# off "set -e" inside the function.
set +e
(set -e; save .snap; prune "$snapshot" "$revision")
status=$?
set -e
# An upload that hangs must not keep other runs from saving snapshots and freeing space.
unlock_dir
[ -z "$upload_command" ] || upload_all
((status == 0)) || exit 1
if [ -n "$archive" ]; then
	lock_dir
	clean_archive
fi
write_metrics "$(date +%s)" "${!members[@]}"
